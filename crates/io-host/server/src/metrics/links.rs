//! Tracks which peers are connected, for the etcd-compatible peer metrics.

use base::NodeId;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::collections::HashMap;
use std::sync::Arc;

type Labels = [(&'static str, String); 2];

/// The links to the known peers.
#[derive(Clone, Default, Debug)]
pub(crate) struct Links(Arc<Mutex<HashMap<NodeId, Link>>>);

#[derive(Default, Debug)]
struct Link {
    is_up: bool,
    disconnections: u64,
}

impl Links {
    pub(super) fn add(&self, peer: NodeId) {
        self.0.lock().entry(peer).or_default();
    }

    pub(super) fn remove(&self, peer: NodeId) {
        self.0.lock().remove(&peer);
    }

    /// Records the state of a link. Unknown nodes are ignored, because their IDs are untrusted and
    /// must not become labels.
    pub(crate) fn set(&self, peer: NodeId, is_up: bool) {
        if let Some(link) = self.0.lock().get_mut(&peer) {
            link.disconnections += u64::from(link.is_up && !is_up);
            link.is_up = is_up;
        }
    }

    /// Returns the peers that are currently connected.
    pub(crate) fn connected(&self) -> Vec<NodeId> {
        self.0.lock().iter().filter(|(_, link)| link.is_up).map(|(peer, _)| *peer).collect()
    }

    /// Adds the current values to a scrape.
    pub(super) fn register(&self, me: NodeId, to: &mut Registry) {
        let labels = |peer: NodeId| [("Local", me.to_string()), ("Remote", peer.to_string())];
        let known = Family::<Labels, Gauge>::default();
        let active = Family::<Labels, Gauge>::default();
        let lost = Family::<Labels, Counter>::default();
        known.get_or_create(&labels(me)).set(1);
        for (peer, link) in &*self.0.lock() {
            known.get_or_create(&labels(*peer)).set(1);
            active.get_or_create(&labels(*peer)).set(link.is_up.into());
            lost.get_or_create(&labels(*peer)).inc_by(link.disconnections);
        }
        to.register(
            "etcd_network_known_peers",
            "Set to 1 for this member and for each of its known peers",
            known,
        );
        to.register(
            "etcd_network_active_peers",
            "Whether the peer is connected (1) or not (0)",
            active,
        );
        to.register(
            "etcd_network_disconnected_peers",
            "Total number of times the connection to the peer was lost",
            lost,
        );
    }
}
