//! Starts the node's DNS listeners. [`agent_runtime::dns`] resolves the queries, using catalog data
//! from `source`.

mod source;

use crate::auth::dispatcher::Dispatcher;
use crate::os::socket::tune_client;
use crate::transport::admission::Admission;
use crate::transport::listen::{self, DnsSockets, Listener};
use crate::transport::slots::{ConnectionSlots, Protocol};
use agent_runtime::Runtime;
use agent_runtime::dns::{Freshness, Resolver, tcp, udp};
use config::ConsulConfig;
use futures_util::future::{BoxFuture, FutureExt};
use ingress::evict::EvictOldest;
use ingress::task::Workers;
use source::Catalog;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tracing::{error, warn};

/// Spawns a UDP task and a TCP task for each listen address.
pub(super) fn serve(
    tasks: &mut JoinSet<()>,
    sockets: Vec<DnsSockets>,
    config: &ConsulConfig,
    agent: Option<Arc<Runtime>>,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    workers: impl Fn() -> Workers,
) {
    let resolver = Arc::new(Resolver::new(
        Box::new(Catalog::new(dispatcher, config, agent)),
        Freshness { usual: Duration::ZERO, stale_max: Freshness::STALE_MAX },
        dispatcher.metrics().clients.dns_bytes,
        config.settings.clone().into(),
        dispatcher.metrics().counted.dns.clone(),
        workers,
    ));
    for DnsSockets { tcp, udp } in sockets {
        match tcp.register().and_then(|(tcp, _)| Ok((tcp, UdpSocket::from_std(udp)?))) {
            Ok((tcp, udp)) => {
                tasks.spawn(udp::serve(udp, Arc::clone(&resolver)).boxed());
                tasks.spawn(accept(tcp, Arc::clone(&resolver), dispatcher.clone(), slots.clone()));
            }
            Err(why) => error!(%why, "failed to start DNS listener"),
        }
    }
}

/// Accepts DNS connections over TCP. They use the same connection slots as all other clients.
fn accept(
    listener: Listener,
    resolver: Arc<Resolver>,
    dispatcher: Dispatcher,
    slots: ConnectionSlots,
) -> BoxFuture<'static, ()> {
    let open = Arc::new(EvictOldest::new(tcp::CONNECTIONS_MAX));
    listen::accept(listener, move |mut socket, from| async move {
        let from = from.ip();
        let callers = dispatcher.gate.new_callers();
        let connection = async move {
            tune_client(&socket).ok()?;
            let query =
                slots.unresponsive.run(from, tcp::receive(&mut socket, &resolver)).await??;
            let admission = Admission::new(slots, from, Protocol::Dns.bytes(false), Arc::default());
            admission.admit(callers).then_some(())?;
            tokio::select! {
                served = tcp::serve(socket, query, from, &resolver) => served,
                () = admission.evicted() => None,
            }
        };

        tokio::select! {
            served = open.run(from, connection) => if served.is_none() {
                warn!(%from, "closed DNS connection: too many connections are open");
            },
            () = dispatcher.closing() => {}
        }
    })
}
