//! Simulates many agents without services on a single thread. Each agent runs the real state
//! machine and has its own connection.

use crate::load::run::block_on;
use agent::{Agent, Call, CallError, Options, Output};
use api::consul::{Settings, link};
use base::Time;
use bytes::{Bytes, BytesMut};
use consul::{Node, Response};
use h2::client::SendRequest;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until};
use xtask::Result;

/// The period over which the agents' start times are spread.
const RAMP: Duration = Duration::from_secs(20);

/// A set of simulated agents, which run until this is dropped.
pub(crate) struct SimulatedAgents {
    failure: Arc<OnceLock<String>>,
    _running: oneshot::Sender<()>,
}

impl SimulatedAgents {
    /// Starts `count` agents, spread across the given local server addresses.
    pub(crate) fn start(servers: Vec<String>, count: u32) -> Self {
        let failure = Arc::new(OnceLock::new());
        let (running, ended) = oneshot::channel();
        let crowd = Self { failure: Arc::clone(&failure), _running: running };
        let all = async move {
            for (number, server) in (0..count).zip(servers.into_iter().cycle()) {
                let failure = Arc::clone(&failure);
                spawn_local(async move {
                    sleep(RAMP * number / count).await;
                    if let Err(error) = play(number, &server).await {
                        _ = failure.set(format!("agent {number}: {error}"));
                    }
                });
            }
            Ok(ended.await)
        };
        thread::spawn(move || _ = block_on(all));
        crowd
    }

    /// Returns the first agent error, if any.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }
}

async fn play(number: u32, server: &str) -> Result {
    // Give each agent its own source address, because the servers enforce per-address limits.
    let address = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + number);
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((address, 0)))?;
    socket.set_nodelay(true)?;
    let (sender, connection) =
        h2::client::handshake(socket.connect(server.parse()?).await?).await?;
    spawn_local(connection);
    let settings = Settings::default();
    let url = format!("http://{server}{}", link::target(&settings));
    let node = Node {
        name: format!("idle{number}"),
        id: format!("{number:08x}-0000-4000-8000-000000000000"),
        address: address.to_string(),
        ..Node::default()
    };
    let interval = settings.heartbeat_interval;
    let mut agent =
        Agent::new(Options { node, started_ms: 1, boot_id: None, interval, probes_max: 0 });
    let origin = Instant::now();
    let now = || Time::ZERO + origin.elapsed();
    loop {
        let outputs = agent.poll(now());
        if outputs.is_empty() {
            sleep_until(
                origin
                    + agent.deadline().ok_or("the agent has left the cluster")?.since(Time::ZERO),
            )
            .await;
        }
        for output in outputs {
            if let Output::Call { id, call, .. } = output {
                let result =
                    send(sender.clone(), &(url.clone() + &link::parameters(&call)), &call).await?;
                agent.on_result(id, result, now());
            }
        }
    }
}

async fn send(
    sender: SendRequest<Bytes>,
    url: &str,
    call: &Call,
) -> Result<Result<Response, CallError>> {
    let request = http::Request::put(url).header(proto::metadata::KEYSPACE, "consul").body(())?;
    let (response, mut stream) = sender.ready().await?.send_request(request, false)?;
    stream.send_data(link::encode(call).into(), true)?;
    let (head, mut body) = response.await?.into_parts();
    let mut bytes = BytesMut::new();
    while let Some(part) = body.data().await.transpose()? {
        body.flow_control().release_capacity(part.len())?;
        bytes.extend_from_slice(&part);
    }
    Ok(link::decode(head.status.as_u16(), bytes.freeze()))
}
