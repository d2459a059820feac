//! Serves ZooKeeper clients. Each connection has one task, which links its socket to an ordered
//! connection in the lane.

mod client;
mod service;
mod words;

use super::converters::Converters;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::zookeeper::{keyspace, setup};
use crate::os::socket::tune_client;
use crate::transport::admission::Admission;
use crate::transport::budget::budgets::{Budgets, Callers};
use crate::transport::identity::Origin;
use crate::transport::listen::{self, Listener};
use crate::transport::slots::{ConnectionSlots, Protocol};
use crate::transport::traffic::Traffic;
use api::zookeeper::{Settings, word_in};
use client::Accepted;
use futures_util::FutureExt;
use service::Service;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::Security;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::info;
pub(crate) use words::respond_without_lane;

/// Timeout for the TLS handshake and the first four bytes. The same timeout applies to serving a
/// four-letter word.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of one listen address.
#[derive(Clone, Debug)]
pub(crate) struct Port {
    /// The TLS settings, or `None` for plaintext.
    pub(crate) security: Option<Arc<Security>>,
    pub(crate) is_linearizable: bool,
}

/// Spawns the tasks that accept ZooKeeper clients. These use the same connection slots and budgets
/// as all other clients.
pub(super) fn serve(
    tasks: &mut JoinSet<()>,
    listeners: Vec<(Listener, Port)>,
    settings: Settings,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    budgets: &Arc<Budgets>,
    converters: Converters,
) {
    if listeners.is_empty() {
        return;
    }
    let service = Arc::new(Service {
        dispatcher: dispatcher.clone(),
        settings: Arc::new(settings),
        slots: slots.clone(),
        budgets: Arc::clone(budgets),
        converters,
        setup: setup(dispatcher),
    });
    for (listener, port) in listeners {
        let service = Arc::clone(&service);
        tasks.spawn(listen::accept(listener, move |socket, from| async move {
            tokio::select! {
                // A removed server starts closing right after it has produced its final replies.
                biased;
                _ = serve_connection(socket, from, &port, &service) => {}
                () = service.dispatcher.closing() => {}
            }
        }));
    }
    let listing = async move {
        let has_clients = || service.dispatcher.metrics().zookeeper.has_clients();
        service.setup.keep_members_listed(has_clients).await;
    };
    tasks.spawn(listing.boxed());
}

async fn serve_connection(
    socket: TcpStream,
    from: SocketAddr,
    port: &Port,
    service: &Service,
) -> Option<()> {
    tune_client(&socket).ok()?;
    let number = socket.local_addr().map_or(0, |it| it.port());
    let begin = async {
        let mut stream = tls::accept(port.security.as_deref(), socket).await?;
        let mut prefix = [0; 4];
        stream.read_exact(&mut prefix).await.map(|_| (stream, prefix))
    };
    // The futures of the handshake and of four-letter words are boxed, because they are large and a
    // session would keep their memory.
    let begin = async { Box::pin(timeout(HANDSHAKE_TIMEOUT, begin)).await };
    let Some(begun) = Box::pin(service.slots.unresponsive.run(from.ip(), begin)).await else {
        service.slots.on_handshake_evicted(from.ip());
        return None;
    };
    let late = |_: &_| info!(%from, "closed client connection: the client sent no request in time");
    let begun = begun.inspect_err(late).ok()?;
    let (stream, prefix) =
        begun.inspect_err(|why| service.dispatcher.gate.log_tls_failure(from, why)).ok()?;
    let origin = Origin::plain(from.ip(), keyspace()).with_certificate(&stream);
    if let Some(word) = word_in(&prefix) {
        let response = || {
            let response = words::respond(stream, word, &origin, number, service);
            Box::pin(service.slots.probes.run(from.ip(), timeout(HANDSHAKE_TIMEOUT, response)))
        };
        return response().await?.ok()?;
    }
    let traffic = Arc::<Traffic>::default();
    let bytes = Protocol::ZooKeeper.bytes(stream.is_secure());
    let admission = Admission::new(service.slots.clone(), from.ip(), bytes, Arc::clone(&traffic));
    if service.dispatcher.gate.requires_users() {
        // If this fails, the client can still log in as a probe.
        let _ = admission.try_admit(Callers::Unauthenticated);
    } else if !admission.admit(Callers::Users) {
        // The protocol has no error for this. ZooKeeper closes the connection at `maxClientCnxns`
        // too.
        return None;
    }
    let is_linearizable = port.is_linearizable;
    let accepted = Accepted { origin, from, prefix, is_linearizable, traffic, admission };
    tokio::select! {
        biased;
        why = client::serve(stream, &accepted, service) => client::log_close(from, why),
        () = accepted.admission.evicted() => {}
    }
    Some(())
}
