//! Tracks the agents that send heartbeats without a token, which would be rejected if the default
//! policy were changed to `deny`.
//!
//! Heartbeats are not written to the log, so only the server that receives one knows whether it had
//! a token.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use base::Time;
use core::time::Duration;

/// The maximum number of agents to track.
const AGENTS_MAX: usize = 16_384;
/// The time after which an agent is no longer listed. By then it must have been given a token,
/// stopped, or switched to another server.
const AGE_MAX: Duration = Duration::from_secs(5);

/// The agents that have recently sent this server a heartbeat without a token. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TokenlessAgents {
    heard_at: Arc<BTreeMap<String, Time>>,
    next_sweep_at: Time,
}

impl TokenlessAgents {
    /// Records a heartbeat without a token.
    pub fn on_heartbeat(&mut self, now: Time, node: &str) {
        if self.heard_at.len() < AGENTS_MAX {
            Arc::make_mut(&mut self.heard_at).insert(node.into(), now);
        }
    }

    /// Removes expired entries and returns the remaining ones.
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
