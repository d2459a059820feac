//! Prevents weak reads from going back in time after a restart.
//!
//! A node restarts from its checkpoint and replays its log up to the recorded commit index. That
//! index can lag, and an applied entry is not necessarily on the node's own disk. The restarted
//! node may therefore have an older state than the one that it served before.
//!
//! To hide this, weak reads wait until the node has obtained the commit index from a leader and
//! applied it. No node can have served anything newer. etcd similarly serves no clients until the
//! member has applied an entry of its own.
//!
//! The wait normally has a timeout, because weak reads are most useful when there is no leader.
//! There is no timeout while a damaged log is under repair, or while a node with a new disk has not
//! applied anything. Such a replica may have lost all of its data, and would report that no keys
//! exist.

use base::Time;
use core::time::Duration;

/// The number of election timeouts after startup before a node serves its local state without
/// catching up.
const WAIT_ELECTIONS: u32 = 3;

/// Tracks whether a replica has caught up with the state that it may have served before restarting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestartGuard {
    /// The replica has not caught up, so weak reads must wait.
    Waiting {
        /// The group time at which the wait times out.
        until: Time,
    },
    /// The wait timed out.
    TimedOut,
    /// The replica has caught up.
    CaughtUp,
}

impl RestartGuard {
    pub(crate) fn new(group_time: Time, timeout: Duration) -> Self {
        let waits = Self::Waiting { until: group_time + timeout * WAIT_ELECTIONS };
        base::mutant!(StaleReadAfterRestart, waits, Self::CaughtUp)
    }

    pub(crate) const fn deadline(&self) -> Option<Time> {
        match self {
            Self::Waiting { until } => Some(*until),
            Self::TimedOut | Self::CaughtUp => None,
        }
    }
}
