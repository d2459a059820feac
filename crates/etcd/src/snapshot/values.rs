//! Stores large values apart from their keys, so that a checkpoint can keep the chunks of an earlier one (decision 0065;
//! Lu et al., "WiscKey", FAST 2016).
//!
//! ```text
//! value     key b | revision v | value b
//! ```
//!
//! A version never changes, so its key and revision name its value for ever. A chunk that is kept may also hold values
//! that have been compacted since. A restore skips them.

use crate::store::Store;
use crate::store::pair::{Fields, Pair};
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Reader, Writer};
use bytes::Bytes;
use model::chunk::{
    SMALL_VALUES_KEPT_MAX, SnapshotError, VALUES, VALUES_LEAST_BYTES, fill, refuse_if,
};
use model::codec::Read;

/// From this size on, a value is stored apart. For smaller ones the second copy of the key would cost too much.
const LARGE_BYTES: usize = 1 << 10;

/// A chunk is kept if at least one in this many of its bytes is still needed.
const NEEDED_ONE_IN: usize = 4;

pub(super) const fn is_large(value: &[u8]) -> bool {
    value.len() >= LARGE_BYTES
}

/// What a chunk of keys says about a large value.
#[derive(Clone, Copy, Debug)]
pub(super) struct ValueReference {
    pub(super) bytes: u64,
    /// The digest of the whole version.
    pub(super) digest: u64,
}

/// The revision and the key of a version.
type VersionName = (Revision, Vec<u8>);

fn read_item(items: &mut Reader) -> Read<(Bytes, Revision, Bytes)> {
    Ok((items.bytes()?, Revision(items.varint()?), items.bytes()?))
}

/// Decides which earlier chunks a checkpoint keeps, and encodes the values that these do not hold.
#[derive(Clone, Debug, Default)]
pub(super) struct ValueWriter {
    /// The versions whose values are in kept chunks.
    stored: BTreeSet<VersionName>,
    /// The bytes in kept chunks that are not needed.
    garbage_bytes: u64,
    small_chunks: usize,
    /// In the order of keys and revisions.
    unwritten: VecDeque<Pair>,
}

impl ValueWriter {
    /// Whether to keep the chunk with these items. All kept chunks together waste at most half the size of the store.
    pub(super) fn maybe_keep(&mut self, store: &Store, items: Reader) -> bool {
        let bytes = items.left();
        let Some((needed, needed_bytes)) = self.needed_of(store, items) else { return false };
        let garbage_bytes = self.garbage_bytes + (bytes - needed_bytes) as u64;
        let small_chunks = self.small_chunks + usize::from(bytes < VALUES_LEAST_BYTES);
        let keeps = needed_bytes * NEEDED_ONE_IN >= bytes
            && garbage_bytes <= store.bytes_held() / 2
            && small_chunks <= SMALL_VALUES_KEPT_MAX;
        if keeps {
            base::sometimes!(ValuesKept);
            self.garbage_bytes = garbage_bytes;
            self.small_chunks = small_chunks;
            self.stored.extend(needed);
        }
        keeps
    }

    /// The retained versions in a chunk, and the bytes of their items. `None` if the chunk does not fit the store.
    fn needed_of(&self, store: &Store, mut items: Reader) -> Option<(Vec<VersionName>, usize)> {
        let mut needed = Vec::new();
        let mut bytes = 0;
        while let left @ 1.. = items.left() {
            let (key, revision, value) = read_item(&mut items).ok()?;
            let Some(pair) = store.kept(&key, revision) else { continue };
            let version = (revision, key.to_vec());
            if !is_large(&value) || value != pair.fields().value || self.stored.contains(&version) {
                return None;
            }
            needed.push(version);
            bytes += left - items.left();
        }
        Some((needed, bytes))
    }

    /// Queues the value of a version that a chunk of keys holds, unless it is small or stored.
    pub(super) fn add(&mut self, pair: &Pair) {
        let Fields { key, modified, value, .. } = pair.fields();
        // The version that ends a chunk of keys also begins the next one.
        let is_queued = || self.unwritten.back().is_some_and(|last| last.is_shared(pair));
        if is_large(value) && !is_queued() && !self.stored.contains(&(modified, key.into())) {
            self.unwritten.push_back(pair.clone());
        }
    }

    /// Encodes and releases the next values.
    pub(super) fn next_chunk(&mut self) -> Option<Bytes> {
        let pairs = core::iter::from_fn(|| self.unwritten.pop_front());
        let (chunk, next) = fill(VALUES, pairs, |out, pair, _| {
            let Fields { key, modified, value, .. } = pair.fields();
            out.put_bytes(key);
            out.put_varint(modified.0);
            out.put_bytes(value);
            pair.digest()
        });
        next.into_iter().for_each(|pair| self.unwritten.push_front(pair));
        chunk
    }
}

/// A version of a key, as it is read from a snapshot.
#[derive(Debug)]
pub(super) struct RestoredVersion {
    /// Whether it is the oldest version of its key.
    pub(super) is_first: bool,
    pub(super) pair: Pair,
}

/// The restored versions from the first large one on. They wait here until the values have arrived.
#[derive(Debug, Default)]
pub(super) struct WaitingVersions {
    /// Each with whether it is the first of its key.
    versions: Vec<RestoredVersion>,
    /// For each large one: its place in `versions`, and its reference until the value has arrived.
    large: Vec<(usize, Option<ValueReference>)>,
}

impl WaitingVersions {
    /// Takes a version, or returns it if it need not wait.
    pub(super) fn hold(
        &mut self,
        version: RestoredVersion,
        reference: Option<ValueReference>,
    ) -> Option<RestoredVersion> {
        if reference.is_some() {
            self.large.push((self.versions.len(), reference));
        }
        if self.large.is_empty() {
            return Some(version);
        }
        self.versions.push(version);
        None
    }

    /// Gives the values of a chunk to their versions.
    pub(super) fn add_values(&mut self, mut items: Reader) -> Result<(), SnapshotError> {
        let mut is_needed = false;
        while items.left() > 0 {
            let (key, revision, value) = read_item(&mut items)?;
            let Some((pair, reference)) = self.find(&key, revision) else { continue };
            *pair = Pair::new(&Fields { value: &value, ..pair.fields() }, pair.sub_revision());
            let found = (value.len() as u64, pair.digest());
            let wanted = reference.map(|it| (it.bytes, it.digest));
            refuse_if(wanted != Some(found), "a value is there twice, or does not fit its key")?;
            is_needed = true;
        }
        refuse_if(!is_needed, "no key needs a chunk of values")
    }

    /// The large version of `key` at `revision`. Takes its reference.
    fn find(
        &mut self,
        key: &[u8],
        revision: Revision,
    ) -> Option<(&mut Pair, Option<ValueReference>)> {
        let name = |at: usize| self.versions.get(at).map(|it| (it.pair.key(), it.pair.modified()));
        let place = self.large.binary_search_by(|(at, _)| name(*at).cmp(&Some((key, revision))));
        let (at, reference) = self.large.get_mut(place.ok()?)?;
        Some((&mut self.versions.get_mut(*at)?.pair, reference.take()))
    }

    /// All versions, in order.
    pub(super) fn finish(self) -> Result<Vec<RestoredVersion>, SnapshotError> {
        let lacks_value = self.large.iter().any(|(_, reference)| reference.is_some());
        refuse_if(lacks_value, "a value is missing").map(|()| self.versions)
    }
}
