//! Checks the store's invariants with a full scan.

use super::cost;
use super::kept::VersionCursor;
use super::key_versions::KeyVersions;
use super::page::REVISION_EMPTY;
use super::record::{Change, Sums};
use base::Revision;
use model::tree::Item;

impl super::Store {
    /// Asserts that the key index, the history and the running totals agree.
    pub fn validate(&self) {
        self.index.validate();
        self.history.validate();
        self.index.iter().for_each(|entry| self.validate_versions(entry));
        let written = self.validate_history();
        let floor = self.compacted.unwrap_or(Revision::ZERO);
        let (digest, bytes) = self.state_at(floor);
        base::invariant!(I58, (digest, bytes) == (self.floor.at.live, self.floor.at.live_bytes));
        let (digest, bytes) = self.state_at(self.revision);
        base::invariant!(I58, (digest, bytes) == (self.sums.live, self.sums.live_bytes));
        base::invariant!(I58, self.sampled.at(self.revision, &self.history) == self.sums);
        let counted = self.sums.written.wrapping_sub(self.floor.written_before);
        base::invariant!(I58, written.written == counted);
        let counted = self.sums.written_bytes - self.floor.at.written_bytes;
        base::invariant!(I58, written.written_bytes == counted);
        let large = self.kept_from(&VersionCursor::default()).map(|it| it.version.large_bytes());
        base::invariant!(I58, large.sum::<u64>() == self.large_values().bytes);
    }

    /// Asserts that the history has no gaps, reaches back to the compacted revision, and has a
    /// stored version for each change. Returns the digest of the changes at or after the compacted
    /// revision, and the size of the changes after it.
    fn validate_history(&self) -> Sums {
        let mut sums = Sums::default();
        let compacted = self.compacted.unwrap_or(Revision::ZERO);
        let first = self.history.first().map_or(self.revision.next(), |record| record.revision);
        base::invariant!(I61, first <= compacted.max(REVISION_EMPTY.next()));
        let mut expected = first;
        for record in self.history.iter() {
            let may_be_empty = record.revision <= compacted;
            base::invariant!(I53, record.revision == expected);
            base::invariant!(I53, may_be_empty || !record.as_slice().is_empty());
            expected = expected.next();
            let changes = record.as_slice().iter().enumerate();
            for (sub_revision, change) in changes.filter(|_| record.revision >= compacted) {
                base::invariant!(I51, change.kv.modified() == record.revision);
                self.validate_change(sub_revision, change);
                sums.written = sums.written.wrapping_add(change.kv.computed_digest());
                if record.revision > compacted {
                    sums.written_bytes += cost::of_version(&change.kv) + cost::CHANGE;
                }
            }
        }
        base::invariant!(I50, expected == self.revision.next() && self.revision == self.newest);
        sums
    }

    fn validate_change(&self, sub_revision: usize, change: &Change) {
        let entry = self.index.get(change.kv.key());
        let version = entry.and_then(|entry| entry.version_at(change.kv.modified()));
        base::invariant!(I91, version.is_some_and(|it| it.sub_revision() as usize == sub_revision));
        let same = version.is_some_and(|version| version.is_shared(&change.kv));
        base::invariant!(I57, same, "{change:?}");
        base::invariant!(I57, change.deleted == change.kv.is_deleted(), "{change:?}");
    }

    /// Asserts that a key's versions are in order, and that no compacted versions remain after a
    /// completed sweep.
    fn validate_versions(&self, entry: &KeyVersions) {
        let mut last = None;
        let mut old = 0;
        let compacted = self.compacted.unwrap_or(Revision::ZERO);
        for version in entry.versions_from(Revision::ZERO) {
            let revision = version.modified();
            base::invariant!(I57, last.is_none_or(|last| last < revision));
            base::invariant!(I57, entry.key() == version.key());
            last = Some(revision);
            old += u32::from(revision <= compacted);
            let needed = !version.is_deleted() || revision >= compacted;
            base::invariant!(
                I62,
                needed || !self.is_swept(),
                "a compacted tombstone was not swept: {version:?}"
            );
        }
        base::invariant!(I62, old <= 1 || !self.is_swept(), "{old} old versions");
        base::invariant!(I57, entry.weight() == u64::from(!entry.last.is_deleted()));
    }

    fn state_at(&self, at: Revision) -> (u64, u64) {
        let mut digest = 0u64;
        let mut bytes = 0;
        for kv in self.index.iter().filter_map(|entry| entry.at(at)) {
            let fields = kv.metadata();
            base::invariant!(I51, fields.create <= fields.modified && fields.modified <= at);
            base::invariant!(I52, fields.version >= 1);
            digest = digest.wrapping_add(kv.computed_digest());
            bytes += cost::of_version(kv);
        }
        (digest, bytes)
    }
}
