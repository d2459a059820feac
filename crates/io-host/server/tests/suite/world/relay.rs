//! A firewall on the way to an address. It can forget the connections that it has let through: they stay open
//! on both sides, and nothing that is sent over them arrives any more.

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
    /// How many times all connections were forgotten.
    forgotten: Arc<watch::Sender<u64>>,
}

impl Relay {
    /// A way to `target`.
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
                    let (answers, to) = far.into_split();
                    tokio::join!(carry(from, to, &forgotten), carry(answers, back, &forgotten));
                });
            }
        });
        relay
    }

    /// All connections that are open are dead, and nobody is told.
    pub(crate) fn forget(&self) {
        self.forgotten.send_modify(|times| *times += 1);
    }
}

/// One way of a connection, to its end.
async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, forgotten: &watch::Receiver<u64>) {
    let begun = *forgotten.borrow();
    let mut bytes = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut bytes).await.unwrap_or(0);
        match *forgotten.borrow() == begun {
            // The other side does not hear of the end either.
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
