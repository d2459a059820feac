//! Delivers frames between nodes, using `connections` in runs with TCP and `links` otherwise.

mod connections;
mod links;

use crate::hardware::net::SimNetwork;
use crate::hardware::tcp::Tcp;
use crate::params::Params;
use base::Time;
use base::prng::Prng;
pub(super) use connections::TcpConnections;
pub(super) use links::LossyLinks;

/// The state of the network.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) net: SimNetwork,
    /// The TCP connections, if the run simulates them.
    pub(crate) tcp: Option<Tcp>,
    /// The arrival times of messages that were in flight when the faults ended. A partition may
    /// have delayed them.
    pub(crate) late_arrivals: Vec<Time>,
}

impl Network {
    pub(super) fn new(params: &Params, prng: &mut Prng) -> Self {
        let tcp = |tcp| Tcp::new(tcp, params.nodes, prng.clone().fork().fork());
        let tcp = params.tcp.clone().map(tcp);
        let net = SimNetwork::new(params.net.clone(), params.faults.cut, prng.fork());
        Self { net, tcp, late_arrivals: Vec::new() }
    }
}
