//! Whether this life of the node knows what an earlier one may have told.
//!
//! A node starts from its checkpoint and the log behind it, and does not know how
//! far that log was chosen: what it applied before it stopped may be more than what
//! it has applied now. A read of its own state that was served at once could show a
//! revision before one that the same node has shown. So these wait until a leader
//! has said how far the log is chosen and that much is applied: nothing that any
//! life of any node has told is beyond that. As in etcd, where a member serves
//! nobody until it has applied an entry of its own, that wait has an end: without
//! a leader such a read is worth most.

use base::Time;
use core::time::Duration;

/// So many election timeouts after its start a node serves what it has.
const PATIENCES: u32 = 3;

/// What is known of what earlier lives may have told.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestartGuard {
    /// Nothing: reads of what is here wait, but not for ever.
    Waits {
        /// Until then.
        until: Time,
        /// Whether this replica has asked how far the log is chosen.
        asked: bool,
    },
    /// It was waited for long enough in vain.
    Lost {
        /// Whether this replica has asked how far the log is chosen.
        asked: bool,
    },
    /// All that any life has told is applied here.
    Whole,
}

impl RestartGuard {
    /// Of a life that begins now.
    pub(crate) fn new(now: Time, patience: Duration) -> Self {
        let waits = Self::Waits { until: now + patience * PATIENCES, asked: false };
        base::mutant!(WeakReadForgets, waits, Self::Whole)
    }

    /// When waiting has an end.
    pub(crate) const fn deadline(&self) -> Option<Time> {
        match self {
            Self::Waits { until, .. } => Some(*until),
            Self::Lost { .. } | Self::Whole => None,
        }
    }
}
