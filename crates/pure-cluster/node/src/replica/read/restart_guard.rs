//! Keeps weak reads from going back in time after a restart.
//!
//! A node restarts from its checkpoint and applies its log up to the commit index recorded there. That index lags
//! behind, and an applied entry need not be on the node's own disk, so the node may have applied less than before it
//! stopped. A local read could then return an older revision than the node has already served. So such reads wait until
//! a leader has reported the commit index and that index is applied; no node can have served anything newer. etcd
//! similarly serves no client until a member has applied an entry of its own. The wait is bounded, because these reads
//! matter most when there is no leader. It is not bounded while a damaged log is being repaired, or while a node on a
//! new disk has applied nothing: such a replica may have lost everything, and would report that no key exists.

use base::Time;
use core::time::Duration;

/// Election timeouts after startup until a node serves its local state anyway.
const WAIT_ELECTIONS: u32 = 3;

/// Whether a replica has caught up with what it may have served before the restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestartGuard {
    /// Not yet: local reads wait.
    Waiting {
        /// The end of the wait.
        until: Time,
    },
    /// The wait timed out.
    TimedOut,
    /// The replica has caught up.
    CaughtUp,
}

impl RestartGuard {
    pub(crate) fn new(group_time: Time, patience: Duration) -> Self {
        let waits = Self::Waiting { until: group_time + patience * WAIT_ELECTIONS };
        base::mutant!(StaleReadAfterRestart, waits, Self::CaughtUp)
    }

    pub(crate) const fn deadline(&self) -> Option<Time> {
        match self {
            Self::Waiting { until } => Some(*until),
            Self::TimedOut | Self::CaughtUp => None,
        }
    }
}
