//! Remembers the agents whose heartbeats have no token. The default policy `deny` would refuse those.
//!
//! A heartbeat is no entry of the log, so only the server that gets it knows its token.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use base::Time;
use core::time::Duration;

/// The bound on the names.
const AGENTS_MAX: usize = 16_384;
/// An agent is forgotten after this time: it has got a token, has stopped, or calls another server.
const AGE_MAX: Duration = Duration::from_secs(5);

/// The agents that a server has recently heard without a token. A clone costs nothing.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TokenlessAgents {
    heard_at: Arc<BTreeMap<String, Time>>,
    next_sweep_at: Time,
}

impl TokenlessAgents {
    /// Notes a heartbeat without a token.
    pub fn on_heartbeat(&mut self, now: Time, node: &str) {
        if self.heard_at.len() < AGENTS_MAX {
            Arc::make_mut(&mut self.heard_at).insert(node.into(), now);
        }
    }

    /// Forgets the old ones, and returns the others.
    #[must_use]
    pub fn current(&mut self, now: Time) -> Self {
        if now >= self.next_sweep_at {
            self.next_sweep_at = now + AGE_MAX / 5;
            Arc::make_mut(&mut self.heard_at).retain(|_, at| now.since(*at) < AGE_MAX);
        }
        self.clone()
    }

    pub(in crate::consul) fn contains(&self, node: &str) -> bool {
        self.heard_at.contains_key(node)
    }
}
