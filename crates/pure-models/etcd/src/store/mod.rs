//! The in-memory MVCC store, which keeps key versions and the change history in persistent ordered
//! trees. It uses no other folder.
//!
//! [`Store::put`] and [`Store::delete`] build a revision one change at a time, and [`Store::seal`]
//! appends it to the history. Every read specifies a revision. A transaction reads at the next
//! revision and therefore sees its own unsealed changes, while readers at the current revision do
//! not.
//!
//! Two trees index the same pairs:
//!
//! ```text
//! index     key       -> its versions, the newest inline    reads and counts
//! history   revision  -> its changes, in order              watches
//! ```
//!
//! Each pair is allocated once and shared by both trees. Clones of the store are copy-on-write.

mod audit;
mod cost;
mod kept;
mod key_versions;
mod page;
pub mod pair;
mod record;
pub(crate) mod restore;
mod sweep;
mod walk;

use self::pair::Pair;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::Revision;
use base::limits::LARGE_VALUE_BYTES;
pub(crate) use kept::{KeptVersion, VersionCursor};
use key_versions::KeyVersions;
use model::chunk::SnapshotError;
use model::digest::digest;
use model::tree;
use model::tree::Tree;
use model::{KeyRange, LargeValues};
pub use page::{REVISION_EMPTY, RangePage};
pub use record::{Change, Changes};
use record::{Contribution, SampledSums, Sums};
pub(crate) use record::{RecordedChanges, RevisionRecord};
use sweep::Sweep;

const _: () = assert!(
    2 * (size_of::<KeyVersions>() + size_of::<Pair>()) <= cost::VERSION as usize,
    "the accounted cost of a version must cover its actual size"
);
const _: () = assert!(
    size_of::<RevisionRecord>() + size_of::<Change>() + size_of::<[usize; 2]>()
        <= cost::CHANGE as usize,
    "the accounted cost of a change must cover its actual size"
);

/// The versioned key-value pairs of a keyspace. Every pair satisfies `create <= modified <= newest`
/// (I51).
///
/// Cloning creates a cheap snapshot, which lets slow readers proceed without holding up writers.
#[derive(Clone, Debug)]
pub struct Store {
    index: Tree<KeyVersions>,
    history: Tree<RevisionRecord>,
    /// The newest sealed revision.
    revision: Revision,
    /// The newest revision in the trees. This is the revision being built if there is one, and
    /// `revision` otherwise.
    newest: Revision,
    /// The number of changes in the revision being built.
    drafted: u32,
    sums: Sums,
    sampled: SampledSums,
    compacted: Option<Revision>,
    floor: CompactedSums,
    sweep: Sweep,
    /// The size in bytes at which new values are kept on disk.
    pub(crate) large_value_bytes: usize,
}

/// The running totals at the compacted revision. They allow computing the digest and size of the
/// retained data in constant time, independent of sweep progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct CompactedSums {
    /// The sums up to and including the compacted revision.
    at: Sums,
    /// The digest of all changes before the compacted revision. Changes at that revision are
    /// retained for watches.
    written_before: u64,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            index: Tree::default(),
            history: Tree::default(),
            revision: REVISION_EMPTY,
            newest: REVISION_EMPTY,
            drafted: 0,
            sums: Sums::default(),
            sampled: SampledSums::default(),
            compacted: None,
            floor: CompactedSums::default(),
            sweep: Sweep::default(),
            large_value_bytes: LARGE_VALUE_BYTES,
        }
    }
}

impl Store {
    /// Returns the pair for `key` as of revision `at`.
    #[must_use]
    pub fn get(&self, key: &[u8], at: Revision) -> Option<&Pair> {
        self.index.get(key)?.at(at)
    }

    /// Returns the first `limit` pairs in the range as of revision `at`, along with the total
    /// count.
    #[must_use]
    pub fn range(&self, range: &KeyRange, at: Revision, limit: usize) -> RangePage {
        self.range_within(range, at, limit, usize::MAX)
    }

    /// Like [`Self::range`], but stops after visiting `visits_max` keys. If that happens, the page
    /// is incomplete and must be discarded.
    pub(crate) fn range_within(
        &self,
        range: &KeyRange,
        at: Revision,
        limit: usize,
        visits_max: usize,
    ) -> RangePage {
        if let KeyRange::One(key) = range {
            return page(self.get(key, at).into_iter(), limit);
        }
        if range.is_empty() {
            return RangePage::default();
        }
        if at < self.newest {
            let mut visited = 0;
            let entries = self.entries(range, false).take(visits_max).inspect(|_| visited += 1);
            let page = page(entries.filter_map(|entry| entry.at(at)), limit);
            return RangePage { visited, ..page };
        }
        let pairs: Vec<_> = self.pairs(range, at).take(limit.min(visits_max)).cloned().collect();
        RangePage {
            visited: pairs.len() as u64,
            pairs,
            count: self.index.weight_of(range.bounds()),
        }
    }

