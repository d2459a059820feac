//! A TCP relay that simulates a stateful firewall. It can drop the state of its connections, which
//! then stay open on both sides but deliver no more data.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    /// The number of times that the connection state was dropped.
    forgotten: Arc<watch::Sender<u64>>,
}

impl Relay {
    /// Starts a relay to `target`.
    pub(crate) fn new(target: SocketAddr, runtime: &Runtime) -> Self {
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("its number");
        let forgotten = Arc::new(watch::Sender::new(0));
        let relay = Self { address, forgotten: Arc::clone(&forgotten) };
        runtime.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let forgotten = forgotten.subscribe();
                tokio::spawn(async move {
                    let Ok(far) = TcpStream::connect(target).await else { return };
                    let (from, back) = near.into_split();
                    let (responses, to) = far.into_split();
                    tokio::join!(carry(from, to, &forgotten), carry(responses, back, &forgotten));
                });
            }
        });
        relay
    }

    /// Silently stops forwarding data on all open connections.
    pub(crate) fn forget(&self) {
        self.forgotten.send_modify(|times| *times += 1);
    }
}

/// Forwards one direction of a connection until it closes.
async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, forgotten: &watch::Receiver<u64>) {
    let begun = *forgotten.borrow();
    let mut bytes = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut bytes).await.unwrap_or(0);
        match *forgotten.borrow() == begun {
            // Do not forward the EOF either.
            false if count == 0 => break,
            false => continue,
            true => {}
        }
        if count == 0 || to.write_all(&bytes[..count]).await.is_err() {
            return;
        }
    }
    pending().await
}
