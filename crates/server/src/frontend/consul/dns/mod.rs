//! Answers DNS queries about services and nodes, from this node's copy of the catalog.
//!
//! `udp` and `tcp` pass each packet to `resolver`. It reads from `catalog` what [`api::dns`] needs for the response.

mod catalog;
mod resolver;
mod tcp;
mod udp;

use crate::auth::dispatcher::Dispatcher;
use crate::config::ConsulConfig;
use crate::os::watch_runtime::Workers;
use crate::transport::listen::DnsSockets;
use crate::transport::slots::ConnectionSlots;
use resolver::Resolver;
use std::sync::Arc;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tracing::error;

/// Adds two tasks for each address.
pub(super) fn serve(
    tasks: &mut JoinSet<()>,
    sockets: Vec<DnsSockets>,
    config: &ConsulConfig,
    dispatcher: &Dispatcher,
    slots: &ConnectionSlots,
    workers: impl Fn() -> Workers,
) {
    let resolver = Arc::new(Resolver::new(dispatcher, config, workers));
    for DnsSockets { tcp, udp } in sockets {
        match tcp.register().and_then(|(tcp, _)| Ok((tcp, UdpSocket::from_std(udp)?))) {
            Ok((tcp, udp)) => {
                tasks.spawn(udp::serve(udp, Arc::clone(&resolver)));
                tasks.spawn(tcp::serve(tcp, Arc::clone(&resolver), slots.clone()));
            }
            Err(why) => error!(%why, "cannot serve DNS"),
        }
    }
}