    /// Iterates over the pairs in the range as of revision `at`, in key order.
    pub(crate) fn pairs<'a>(
        &'a self,
        range: &'a KeyRange,
        at: Revision,
    ) -> impl Iterator<Item = &'a Pair> {
        // Deleted keys can be skipped unless this is a historical read.
        self.entries(range, at >= self.newest).filter_map(move |entry| entry.at(at))
    }

    /// Iterates over the keys in the range that survived the last compaction, yielding each key's
    /// pair as of revision `at`, or `None` if it did not exist then. The result does not depend on
    /// sweep progress.
    pub(crate) fn retained<'a>(
        &'a self,
        range: &'a KeyRange,
        at: Revision,
    ) -> impl Iterator<Item = Option<&'a Pair>> {
        let compacted = self.compacted.unwrap_or_default();
        let is_retained =
            move |entry: &&KeyVersions| entry.now().is_some() || entry.last.modified() >= compacted;
        self.entries(range, false).filter(is_retained).map(move |entry| entry.at(at))
    }

    fn entries<'a>(
        &'a self,
        range: &'a KeyRange,
        skip_deleted: bool,
    ) -> impl Iterator<Item = &'a KeyVersions> {
        let entries = self.index.iter_from(range.start()).skip_weightless(skip_deleted);
        entries.take_while(|entry| range.contains(tree::Item::key(*entry)))
    }

    /// Looks up the changes to a range through the key index rather than the history. Returns the
    /// first `revisions_max` revisions that changed the range, starting at `from`, along with the
    /// number of keys visited. Returns `None` if the range has more than `keys_max` keys, including
    /// deleted ones.
    ///
    /// `from` must not be less than the compacted revision.
    pub(crate) fn changes_by_key(
        &self,
        range: &KeyRange,
        from: Revision,
        revisions_max: usize,
        keys_max: usize,
    ) -> Option<(Vec<Changes>, usize)> {
        let entries: Vec<_> = self.entries(range, false).take(keys_max + 1).collect();
        if entries.len() > keys_max {
            return None;
        }
        let mut positions = BTreeMap::<Revision, Vec<u32>>::new();
        for entry in &entries {
            for version in entry.versions_from(from) {
                let is_full = positions.len() >= revisions_max;
                if is_full && positions.last_key_value()?.0 < &version.modified() {
                    break;
                }
                positions.entry(version.modified()).or_default().push(version.sub_revision());
                if positions.len() > revisions_max {
                    positions.pop_last();
                }
            }
        }
        let changes = |(revision, mut positions): (Revision, Vec<u32>)| {
            let record = self.history.get(&revision)?;
            let all = record.as_slice();
            if positions.len() == all.len() {
                return Some(record.changes());
            }
            positions.sort_unstable();
            let changes = positions.iter().map(|at| all.get(*at as usize).cloned());
            Some(Changes { revision, changes: changes.collect::<Option<_>>()? })
        };
        Some((positions.into_iter().map(changes).collect::<Option<_>>()?, entries.len()))
    }

    /// Writes `key` in the revision being built. `make` is called with the current pair and the
    /// change's sub-revision, and returns the new pair.
    pub fn put(&mut self, key: &[u8], make: impl FnOnce(Option<&Pair>, u32) -> Pair) -> Change {
        self.newest = self.revision.next();
        let revision = self.newest;
        let sub_revision = self.drafted;
        let change = self.index.alter(key, |entry| {
            let previous = entry.as_ref().and_then(|entry| entry.now().cloned());
            let kv = make(previous.as_ref(), sub_revision);
            check(&kv, revision);
            let made = match entry {
                Some(entry) => {
                    entry.push(kv.clone());
                    tree::Edit::Keep
                }
                None => tree::Edit::Set(KeyVersions::new(kv.clone())),
            };
            (made, Change { kv, deleted: false, previous })
        });
        self.drafted += 1;
        self.sums.add_change(&change);
        change
    }

    /// Deletes `key` in the revision being built, if the key exists.
    pub fn delete(&mut self, key: &[u8]) -> Option<Change> {
        let revision = self.revision.next();
        let sub_revision = self.drafted;
        let change = self.index.alter(key, |entry| {
            let done = entry.and_then(|entry| {
                let previous = entry.now()?.clone();
                let kv = Pair::deletion(key, revision, sub_revision);
                entry.push(kv.clone());
                Some(Change { kv, deleted: true, previous: Some(previous) })
            });
            (tree::Edit::Keep, done)
        })?;
        self.newest = revision;
        self.drafted += 1;
        self.sums.add_change(&change);
        Some(change)
    }

    /// Completes the revision being built. `changes` must contain all of its changes, in order.
    pub fn seal(&mut self, changes: Vec<Change>) {
        let revision = self.revision.next();
        base::invariant!(I53, !changes.is_empty());
        base::invariant!(I50, self.newest == revision);
        base::invariant!(I91, changes.len() == self.drafted as usize);
        self.sweep.add_debt(&changes);
        self.sampled.on_revision(revision, changes.len(), self.sums);
        self.drafted = 0;
        self.revision = revision;
        self.history.insert(RevisionRecord { revision, changes: changes.into() });
    }

    /// Makes all revisions before `revision` unavailable to reads and watches. `revision` must be
    /// greater than the last compacted revision, and must either exist or be zero.
    pub fn compact(&mut self, revision: Revision) {
        base::invariant!(I61, revision <= self.revision);
        base::invariant!(I61, self.compacted.is_none_or(|last| last < revision));
        let before = self.sums_at(revision.prev());
        let at = self.sums_at(revision);
        if self.is_swept() {
            // Each later change may have left a deleted key in the index.
            let keys = self.keys() + self.sums.replaced - at.replaced;
            self.sweep.begin(revision, at.replaced - self.floor.at.replaced, keys);
        }
        self.floor = CompactedSums { at, written_before: before.written };
        self.sampled.begin_at(revision, at);
        self.compacted = Some(revision);
        self.sweep.restart_revision();
        self.history.alter(&revision, |record| {
            (tree::Edit::Keep, record.into_iter().for_each(RevisionRecord::forget_previous))
        });
    }

    /// Jumps ahead to an empty `revision` and compacts at it. Only the compacted revision is
    /// allowed to have no changes.
    pub fn jump_to(&mut self, revision: Revision) {
        base::invariant!(I61, revision > self.revision);
        let sums = self.sums;
        self.history.insert(RevisionRecord { revision, changes: Vec::new().into() });
        self.sampled.begin_at(revision, sums);
        self.floor = CompactedSums { at: sums, written_before: sums.written };
        self.revision = revision;
        self.newest = revision;
        self.compacted = Some(revision);
        self.sweep.restart_revision();
    }

    /// Adds a pair that predates the compacted revision. The store must not have any changes after
    /// that revision. Returns true if the key is new.
    pub(crate) fn adopt(&mut self, pair: Pair) -> Result<bool, SnapshotError> {
        let is_past = self.compacted == Some(self.revision) && pair.modified() < self.revision;
        if pair.key().is_empty() || !is_past || !restore::is_plausible(&pair.metadata()) {
            return Err(SnapshotError::Contradiction { what: "a key-value pair is invalid" });
        }
        let is_new = self.index.alter(pair.key(), |entry| match entry {
            Some(_) => (tree::Edit::Keep, false),
            None => (tree::Edit::Set(KeyVersions::new(pair.clone())), true),
        });
        if is_new {
            self.sums.add_live(Contribution::of(&pair));
            self.floor.at = self.sums;
            self.sampled.begin_at(self.revision, self.sums);
        }
        Ok(is_new)
    }

    /// Reverses [`Store::adopt`], and returns the removed pair. Does nothing if the store has
    /// changes after the compacted revision.
    pub(crate) fn remove_adopted(&mut self, key: &[u8]) -> Option<Pair> {
        if self.compacted != Some(self.revision) {
            return None;
        }
        let pair = self.get(key, self.revision)?.clone();
        self.index.remove(key);
        self.sums.remove_live(Contribution::of(&pair));
        self.floor.at = self.sums;
        self.sampled.begin_at(self.revision, self.sums);
        Some(pair)
    }

    /// Returns the wrapping sum of the hashes of all live pairs.
    pub(crate) const fn digest_of_pairs(&self) -> u64 {
        self.sums.live
    }

    /// Returns the running totals up to and including `revision`, which must be either retained or
    /// the initial revision.
    fn sums_at(&self, revision: Revision) -> Sums {
        base::invariant!(I61, revision >= self.compacted.unwrap_or_default());
        base::invariant!(I61, revision <= self.revision);
        if revision == self.newest { self.sums } else { self.sampled.at(revision, &self.history) }
    }

    /// Frees compacted changes, doing about as much work as `budget` key lookups. Returns true if
    /// more remain. This has no effect on reads.
    pub fn sweep(&mut self, budget: usize) -> bool {
        let Some(to) = self.compacted else { return false };
        self.sweep.advance(to, &mut self.index, &mut self.history, budget)
    }

    /// Returns true if all compacted versions have been freed.
    #[must_use]
    pub fn is_swept(&self) -> bool {
        self.compacted.is_none_or(|to| self.sweep.reached(to, &self.history))
    }

    /// Returns the newest sealed revision.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the oldest revision that can be read.
    #[must_use]
    pub fn oldest(&self) -> Revision {
        self.compacted.map_or(REVISION_EMPTY, |revision| revision.max(REVISION_EMPTY))
    }

    /// Returns the revision of the last compaction, if any.
    #[must_use]
    pub const fn compacted(&self) -> Option<Revision> {
        self.compacted
    }

    /// Iterates over the history in order, starting at revision `from`. `from` must not be less
    /// than the compacted revision.
    pub(crate) fn since(&self, from: Revision) -> impl Iterator<Item = &RevisionRecord> {
        self.history.iter_from(&from).filter(|it| !it.as_slice().is_empty())
    }

    /// Returns true if the history starts with a restore or rebuild and no key has been put since.
    /// Such a history only contains deletions, so its size is bounded by the restored keys. The
    /// scan stops at the first put.
    pub(crate) fn is_unwritten_since_restore(&self) -> bool {
        let Some(compacted) = self.compacted else { return false };
        // Only `jump_to` creates a revision without changes, and `since` skips it.
        self.since(compacted).all(|record| {
            record.revision > compacted && record.as_slice().iter().all(|change| change.deleted)
        })
    }

    /// Returns the accounted size of the data and history in bytes (see `cost`). It depends only on
    /// the applied commands, so it is the same on all replicas.
    #[must_use]
    pub const fn bytes_held(&self) -> u64 {
        self.floor.at.live_bytes + self.sums.written_bytes - self.floor.at.written_bytes
    }

    /// Returns the portion of [`Store::bytes_held`] that is uncompacted history rather than live
    /// pairs.
    #[must_use]
    pub const fn bytes_of_history(&self) -> u64 {
        self.bytes_held() - self.sums.live_bytes
    }

    /// Returns the portion of [`Store::bytes_held`] that is kept on disk.
    #[must_use]
    pub const fn large_values(&self) -> LargeValues {
        let bytes =
            self.floor.at.live_large + self.sums.written_large - self.floor.at.written_large;
        LargeValues { bytes, history: bytes - self.sums.live_large }
    }

    /// Returns the revision at which a compaction would halve the size of the history.
    #[must_use]
    pub fn middle(&self) -> Revision {
        let oldest = self.compacted.unwrap_or_default().max(REVISION_EMPTY).min(self.revision);
        let mut low = oldest;
        let mut high = self.revision;
        let half = self.floor.at.written_bytes.midpoint(self.sums.written_bytes);
        while low.next() < high {
            let middle = Revision(low.0.midpoint(high.0));
            if self.sums_at(middle).written_bytes < half {
                low = middle;
            } else {
                high = middle;
            }
        }
        if high == self.revision && low > oldest { low } else { high }
    }

    /// Returns the number of live keys.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.index.weight()
    }

    /// Returns a hash of the live pairs at revision `at`, which must be readable. The hash is not
    /// affected by compaction.
    #[must_use]
    pub fn hash_of_pairs(&self, at: Revision) -> u64 {
        digest(&[at.0, self.sums_at(at).live])
    }

    /// Returns a hash of the retained versions up to revision `at`, which must be readable. The
    /// hash does not depend on the internal layout.
    #[must_use]
    pub fn hash(&self, at: Revision) -> u64 {
        let sums = self.sums_at(at);
        let compacted = self.compacted.map_or(0, |revision| revision.next().0);
        let written = sums.written.wrapping_sub(self.floor.written_before);
        digest(&[at.0, compacted, self.floor.at.live, written])
    }
}

fn check(kv: &Pair, revision: Revision) {
    let kv = kv.metadata();
    base::invariant!(I51, kv.create <= kv.modified && kv.modified == revision);
    base::invariant!(I52, kv.version >= 1);
}

fn page<'a>(mut pairs: impl Iterator<Item = &'a Pair>, limit: usize) -> RangePage {
    let first: Vec<_> = pairs.by_ref().take(limit).cloned().collect();
    let count = (first.len() + pairs.count()) as u64;
    RangePage { pairs: first, count, visited: count }
}
