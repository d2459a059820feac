//! The history, which holds the changes made in each revision and periodic samples of the running
//! totals.

use super::cost;
use super::pair::Pair;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use model::tree::{Item, Tree};
use model::value::ValueNeeds;

/// The number of changes between samples of the running totals. Totals in between are computed from
/// the changes.
const CHANGES_PER_SAMPLE: usize = 32;

/// A single change, as delivered to watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The pair after the change. For a deletion, only the key and `modified` are meaningful.
    pub kv: Pair,
    /// Whether the key was deleted.
    pub deleted: bool,
    /// The pair before the change, if it existed and has not been compacted.
    pub previous: Option<Pair>,
}

/// All changes in one revision, in the order they were made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes {
    /// The revision.
    pub revision: Revision,
    /// The changes. Clones share this list rather than copying it.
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

    fn need_values(&self, needs: &mut ValueNeeds) {
        self.previous.iter().chain([&self.kv]).for_each(|pair| pair.need_value(needs));
    }

    fn fill_values(&mut self) {
        self.previous.iter_mut().chain([&mut self.kv]).for_each(Pair::fill_value);
    }
}

/// Prefix sums up to a revision. The totals for any interval of the history can be computed by
/// subtraction, without a scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Sums {
    /// The digest of every change ever made.
    pub(super) written: u64,
    /// The digest of the live pairs.
    pub(super) live: u64,
    /// The accounted bytes of every change ever made.
    pub(super) written_bytes: u64,
    /// The accounted bytes of the live pairs.
    pub(super) live_bytes: u64,
    /// The portion of `written_bytes` taken up by large values.
    pub(super) written_large: u64,
    /// The portion of `live_bytes` taken up by large values.
    pub(super) live_large: u64,
    /// The number of pairs that were overwritten or deleted.
    pub(super) replaced: u64,
}

/// A version's contribution to the sums.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Contribution {
    pub(super) digest: u64,
    bytes: u64,
    large: u64,
}

impl Contribution {
    pub(super) fn of(kv: &Pair) -> Self {
        Self { digest: kv.digest(), bytes: cost::of_version(kv), large: kv.large_bytes() }
    }
}

impl Sums {
    /// Adds a change to the sums. The change must still have its previous pair.
    pub(super) fn add_change(&mut self, change: &Change) {
        let over = change.previous.as_ref().map(Contribution::of);
        self.add(Contribution::of(&change.kv), change.deleted, over);
    }

    /// Adds a new version to the sums. `over` is the version that it replaces, if the key existed.
    pub(super) fn add(&mut self, new: Contribution, deleted: bool, over: Option<Contribution>) {
        self.add_written(new);
        if let Some(over) = over {
            self.remove_live(over);
            self.replaced += 1;
        }
        if !deleted {
            self.add_live(new);
        }
    }

    pub(super) const fn add_written(&mut self, new: Contribution) {
        self.written = self.written.wrapping_add(new.digest);
        self.written_bytes += new.bytes + cost::CHANGE;
        self.written_large += new.large;
    }

    pub(super) const fn add_live(&mut self, new: Contribution) {
        self.live = self.live.wrapping_add(new.digest);
        self.live_bytes += new.bytes;
        self.live_large += new.large;
    }

    pub(super) const fn remove_live(&mut self, old: Contribution) {
        self.live = self.live.wrapping_sub(old.digest);
        self.live_bytes -= old.bytes;
        self.live_large -= old.large;
    }
}

/// The sums up to and including a revision.
#[derive(Clone, Debug)]
struct Sample {
    revision: Revision,
    sums: Sums,
}

impl Item for Sample {
    type Key = Revision;
    type Fence = Revision;

    fn key(&self) -> &Revision {
        &self.revision
    }

    fn fence(&self) -> Revision {
        self.revision
    }
}

/// The sums at the compacted revision and at a sample of later revisions. Storing them for every
/// revision would double the size of the history.
#[derive(Clone, Debug, Default)]
pub(super) struct SampledSums {
    samples: Tree<Sample>,
    /// The number of changes since the last sample.
    unsampled: usize,
}

impl SampledSums {
    /// Records that a revision with `changes` changes was added, and takes a sample if one is due.
    /// `sums` must include these changes.
    pub(super) fn on_revision(&mut self, revision: Revision, changes: usize, sums: Sums) {
        self.unsampled += changes;
        if self.unsampled >= CHANGES_PER_SAMPLE {
            self.unsampled = 0;
            self.samples.insert(Sample { revision, sums });
        }
    }

    /// Records the sums at the compacted revision. Sums for earlier revisions can no longer be
    /// computed.
    pub(super) fn begin_at(&mut self, revision: Revision, sums: Sums) {
        self.samples.insert(Sample { revision, sums });
        self.samples.forget_below(&revision);
    }

    /// Returns the sums up to and including `revision`, which must not be less than the compacted
    /// revision.
    pub(super) fn at(&self, revision: Revision, history: &Tree<RevisionRecord>) -> Sums {
        let sample = self.samples.floor(&revision);
        let (sampled, mut sums) = sample.map(|it| (it.revision, it.sums)).unwrap_or_default();
        let later = history.iter_from(&sampled.next()).take_while(|it| it.revision <= revision);
        later.flat_map(RevisionRecord::as_slice).for_each(|change| sums.add_change(change));
        sums
    }
}

/// The history record for one revision.
#[derive(Clone, Debug)]
pub(crate) struct RevisionRecord {
    pub(crate) revision: Revision,
    pub(crate) changes: RecordedChanges,
}

/// The changes in a revision. Most revisions have a single change, which is stored inline to avoid
/// an allocation.
#[derive(Clone, Debug)]
pub(crate) enum RecordedChanges {
    One(Change),
    Many(Arc<[Change]>),
}

impl From<Vec<Change>> for RecordedChanges {
    fn from(changes: Vec<Change>) -> Self {
        <[Change; 1]>::try_from(changes)
            .map_or_else(|all| Self::Many(all.into()), |[one]| Self::One(one))
    }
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
}

impl RevisionRecord {
    pub(crate) fn as_slice(&self) -> &[Change] {
        match &self.changes {
            RecordedChanges::One(change) => core::slice::from_ref(change),
            RecordedChanges::Many(changes) => changes,
        }
    }

    pub(crate) fn changes(&self) -> Changes {
        let changes = match &self.changes {
            RecordedChanges::One(change) => Arc::from([change.clone()]),
            RecordedChanges::Many(changes) => Arc::clone(changes),
        };
        Changes { revision: self.revision, changes }
    }

    /// Drops the previous pairs, which have been compacted once this becomes the oldest revision.
    pub(super) fn forget_previous(&mut self) {
        let bare = |change: &Change| Change { previous: None, ..change.clone() };
        self.changes = self.as_slice().iter().map(bare).collect::<Vec<_>>().into();
    }
}
