//! Serves DNS over TCP (RFC 7766). The queries on each connection are answered in order.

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

/// The timeout for receiving a complete query, and for sending a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after an accept error, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The maximum number of connections per listener. Each connection buffers at most one response of
/// up to 64 KiB.
pub const CONNECTIONS_MAX: usize = 1024;

/// Accepts and serves connections on a listener that has its own connection limit.
pub fn accept(listener: TcpListener, resolver: Arc<Resolver>) -> BoxFuture<'static, ()> {
    // Boxed so that the future is compiled and optimized in this crate rather than in the crate
    // that polls it.
    Box::pin(accept_connections(listener, resolver))
}

async fn accept_connections(listener: TcpListener, resolver: Arc<Resolver>) {
    let open = Arc::new(EvictOldest::new(CONNECTIONS_MAX));
    loop {
        let Ok((mut socket, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        // An IPv6 socket reports an IPv4 client as `::ffff:a.b.c.d`.
        let from = from.ip().to_canonical();
        let resolver = Arc::clone(&resolver);
        let connection = async move {
            socket.set_nodelay(true).ok()?;
            let query = receive(&mut socket, &resolver).await?;
            serve(socket, query, from, &resolver).await
        };
        let open = Arc::clone(&open);
        task::spawn(async move { open.run(from, connection).await });
    }
}

/// Answers `query`, which was returned by [`receive`], and all subsequent queries until the
/// connection closes.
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
        // Pipelined queries may be answered from the cache without ever waiting, so yield to other
        // tasks.
        tokio::task::yield_now().await;
        query = receive(&mut socket, resolver).await?;
    }
}

/// Reads the next query. Returns `None` if the connection should be closed.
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
