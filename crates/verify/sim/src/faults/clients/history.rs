//! Checks the responses that the programs received against the keys stored in the cluster at the
//! end of the run.

use crate::record::Violation;
use crate::record::describe;
use base::{Revision, Time};
use bytes::Bytes;
use core::fmt;
use etcd::KeyValue;
use std::collections::BTreeMap;

/// The reported outcome of the only write to a key.
#[derive(Clone, Copy, Debug)]
pub(super) enum WriteOutcome {
    Acknowledged(Revision),
    Rejected,
    Unknown,
}

/// The events delivered by a watch on all written keys.
#[derive(Debug, Default)]
pub(super) struct DeliveredEvents {
    pub(super) created_at: Revision,
    pub(super) revisions: Vec<Revision>,
}

/// The outcome of each write by key, and the delivered events by program.
#[derive(Debug, Default)]
pub(super) struct ClientHistory {
    pub(super) writes: BTreeMap<Bytes, WriteOutcome>,
    pub(super) watches: BTreeMap<String, DeliveredEvents>,
}

/// The members at which one client has timed out. A hung member may cause the client one timeout,
/// but not one per call.
#[derive(Debug, Default)]
pub(super) struct HungMembers {
    /// The time when each node's hang ends, which distinguishes it from a later hang.
    until: BTreeMap<usize, Time>,
    /// Whether the client's last attempt succeeded, which means that it knows a working member.
    pub(super) is_served: bool,
}

impl HungMembers {
    pub(super) fn on_timeout(&mut self, node: usize, hung_until: Time) {
        self.until.insert(node, hung_until);
    }

    pub(super) fn must_avoid(&self, node: usize, hung_until: Time) -> bool {
        self.is_served && self.until.get(&node) == Some(&hung_until)
    }
}

impl ClientHistory {
    pub(super) fn check(&self, stored: &[KeyValue]) -> Option<Violation> {
        for (key, outcome) in &self.writes {
            let found = stored.iter().find(|it| it.key == key);
            let is_as_told = match outcome {
                WriteOutcome::Acknowledged(at) => found.is_some_and(|it| it.modified == *at),
                WriteOutcome::Rejected => found.is_none(),
                WriteOutcome::Unknown => true,
            };
            if !is_as_told || found.is_some_and(|it| it.version != 1) {
                let what = format!(
                    "key {} was written once, and the write {outcome}, but the stored key is: {}",
                    key.escape_ascii(),
                    describe::optional(found.map(describe::pair))
                );
                return Some(Violation::new("clients/write", what));
            }
        }
        for (program, DeliveredEvents { created_at, revisions }) in &self.watches {
            let mut due: Vec<Revision> = stored.iter().map(|it| it.modified).collect();
            due.retain(|it| it > created_at);
            due.sort_unstable();
            if due != *revisions {
                let equal = due.iter().zip(revisions).take_while(|(due, got)| due == got).count();
                let what = format!(
                    "{program} received an event for revision {}, but expected revision {}",
                    describe::optional(revisions.get(equal)),
                    describe::optional(due.get(equal))
                );
                return Some(Violation::new("clients/watch", what));
            }
        }
        None
    }
}

impl fmt::Display for WriteOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acknowledged(revision) => {
                write!(f, "was acknowledged at revision {}", revision.0)
            }
            Self::Rejected => f.write_str("was rejected"),
            Self::Unknown => f.write_str("had an unknown outcome"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::WriteOutcome::{Acknowledged, Rejected, Unknown};
    use super::*;

    fn pair(revision: u64) -> KeyValue {
        KeyValue {
            key: revision.to_string().into(),
            create: Revision(revision),
            modified: Revision(revision),
            version: 1,
            lease: 0,
            value: Bytes::new(),
            extension: Bytes::new(),
        }
    }

    #[test]
    fn lost_duplicate_or_rejected_but_applied_write_is_detected() {
        let passes = |outcome, stored: &[KeyValue]| {
            let writes = [(pair(2).key, outcome)].into();
            ClientHistory { writes, ..ClientHistory::default() }.check(stored).is_none()
        };
        assert!(passes(Acknowledged(Revision(2)), &[pair(2)]));
        assert!(passes(Unknown, &[]));
        assert!(!passes(Acknowledged(Revision(2)), &[]));
        assert!(!passes(Acknowledged(Revision(3)), &[pair(2)]));
        assert!(!passes(Rejected, &[pair(2)]));
        assert!(!passes(Unknown, &[KeyValue { version: 2, ..pair(2) }]));
    }

    #[test]
    fn missing_duplicate_or_reordered_event_is_detected() {
        let passes = |delivered: &[u64]| {
            let revisions = delivered.iter().copied().map(Revision).collect();
            let watch = DeliveredEvents { created_at: Revision(2), revisions };
            let watches = [(String::new(), watch)].into();
            ClientHistory { watches, ..ClientHistory::default() }
                .check(&[2, 3, 4].map(pair))
                .is_none()
        };
        assert!(passes(&[3, 4]));
        for wrong in [&[3][..], &[4], &[3, 3, 4], &[4, 3], &[2, 3, 4]] {
            assert!(!passes(wrong), "{wrong:?}");
        }
    }
}
