//! Checks what the programs were told against the keys that the cluster holds at the end.

use crate::record::Violation;
use base::{Revision, Time};
use bytes::Bytes;
use etcd::KeyValue;
use std::collections::BTreeMap;

/// What a program was told about the only write of a key.
#[derive(Clone, Copy, Debug)]
pub(super) enum WriteOutcome {
    Acknowledged(Revision),
    Refused,
    Unknown,
}

/// What a watch of all written keys has delivered.
#[derive(Debug, Default)]
pub(super) struct DeliveredEvents {
    pub(super) created_at: Revision,
    pub(super) revisions: Vec<Revision>,
}

/// The writes by their keys, and the watches by their programs.
#[derive(Debug, Default)]
pub(super) struct ClientHistory {
    pub(super) writes: BTreeMap<Bytes, WriteOutcome>,
    pub(super) watches: BTreeMap<String, DeliveredEvents>,
}

/// The members at which one client has timed out. A hung member may cost it one wait, but not one for each call.
#[derive(Debug, Default)]
pub(super) struct HungMembers {
    /// The end of each node's hang, which tells it from a later one.
    until: BTreeMap<usize, Time>,
    /// Whether the client's last attempt has succeeded, so that it knows a better member.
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
                WriteOutcome::Refused => found.is_none(),
                WriteOutcome::Unknown => true,
            };
            if !is_as_told || found.is_some_and(|it| it.version != 1) {
                let what = format!("the one write of {key:?} was {outcome:?}, and left {found:?}");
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
                    "{program} got {:?} in place of {:?}",
                    revisions.get(equal),
                    due.get(equal)
                );
                return Some(Violation::new("clients/watch", what));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::WriteOutcome::{Acknowledged, Refused, Unknown};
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
    fn a_write_that_is_lost_doubled_or_applied_despite_its_refusal_is_found() {
        let passes = |outcome, stored: &[KeyValue]| {
            let writes = [(pair(2).key, outcome)].into();
            ClientHistory { writes, ..ClientHistory::default() }.check(stored).is_none()
        };
        assert!(passes(Acknowledged(Revision(2)), &[pair(2)]));
        assert!(passes(Unknown, &[]));
        assert!(!passes(Acknowledged(Revision(2)), &[]));
        assert!(!passes(Acknowledged(Revision(3)), &[pair(2)]));
        assert!(!passes(Refused, &[pair(2)]));
        assert!(!passes(Unknown, &[KeyValue { version: 2, ..pair(2) }]));
    }

    #[test]
    fn an_event_that_is_missing_repeated_or_out_of_order_is_found() {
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
