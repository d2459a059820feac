//! Publishes node state to other threads, including the fields of response headers: the cluster and
//! member IDs, and the latest term and revision.

use super::starter::Starter;
use crate::metrics::events::{Events, Failovers};
use api::etcd::header::Header;
use base::KeyspaceId;
use base::{ClusterId, NodeId, Revision};
use fnv::FnvHashMap;
use node::event::EncryptionStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::time::Instant;

/// The keyspaces that are known to have no leader, with the time at which each lost its leader.
pub(crate) type Leaderless = FnvHashMap<KeyspaceId, Instant>;

/// The node state that is visible to clients. The term and revision are those of the `default`
/// keyspace, and increase independently. A response that has its own revision overrides the one
/// stored here.
#[derive(Debug)]
pub(crate) struct NodeView {
    cluster: ClusterId,
    me: NodeId,
    term: AtomicU64,
    revision: AtomicU64,
    leaderless: watch::Sender<Leaderless>,
    pub(crate) starter: Arc<Starter>,
    /// Has one receiver for each stop request that is pending or was accepted.
    pub(crate) stop_requests: watch::Sender<()>,
    /// True once this node has been removed from all of its groups.
    pub(crate) is_removed: watch::Sender<bool>,
    pub(crate) encryption: watch::Sender<EncryptionStatus>,
    /// Recent events on this node.
    pub(crate) events: Events,
    pub(crate) failovers: Failovers,
}

impl NodeView {
    pub(crate) fn new(cluster: ClusterId, me: NodeId, starter: Arc<Starter>) -> Self {
        // Start at 1, because clients interpret term 0 as an uninitialized member.
        let term = AtomicU64::new(1);
        let leaderless = Leaderless::from_iter([(KeyspaceId::DEFAULT, Instant::now())]);
        Self {
            cluster,
            me,
            term,
            revision: AtomicU64::new(0),
            leaderless: watch::Sender::new(leaderless),
            starter,
            stop_requests: watch::Sender::new(()),
            is_removed: watch::Sender::new(false),
            encryption: watch::Sender::default(),
            events: Events::default(),
            failovers: Failovers::default(),
        }
    }

    /// Returns true if this node may be about to stop, so other members must not rely on it for
    /// their quorum.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop_requests.receiver_count() > 0
    }

    /// Records whether a keyspace has a leader.
    pub(crate) fn on_leader(&self, keyspace: KeyspaceId, has_leader: bool) {
        self.leaderless.send_if_modified(|all| {
            let changes = all.contains_key(&keyspace) == has_leader;
            if has_leader {
                all.remove(&keyspace);
            } else {
                all.entry(keyspace).or_insert_with(Instant::now);
            }
            changes
        });
    }

    /// Subscribes to changes in the set of leaderless keyspaces.
    pub(crate) fn leaderless(&self) -> watch::Receiver<Leaderless> {
        self.leaderless.subscribe()
    }

    /// Records a term of the `default` keyspace.
    pub(crate) fn observe_term(&self, term: u64) {
        self.term.fetch_max(term, Ordering::Relaxed);
    }

    /// Records the local revision of the `default` keyspace.
    pub(crate) fn observe_revision(&self, revision: Revision) {
        self.revision.fetch_max(revision.0, Ordering::Relaxed);
    }

    /// Returns a response header with the latest known term.
    pub(crate) fn header(&self) -> Header {
        self.header_in(0)
    }

    /// Returns a response header with the given term, or with the latest known term if that is
    /// higher.
    pub(crate) fn header_in(&self, term: u64) -> Header {
        Header {
            cluster_id: self.cluster,
            member_id: self.me,
            revision: Revision(self.revision.load(Ordering::Relaxed)),
            raft_term: term.max(self.term.load(Ordering::Relaxed)),
        }
    }
}
