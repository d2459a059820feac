//! A history record: the changes of one revision and the running totals up to it.

use super::cost;
use super::pair::Pair;
use alloc::sync::Arc;
use base::Revision;
use model::tree::Item;

/// One change, as watches see it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The pair after the change. For a deletion only the key and `modified` are meaningful.
    pub kv: Pair,
    /// Whether the key was deleted.
    pub deleted: bool,
    /// The pair before, if there was one and it is still kept.
    pub previous: Option<Pair>,
}

/// All changes of one revision, in the order in which they were made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes {
    /// The revision.
    pub revision: Revision,
    /// The changes; shared, never copied.
    pub changes: Arc<[Change]>,
}

impl model::contract::Change for Change {
    fn key(&self) -> &[u8] {
        self.kv.key()
    }

    fn revision(&self) -> Revision {
        self.kv.modified()
    }

    fn bytes(&self) -> u64 {
        self.kv.bytes().saturating_add(self.previous.as_ref().map_or(0, Pair::bytes))
    }
}

/// Prefix sums up to a revision. Subtracting two gives the totals of any interval of the history without a scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Sums {
    /// The digest of every change ever made.
    pub(super) written: u64,
    /// The digest of the pairs that exist.
    pub(super) live: u64,
    /// The accounted bytes of every change ever made.
    pub(super) written_bytes: u64,
    /// The accounted bytes of the live pairs.
    pub(super) live_bytes: u64,
}

/// A version's contribution to the sums.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Contribution {
    pub(super) digest: u64,
    bytes: u64,
}

impl Contribution {
    pub(super) fn of(kv: &Pair) -> Self {
        Self { digest: kv.digest(), bytes: cost::of_version(kv) }
    }
}

impl Sums {
    /// Accounts for a new version, which replaces `over` if the key existed.
    pub(super) fn add(&mut self, new: Contribution, deleted: bool, over: Option<Contribution>) {
        self.add_written(new);
        if let Some(over) = over {
            self.live = self.live.wrapping_sub(over.digest);
            self.live_bytes -= over.bytes;
        }
        if !deleted {
            self.add_live(new);
        }
    }

    pub(super) const fn add_written(&mut self, new: Contribution) {
        self.written = self.written.wrapping_add(new.digest);
        self.written_bytes += new.bytes + cost::CHANGE;
    }

    pub(super) const fn add_live(&mut self, new: Contribution) {
        self.live = self.live.wrapping_add(new.digest);
        self.live_bytes += new.bytes;
    }
}

/// One revision.
#[derive(Clone, Debug)]
pub(super) struct RevisionRecord {
    pub(super) revision: Revision,
    pub(super) changes: Arc<[Change]>,
    /// The sums including this revision.
    pub(super) sums: Sums,
}

impl Item for RevisionRecord {
    type Key = Revision;
    type Fence = Revision;

    fn key(&self) -> &Revision {
        &self.revision
    }

    fn fence(&self) -> Revision {
        self.revision
    }

    fn weight(&self) -> u64 {
        1
    }
}

impl RevisionRecord {
    pub(super) fn changes(&self) -> Changes {
        Changes { revision: self.revision, changes: Arc::clone(&self.changes) }
    }

    /// Drops the previous pairs, which are compacted once this is the oldest revision.
    pub(super) fn forget_previous(&mut self) {
        let bare = |change: &Change| Change { previous: None, ..change.clone() };
        self.changes = self.changes.iter().map(bare).collect();
    }
}
