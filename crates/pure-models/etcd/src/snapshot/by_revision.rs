//! Converts the state from and to a list of versions in the order of their revisions, which is how etcd stores them.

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

/// The versions that [`ByRevision`] sorts at one time. It holds up to twice as many, at 32 bytes each.
const BATCH: usize = if cfg!(test) { 3 } else { 1 << 20 };

/// The bytes of versions whose large values are asked for together.
const READY_BYTES: u64 = 1 << 20;

/// One version of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredVersion {
    /// The pair. For a deletion only the key and `modified` are meaningful.
    pub kv: KeyValue,
    /// Whether the key was deleted.
    pub deleted: bool,
}

/// The revision of a version, its place in that revision, and its place in the order of keys.
type Position = (Revision, u32, u32);

/// Yields the versions that can still be read or watched, in the order in which they were written. The store is ordered
/// by key, so each batch takes one pass over it.
#[derive(Clone, Debug, Default)]
pub struct ByRevision {
    store: Store,
    /// In descending order.
    batch: Vec<(Position, Pair)>,
    last: Option<Position>,
    is_last_batch: bool,
    /// The next versions, with their values.
    ready: VecDeque<StoredVersion>,
    is_blank: bool,
}

impl ByRevision {
    /// Yields zeros in place of large values, so that their sizes can be measured without reading them.
    #[must_use]
    pub fn blank(self) -> Self {
        Self { is_blank: true, ..self }
    }

    /// Takes the next versions from the batch, unless a value is missing.
    fn fill_ready(&mut self) -> Result<(), ValueNeeds> {
        let mut needs = ValueNeeds::default();
        let mut bytes = 0;
        let fits = |(_, pair): &&(Position, Pair)| {
            let has_room = bytes < READY_BYTES;
            bytes += pair.bytes();
            has_room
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

/// After an error it goes on where it was, once the missing values are in memory.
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
    /// The retained versions, in the order in which they were written.
    #[must_use]
    pub fn by_revision(&self) -> ByRevision {
        ByRevision { store: self.store.without_history(), ..ByRevision::default() }
    }

    /// Builds a state from untrusted versions in the order in which they were written, and leases without keys. The
    /// versions may include some that the compaction has made obsolete. A key whose lease does not exist becomes
    /// permanent, as it does in etcd; the second result counts these.
    ///
    /// # Errors
    /// The versions are no history that commands could have made.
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

/// The versions with their places, by key and then by place. It sorts copies of the keys: each original lies beside its
/// value, so nearly every comparison would miss the cache.
fn sorted_by_key(versions: &[StoredVersion]) -> Vec<(&StoredVersion, usize)> {
    let mut copies = Vec::new();
    versions.iter().for_each(|it| copies.extend_from_slice(&it.kv.key));
    let mut rest = &copies[..];
    let mut keys: Vec<_> =
        versions.iter().map(|it| rest.split_off(..it.kv.key.len())).zip(0..).collect();
    keys.sort_unstable();
    keys.into_iter().filter_map(|(_, at)| Some((versions.get(at)?, at))).collect()
}

/// For each version, its place in its revision; `None` if it can no longer be read or watched.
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
