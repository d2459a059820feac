//! Serves DNS over TCP (RFC 7766): it answers the queries of one connection in order.

use super::resolver::Resolver;
use api::dns::{DATAGRAM_BYTES_MAX, Transport};
use futures_util::future::BoxFuture;
use ingress::evict::EvictOldest;
use ingress::task;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// The time limit for the arrival of a whole query, and that for sending a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after an error of the listener, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The connections that one listener should keep. Each holds at most one response, of at most 64 KiB.
pub const CONNECTIONS_MAX: usize = 1024;

/// Serves the connections of a listener that shares no limit with others.
pub fn accept(listener: TcpListener, resolver: Arc<Resolver>) -> BoxFuture<'static, ()> {
    // Boxed, so that it is compiled and optimised with this crate, and not with the one that polls it.
    Box::pin(accept_connections(listener, resolver))
}

async fn accept_connections(listener: TcpListener, resolver: Arc<Resolver>) {
    let open = Arc::new(EvictOldest::new(CONNECTIONS_MAX));
    loop {
        let Ok((mut socket, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let resolver = Arc::clone(&resolver);
        let connection = async move {
            socket.set_nodelay(true).ok()?;
            let query = receive(&mut socket, &resolver).await?;
            serve(socket, query, from.ip(), &resolver).await
        };
        let open = Arc::clone(&open);
        task::spawn(async move { open.run(from.ip(), connection).await });
    }
}

/// Answers a query that [`receive`] has returned, and all that follow it. It ends with the connection.
pub async fn serve(
    mut socket: TcpStream,
    mut query: Vec<u8>,
    from: IpAddr,
    resolver: &Resolver,
) -> Option<()> {
    loop {
        let response = resolver.respond(&mut query, from, Transport::Tcp).await?;
        let frame =
            [&u16::try_from(response.len()).ok()?.to_be_bytes(), response.as_slice()].concat();
        drop(response);
        timeout(IDLE_TIMEOUT, socket.write_all(&frame)).await.ok()?.ok()?;
        drop(frame);
        // Pipelined queries are answered from a cache, without any wait.
        tokio::task::yield_now().await;
        query = receive(&mut socket, resolver).await?;
    }
}

/// The next query; `None` if the connection is to be closed.
pub async fn receive(socket: &mut TcpStream, resolver: &Resolver) -> Option<Vec<u8>> {
    let whole = async {
        let length = usize::from(socket.read_u16().await.ok()?);
        if length > DATAGRAM_BYTES_MAX {
            resolver.metrics.dropped("oversized");
            return None;
        }
        let mut query = vec![0; length];
        socket.read_exact(&mut query).await.ok()?;
        Some(query)
    };
    timeout(IDLE_TIMEOUT, whole).await.ok()?
}
