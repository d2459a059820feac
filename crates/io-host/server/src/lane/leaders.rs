//! Lets calls check whether a keyspace has a leader, and wait until one is elected or has been
//! missing for too long.

use super::node_view::{Leaderless, NodeView};
use base::KeyspaceId;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The number of election timeouts after which a stream that requires a leader fails if there is
/// none. This matches etcd.
const ELECTIONS_WITHOUT_LEADER: u32 = 3;

/// Tracks which keyspaces have no leader, and how long calls wait for one.
#[derive(Clone, Debug)]
pub(crate) struct Leaders {
    leaderless: watch::Receiver<Leaderless>,
    leaderless_timeout: Duration,
}

impl Leaders {
    pub(crate) fn new(node_view: &NodeView, election_timeout: Duration) -> Self {
        Self {
            leaderless: node_view.leaderless(),
            leaderless_timeout: election_timeout * ELECTIONS_WITHOUT_LEADER,
        }
    }

    /// Returns false if the keyspace is known to have no leader.
    pub(crate) fn has_leader(&self, keyspace: KeyspaceId) -> bool {
        !self.leaderless.borrow().contains_key(&keyspace)
    }

    /// Waits until [`Self::has_leader`] returns true.
    pub(crate) async fn leader_known(&self, keyspace: KeyspaceId) {
        // A closed channel means shutdown, which is reported elsewhere.
        _ = self.leaderless.clone().wait_for(|all| !all.contains_key(&keyspace)).await;
    }

    /// Waits until the keyspace has had no leader for the leaderless timeout. If `begun` is set,
    /// the timeout starts no earlier than that time, so that a new watch gets the same grace period
    /// as existing ones.
    pub(crate) async fn leader_lost(&self, keyspace: KeyspaceId, begun: Option<Instant>) {
        let mut leaderless = self.leaderless.clone();
        let is_lost = move |all: &Leaderless| all.contains_key(&keyspace);
        // A closed channel means shutdown, which is reported elsewhere.
        while let Ok(since) =
            leaderless.wait_for(is_lost).await.map(|all| all.get(&keyspace).copied())
        {
            let until = since.max(begun).unwrap_or_else(Instant::now) + self.leaderless_timeout;
            if timeout_at(until, leaderless.wait_for(|all| !is_lost(all))).await.is_err() {
                return;
            }
        }
        std::future::pending().await
    }
}
