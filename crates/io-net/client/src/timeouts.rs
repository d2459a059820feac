//! Defines the client's timeouts.

use std::time::Duration;

/// Longer timeouts are cut to a year, so that a deadline cannot overflow.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// How long a caller waits.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For a connection.
    pub dial: Duration,
    /// For the answer to one command, retries included.
    pub command: Duration,
}

impl Default for Timeouts {
    /// The defaults of etcdctl.
    fn default() -> Self {
        Self { dial: Duration::from_secs(2), command: Duration::from_secs(5) }
    }
}
