//! Serves DNS over TCP (RFC 7766): a task for each connection, which answers its queries in order.

use super::resolver::Resolver;
use crate::os::socket::tune_client;
use crate::transport::evict::EvictOldest;
use crate::transport::listen::{self, Listener};
use crate::transport::slots::ConnectionSlots;
use api::dns::{DATAGRAM_BYTES_MAX, Transport};
use ingress::task;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time limit for the arrival of a whole query, and that for sending a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Connections to one address. Each holds at most one response, of at most 64 KiB.
const CONNECTIONS_MAX: usize = 1024;

/// Accepts connections. They share the slots of all other clients.
pub(super) async fn serve(listener: Listener, resolver: Arc<Resolver>, slots: ConnectionSlots) {
    let open = Arc::new(EvictOldest::new(CONNECTIONS_MAX));
    let take = move |socket, from: std::net::SocketAddr| {
        let resolver = Arc::clone(&resolver);
        let slots = slots.clone();
        let open = Arc::clone(&open);
        task::spawn(async move {
            tokio::select! {
                _ = open.run(from.ip(), serve_connection(socket, from.ip(), &resolver, &slots)) => {}
                () = resolver.dispatcher.closing() => {}
            }
        });
    };
    listen::accept(listener, take).await;
}

async fn serve_connection(
    mut socket: TcpStream,
    from: IpAddr,
    resolver: &Resolver,
    slots: &ConnectionSlots,
) -> Option<()> {
    tune_client(&socket).ok()?;
    let mut query = slots.silent.run(from, receive(&mut socket, resolver)).await??;
    let _slot = slots.client(from)?;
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

async fn receive(socket: &mut TcpStream, resolver: &Resolver) -> Option<Vec<u8>> {
    let whole = async {
        let length = usize::from(socket.read_u16().await.ok()?);
        if length > DATAGRAM_BYTES_MAX {
            resolver.metrics().dropped("oversized");
            return None;
        }
        let mut query = vec![0; length];
        socket.read_exact(&mut query).await.ok()?;
        Some(query)
    };
    timeout(IDLE_TIMEOUT, whole).await.ok()?
}
