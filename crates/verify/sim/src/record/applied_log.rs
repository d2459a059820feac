//! Records the log of every group as the nodes apply it, whether or not clients received a
//! response.
//!
//! Once any node has applied an entry, that entry is permanently committed. Applying a different
//! entry at the same index violates state machine safety (Raft paper, figure 3).

use super::describe;
use super::replicas::describe_entry;
use crate::record::history::Timestamp;
use crate::record::{Violation, name};
use base::{Ballot, GroupId, Index};
use bytes::Bytes;
use consensus::entry::{Entry, EntryKind};
use std::collections::BTreeMap;

/// A log entry and the time when it was first applied.
#[derive(Clone, Debug)]
pub struct AppliedEntry {
    /// The log entry.
    pub entry: Entry,
    /// The time when the first node applied the entry.
    pub at: Timestamp,
}

/// The entries that any node has applied, by group and in log order.
#[derive(Clone, Debug, Default)]
pub struct AppliedLogs {
    groups: BTreeMap<GroupId, Vec<AppliedEntry>>,
}

impl AppliedLogs {
    /// Records that `node` applied `entry`. Returns a violation if the entry conflicts with an
    /// earlier one or leaves a gap.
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
            Some(known) if group == GroupId::DEFAULT => {
                let [new, old] = [entry, &known.entry].map(|it| describe_entry(it).1);
                let [new_round, old_round] = [entry, &known.entry].map(|it| it.ballot.round);
                format!(
                    "applied {new} (round {new_round}) instead of {old} (round {old_round}) at index {}",
                    entry.index.0
                )
            }
            Some(known) => format!("applied entry {entry} instead of {}", known.entry),
            None if position == log.len() => {
                log.push(AppliedEntry { entry: entry.clone(), at });
                return None;
            }
            None => format!("skipped ahead to entry {entry}"),
        };
        Some(Violation::new(
            "applied",
            format!("{} {what} in {}", name(node), describe::group(group)),
        ))
    }

    /// Records that a group starts from a state that was restored at index `last`. No node applies
    /// the entries up to that index, so they are filled with placeholders.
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

    /// Returns the entries of a group, starting at index 1.
    #[must_use]
    pub fn of(&self, group: GroupId) -> &[AppliedEntry] {
        self.groups.get(&group).map_or(&[], Vec::as_slice)
    }

    /// Returns the highest index that any node has applied in a group.
    #[must_use]
    pub fn last(&self, group: GroupId) -> Index {
        Index(self.of(group).len() as u64)
    }

    /// Returns the number of recorded entries in all groups except the default keyspace.
    #[must_use]
    pub fn entries_outside_default(&self) -> u64 {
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
            assert!(record(1, 4, "d").unwrap().what.contains("skipped"));
            assert_eq!(logs.last(group), Index(2));
        }
    }
}
