//! Records the log of every group as nodes apply it, whether or not clients received a response.
//!
//! An entry that any node has applied is committed for ever. Applying a different entry at the same index violates
//! state machine safety (Raft, figure 3).

use crate::record::history::Timestamp;
use crate::record::{Violation, name};
use base::{Ballot, GroupId, Index};
use bytes::Bytes;
use consensus::entry::{Entry, EntryKind};
use std::collections::BTreeMap;

/// An entry and when a node applied it for the first time.
#[derive(Clone, Debug)]
pub struct AppliedEntry {
    /// The entry.
    pub entry: Entry,
    /// When any node had applied it.
    pub at: Timestamp,
}

/// The entries that any node has applied, by group and in log order.
#[derive(Clone, Debug, Default)]
pub struct AppliedLogs {
    groups: BTreeMap<GroupId, Vec<AppliedEntry>>,
}

impl AppliedLogs {
    /// Records that `node` applied `entry`. A conflicting entry or a gap is a violation.
    pub fn record(
        &mut self,
        node: usize,
        group: GroupId,
        entry: &Entry,
        at: Timestamp,
    ) -> Option<Violation> {
        let log = self.groups.entry(group).or_default();
        let position = usize::try_from(entry.index.prev().0).unwrap_or(usize::MAX);
        let what = match log.get(position) {
            Some(known) if known.entry == *entry => return None,
            Some(known) => format!("applied {entry:?} instead of {:?}", known.entry),
            None if position == log.len() => {
                log.push(AppliedEntry { entry: entry.clone(), at });
                return None;
            }
            None => format!("skips to {entry:?}"),
        };
        Some(Violation::new("applied", format!("{group}: {} {what}", name(node))))
    }

    /// The group begins with a state that was restored at `last`. Empty entries stand for the indexes up to there, which
    /// no node applies.
    pub(crate) fn on_restored(&mut self, group: GroupId, last: Index) {
        let placeholder = |index| {
            let entry = Entry {
                index: Index(index),
                ballot: Ballot::default(),
                kind: EntryKind::Command,
                log_time: 0,
                body: Bytes::new(),
            };
            AppliedEntry { entry, at: Timestamp::default() }
        };
        self.groups.insert(group, (1..=last.0).map(placeholder).collect());
    }

    /// The entries of a group, from index 1 on.
    #[must_use]
    pub fn of(&self, group: GroupId) -> &[AppliedEntry] {
        self.groups.get(&group).map_or(&[], Vec::as_slice)
    }

    /// The last index of a group that any node has applied.
    #[must_use]
    pub fn last(&self, group: GroupId) -> Index {
        Index(self.of(group).len() as u64)
    }

    /// How many entries of other groups than the default keyspace were recorded.
    #[must_use]
    pub fn beside_default(&self) -> u64 {
        let others = self.groups.iter().filter(|(group, _)| **group != GroupId::DEFAULT);
        others.map(|(_, log)| log.len() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;

    fn entry(index: u64, body: &'static str) -> Entry {
        let ballot = Ballot::new(1, NodeId(1));
        Entry {
            index: Index(index),
            ballot,
            kind: EntryKind::Command,
            log_time: 0,
            body: body.into(),
        }
    }

    #[test]
    fn a_conflicting_entry_or_a_gap_is_reported_in_every_group() {
        let mut logs = AppliedLogs::default();
        for (group, first) in [(GroupId::METADATA, "m"), (GroupId::DEFAULT, "d"), (GroupId(7), "s")]
        {
            let mut record = |node, index, body| {
                logs.record(node, group, &entry(index, body), Timestamp::default())
            };
            assert_eq!(record(0, 1, first), None, "groups do not share a log");
            assert_eq!(record(0, 2, "b"), None);
            assert_eq!(record(1, 1, first), None);
            assert!(record(1, 2, "c").unwrap().what.contains("instead of"));
            assert!(record(2, 1, "b").unwrap().what.contains("instead of"), "another order");
            assert!(record(1, 4, "d").unwrap().what.contains("skips"));
            assert_eq!(logs.last(group), Index(2));
        }
    }
}
