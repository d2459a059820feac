//! Records the default keyspace's log as nodes apply it, whether or not clients received a response.
//!
//! An entry that any node has applied is committed for ever. Applying a different entry at the same index violates
//! state machine safety (Raft, figure 3).

use crate::record::Violation;
use crate::record::history::Timestamp;
use crate::record::name;
use base::Index;
use consensus::entry::Entry;

/// An entry and when a node applied it for the first time.
#[derive(Clone, Debug)]
pub struct AppliedEntry {
    /// The entry.
    pub entry: Entry,
    /// When any node had applied it.
    pub at: Timestamp,
}

/// All entries that any node has applied, in order.
#[derive(Clone, Debug, Default)]
pub struct AppliedLog {
    lines: Vec<AppliedEntry>,
}

impl AppliedLog {
    /// Records that `node` applied `entry`. A conflicting entry or a gap is a violation.
    pub fn record(&mut self, node: usize, entry: &Entry, at: Timestamp) -> Option<Violation> {
        let place = usize::try_from(entry.index.prev().0).unwrap_or(usize::MAX);
        match self.lines.get(place) {
            Some(line) if line.entry == *entry => None,
            Some(line) => {
                let (node, before) = (name(node), &line.entry);
                let what = format!("{node} applied {entry:?} where {before:?} stood before");
                Some(Violation::new("applied", what))
            }
            None if place == self.lines.len() => {
                self.lines.push(AppliedEntry { entry: entry.clone(), at });
                None
            }
            None => Some(Violation::new("applied", format!("{} skips to {entry:?}", name(node)))),
        }
    }

    /// The last index that any node has applied.
    #[must_use]
    pub const fn last(&self) -> Index {
        Index(self.lines.len() as u64)
    }

    /// Removes and returns all entries.
    #[must_use]
    pub fn take(&mut self) -> Vec<AppliedEntry> {
        core::mem::take(&mut self.lines)
    }

    /// All entries, in log order.
    #[must_use]
    pub const fn lines(&self) -> &[AppliedEntry] {
        self.lines.as_slice()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Ballot, NodeId};
    use consensus::entry::EntryKind;

    fn entry(index: u64, body: &'static str) -> Entry {
        let ballot = Ballot::new(1, NodeId(1));
        Entry { index: Index(index), ballot, kind: EntryKind::Command, clock: 0, body: body.into() }
    }

    #[test]
    fn what_was_applied_stays() {
        let mut applied_log = AppliedLog::default();
        let mut record =
            |node, index, body| applied_log.record(node, &entry(index, body), Timestamp::default());
        assert_eq!(record(0, 1, "a"), None);
        assert_eq!(record(0, 2, "b"), None);
        assert_eq!(record(1, 1, "a"), None);
        assert!(record(1, 2, "c").unwrap().what.contains("stood before"));
        assert!(record(1, 4, "d").unwrap().what.contains("skips"));
        assert_eq!(applied_log.last(), Index(2));
    }
}
