//! Tells calls which keyspaces have no leader, and when they have waited for one long enough.

use super::node_view::{Leaderless, NodeView};
use base::KeyspaceId;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Election timeouts after which a stream that requires a leader fails without one, as in etcd.
const ELECTIONS_WITHOUT_LEADER: u32 = 3;

/// The keyspaces without a leader, and how long calls that require one tolerate that.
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

    /// False while a keyspace is known to have no leader.
    pub(crate) fn has_leader(&self, keyspace: KeyspaceId) -> bool {
        !self.leaderless.borrow().contains_key(&keyspace)
    }

    /// Completes once [`Self::has_leader`] holds.
    pub(crate) async fn leader_known(&self, keyspace: KeyspaceId) {
        // A closed channel means shutdown, which is reported elsewhere.
        _ = self.leaderless.clone().wait_for(|all| !all.contains_key(&keyspace)).await;
    }

    /// Completes once a keyspace has had no leader for the leaderless timeout. With `begun`, the timeout starts no
    /// earlier than that, so that a new watch waits as long as existing ones did.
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
