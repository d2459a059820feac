//! Defines the client's timeouts.

use std::time::Duration;

/// The maximum timeout. Timeouts are capped at one year so that deadlines cannot overflow.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The timeouts of a client.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The timeout for opening a connection.
    pub dial: Duration,
    /// The timeout for one call, including retries.
    pub command: Duration,
}

impl Default for Timeouts {
    /// Returns the same defaults as etcdctl.
    fn default() -> Self {
        Self { dial: Duration::from_secs(2), command: Duration::from_secs(5) }
    }
}
