//! Converts the state to and from a list of versions in revision order, which is how etcd stores
//! them.

use crate::apply::state::Data;
use crate::store::pair::{Fields, KeyValue, Pair};
use crate::store::restore::StoreRestore;
use crate::store::{Store, VersionCursor};
use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use base::limits::LARGE_VALUE_BYTES;
use model::chunk::SnapshotError;
use model::session::Sessions;
use model::value::ValueNeeds;

/// The number of versions that [`ByRevision`] sorts at a time. It buffers up to twice this many, at
/// 32 bytes each.
const BATCH: usize = if cfg!(test) { 3 } else { 1 << 20 };

/// The total size in bytes of the versions whose large values are loaded together.
const READY_BYTES: u64 = 1 << 20;

/// One version of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredVersion {
    /// The key-value pair. For a deletion, only the key and `modified` are meaningful.
    pub kv: KeyValue,
    /// Whether the key was deleted.
    pub deleted: bool,
}

/// A sort key for versions: the revision, the sub-revision, and the index in key order.
type Position = (Revision, u32, u32);

/// An iterator over the versions that can still be read or watched, in the order they were written.
/// The store is ordered by key, so each batch requires a full pass over it.
#[derive(Clone, Debug, Default)]
pub struct ByRevision {
    store: Store,
    /// The current batch, in descending order.
    batch: Vec<(Position, Pair)>,
    last: Option<Position>,
    is_last_batch: bool,
    /// The next versions to yield, with their values loaded.
    ready: VecDeque<StoredVersion>,
    is_blank: bool,
}

impl ByRevision {
    /// Makes the iterator yield zeros in place of large values, so that their sizes can be measured
    /// without reading them.
    #[must_use]
    pub fn blank(self) -> Self {
        Self { is_blank: true, ..self }
    }

    /// Moves the next versions from `batch` to `ready`. Fails if any of their values are not in
    /// memory.
    fn fill_ready(&mut self) -> Result<(), ValueNeeds> {
        let mut needs = ValueNeeds::default();
        let mut bytes = 0;
        let fits = |(_, pair): &&(Position, Pair)| {
            let has_space = bytes < READY_BYTES;
            bytes += pair.bytes();
            has_space
        };
        let start = self.batch.len() - self.batch.iter().rev().take_while(fits).count();
        if !self.is_blank {
            self.batch.iter().skip(start).rev().for_each(|(_, pair)| pair.need_value(&mut needs));
        }
        if !needs.is_met() {
            return Err(needs);
        }
        for (position, pair) in self.batch.drain(start..).rev() {
            self.last = Some(position);
            let deleted = pair.is_deleted();
            let kv = if self.is_blank { pair.into_blank() } else { pair.into() };
            self.ready.push_back(StoredVersion { kv, deleted });
        }
        Ok(())
    }

    fn next_batch(&mut self) {
        let mut batch = Vec::new();
        let mut end = None;
        for (kept, number) in self.store.kept_from(&VersionCursor::default()).zip(0..) {
            let position = (kept.version.modified(), kept.sub_revision, number);
            if Some(position) > self.last && end.is_none_or(|end| position < end) {
                batch.push((position, kept.version.clone()));
            }
            if batch.len() == 2 * BATCH {
                end = Some(batch.select_nth_unstable_by_key(BATCH, |it| it.0).1.0);
                batch.truncate(BATCH);
            }
        }
        batch.sort_unstable_by_key(|it| core::cmp::Reverse(it.0));
        self.batch = batch;
        self.is_last_batch = end.is_none();
    }
}

/// After an error, the caller can load the missing values and resume iterating.
impl Iterator for ByRevision {
    type Item = Result<StoredVersion, ValueNeeds>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ready.is_empty() {
            if self.batch.is_empty() && !self.is_last_batch {
                self.next_batch();
            }
            if let Err(needs) = self.fill_ready() {
                return Some(Err(needs));
            }
        }
        self.ready.pop_front().map(Ok)
    }
}

impl Data {
    /// Returns the retained versions, in the order they were written.
    #[must_use]
    pub fn by_revision(&self) -> ByRevision {
        ByRevision { store: self.store.without_history(), ..ByRevision::default() }
    }

