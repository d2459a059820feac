//! Listens on a dev node's advertised addresses, and forwards each connection to the node's actual
//! address.
//!
//! The relay runs as a thread in the node's process. It is therefore killed, paused and restarted
//! along with the node, and those faults behave the same with or without a relay.

use super::dialler::Diallers;
use super::pipe::{CHUNK_BYTES, Route};
use crate::dev::cluster::node::DevNode;
use crate::dev::cluster::state::{ClusterDir, DevState};
use crate::failure::Failure;
use ingress::task;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{OnceCell, watch};
use tokio::time::{sleep, timeout};

/// How long a new connection waits for a partition to heal or for the node to start listening. The
/// connecting side times out sooner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying a failed accept or connect.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How long to wait for a relay to apply a change to the faults.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the process keeps running after the node has stopped, so that the relay can forward its
/// final responses.
const LINGER: Duration = Duration::from_millis(50);
/// Size of the listen backlog, which holds connections while the node is paused.
const BACKLOG: u32 = 4096;

/// A running relay. Drop it after the node has stopped.
pub(crate) struct Relay(());

impl Drop for Relay {
    fn drop(&mut self) {
        std::thread::sleep(LINGER);
    }
}

/// Starts the relay for node `name` in the dev cluster stored in `dir`.
pub(crate) fn start(dir: &Path, name: &str) -> Result<Relay, Failure> {
    let fault = |error| Failure::io(&format!("start the relay for {name}"), &error);
    let home = ClusterDir::new(Some(dir))?;
    // `dev` holds the lock until it has saved this node in the state. Holding it here also prevents
    // fault changes until the relay is ready to be notified.
    let _lock = home.lock()?;
    let state = home.load_existing()?;
    let node = state.member(name)?.node.clone();
    let inner = node.relay.ok_or_else(|| Failure::error(format!("{name} has no relay ports")))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(fault)?;
    let (sender, states) = watch::channel(Arc::new(state));
    {
        let _inside = runtime.enter();
        let control = listen(inner.control).map_err(fault)?;
        task::spawn(reload_on_request(control, home, sender));
        let diallers = Arc::new(Diallers::new(node.peer_port));
        for (port, inner_port, diallers) in
            [(node.client_port, inner.client, None), (node.peer_port, inner.peer, Some(diallers))]
        {
            let listener = listen(port).map_err(fault)?;
            task::spawn(accept(listener, inner_port, name.into(), diallers, states.clone()));
        }
    }
    let run = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name("relay".into()).spawn(run).map_err(fault)?;
    Ok(Relay(()))
}

/// Notifies a node's relay to reload the faults, and waits for the reload if the node is running. A
/// paused node reloads them when it resumes, and a stopped node loads them at startup.
pub(super) async fn reload(node: &DevNode, is_running: bool) -> Result<(), Failure> {
    let Some(relay) = node.relay else { return Ok(()) };
    let Ok(mut control) = TcpStream::connect((Ipv4Addr::LOCALHOST, relay.control)).await else {
        return Ok(());
    };
    if is_running && timeout(RELOAD_TIMEOUT, control.read(&mut [0])).await.is_err() {
        return Err(Failure::error(format!("the relay for {} is not responding", node.name)));
    }
    Ok(())
}

/// Reloads the faults whenever a client connects to the control port. Closing the connection
/// acknowledges the reload.
async fn reload_on_request(
    control: TcpListener,
    home: ClusterDir,
    sender: watch::Sender<Arc<DevState>>,
) {
    loop {
        let Ok(_request) = control.accept().await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        if let Ok(state) = home.load_existing() {
            sender.send_replace(Arc::new(state));
        }
    }
}

fn listen(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    socket.listen(BACKLOG)
}

/// Accepts connections, and relays them to `port`, where the node listens.
async fn accept(
    listener: TcpListener,
    port: u16,
    node: Arc<str>,
    diallers: Option<Arc<Diallers>>,
    states: watch::Receiver<Arc<DevState>>,
) {
    loop {
        let Ok((outside, from)) = listener.accept().await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        let route = Route {
            states: states.clone(),
            node: Arc::clone(&node),
            source_port: from.port(),
            accepted: Instant::now(),
            diallers: diallers.clone(),
            dialler: OnceCell::new(),
        };
        task::spawn(serve(outside, port, route));
    }
}

/// Relays a connection until the node closes it. Faults only apply to the node's incoming traffic.
async fn serve(mut outside: TcpStream, port: u16, mut route: Route) -> io::Result<()> {
    let mut inside = timeout(CONNECT_TIMEOUT, connect(port, &mut route)).await?;
    outside.set_nodelay(true)?;
    inside.set_nodelay(true)?;
    let (from_outside, mut to_outside) = outside.split();
    let (from_node, mut to_node) = inside.split();
    let inbound = async {
        let _ = route.forward(from_outside, &mut to_node).await;
        let _ = to_node.shutdown().await;
        std::future::pending().await
    };
    let mut from_node = BufReader::with_capacity(CHUNK_BYTES, from_node);
    tokio::select! {
        never = inbound => never,
        copied = tokio::io::copy_buf(&mut from_node, &mut to_outside) => copied.map(drop),
    }
}

/// Connects to the node, with retries, because the node starts listening slightly later than its
/// relay.
async fn connect(port: u16, route: &mut Route) -> TcpStream {
    route.open().await;
    loop {
        match TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
            Ok(inside) => return inside,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}