    /// Builds a state from untrusted versions in the order they were written, and from leases that
    /// have no keys attached yet. The input may include versions made obsolete by the compaction.
    ///
    /// As in etcd, a key whose lease does not exist becomes permanent. The number of such keys is
    /// returned along with the state.
    ///
    /// # Errors
    /// Fails if the versions do not form a valid history.
    pub fn from_versions(
        versions: &[StoredVersion],
        revision: Revision,
        compacted: Option<Revision>,
        mut leases: Sessions,
    ) -> Result<(Self, u64), SnapshotError> {
        let by_key = sorted_by_key(versions);
        let sub_revisions = sub_revisions(versions, &by_key, compacted.unwrap_or_default());
        let mut store = StoreRestore::new(revision, compacted);
        let mut orphans = 0;
        let mut kept =
            by_key.iter().filter_map(|(it, at)| Some((it, (*sub_revisions.get(*at)?)?))).peekable();
        while let Some((StoredVersion { kv, deleted }, sub_revision)) = kept.next() {
            if store.key() != &kv.key[..] {
                store.begin(&kv.key)?;
            }
            let mut lease = kv.lease;
            if lease != 0 && !deleted && kept.peek().is_none_or(|(next, _)| next.kv.key != kv.key) {
                if !leases.holds(lease) {
                    lease = 0;
                    orphans += 1;
                }
                leases.move_key(&kv.key, 0, lease);
            }
            store.add(if *deleted {
                Pair::deletion(&kv.key, kv.modified, sub_revision)
            } else {
                let fields = Fields { lease, extension: &[], ..kv.fields() };
                Pair::for_store(&fields, sub_revision, LARGE_VALUE_BYTES)
            })?;
        }
        Ok((Self { store: store.finish()?, leases, ..Self::default() }, orphans))
    }
}

/// Returns the versions with their original indexes, sorted by key and then by index. The keys are
/// first copied into a contiguous buffer. Each original key is stored next to its value, so nearly
/// every comparison would otherwise be a cache miss.
fn sorted_by_key(versions: &[StoredVersion]) -> Vec<(&StoredVersion, usize)> {
    let mut copies = Vec::new();
    versions.iter().for_each(|it| copies.extend_from_slice(&it.kv.key));
    let mut rest = &copies[..];
    let mut keys: Vec<_> =
        versions.iter().map(|it| rest.split_off(..it.kv.key.len())).zip(0..).collect();
    keys.sort_unstable();
    keys.into_iter().filter_map(|(_, at)| Some((versions.get(at)?, at))).collect()
}

/// Returns the sub-revision of each version, or `None` for versions that can no longer be read or
/// watched.
fn sub_revisions(
    versions: &[StoredVersion],
    by_key: &[(&StoredVersion, usize)],
    compacted: Revision,
) -> Vec<Option<u32>> {
    let mut all = vec![None; versions.len()];
    for (number, (StoredVersion { kv, deleted }, at)) in by_key.iter().enumerate() {
        let next = by_key.get(number + 1).filter(|(next, _)| next.kv.key == kv.key);
        let is_replaced =
            next.is_some_and(|(next, _)| next.kv.modified <= compacted.max(kv.modified));
        let is_obsolete = is_replaced || *deleted && kv.modified < compacted;
        all.get_mut(*at).into_iter().for_each(|it| *it = (!is_obsolete).then_some(0));
    }
    let mut revision = compacted;
    let mut count = 0;
    for (version, slot) in versions.iter().zip(&mut all) {
        if slot.is_some() && version.kv.modified >= compacted {
            if version.kv.modified != revision {
                revision = version.kv.modified;
                count = 0;
            }
            *slot = Some(count);
            count += 1;
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{Command, Compact, DeleteRange, Put};
    use base::prng::Prng;
    use bytes::Bytes;
    use model::KeyRange;
    use model::contract::DataModel;

    fn command(prng: &mut Prng) -> Command {
        let key = Bytes::from(vec![b'a' + prng.between(0, 9) as u8]);
        match prng.between(0, 5) {
            0 => Command::DeleteRange(DeleteRange {
                range: KeyRange::From(key),
                want_previous: false,
            }),
            _ => Command::Put(Put {
                key,
                value: Some("v".into()),
                lease: Some(0),
                want_previous: false,
            }),
        }
    }

    #[test]
    fn state_rebuilt_from_versions_is_equal_with_or_without_compacted_ones() {
        for seed in 0..200 {
            let mut data = Data::default();
            let mut prng = Prng::new(seed);
            let mut meter = data.meter();
            (0..40).for_each(|_| drop(data.apply(&command(&mut prng), 0, &|| false, &mut meter)));
            let all: Vec<_> = data.by_revision().map(Result::unwrap).collect();
            let revision = Revision(prng.between(0, data.revision().0));
            data.apply(
                &Command::Compact(Compact { revision, physical: false }),
                0,
                &|| false,
                &mut meter,
            );
            let kept: Vec<_> = data.by_revision().map(Result::unwrap).collect();
            assert!(kept.is_sorted_by_key(|it| it.kv.modified));
            for versions in [all, kept] {
                let (built, _) = Data::from_versions(
                    &versions,
                    data.revision(),
                    Some(revision),
                    Sessions::default(),
                )
                .unwrap();
                built.validate();
                assert_eq!(built.hash(), data.hash(), "seed {seed}");
            }
        }
    }
}
