//! Large values, whose bytes need not be in memory (docs/decisions/0085-values-on-disk.md).
//!
//! A state holds a [`ValueHandle`]: a name, a length and a checksum, which never change and are equal on all replicas. Where the
//! bytes are is the business of one node, and changes behind the handle:
//!
//! ```text
//! written --> unsaved, in memory --checkpoint--> in a chunk on disk <--> also in memory, while somebody holds a `LoadedValue`
//! ```
//!
//! Whoever holds a value also holds its chunk, so the file stays for a backup or a watch that is behind the state.

use alloc::boxed::Box;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::checksum::hash64;
use base::limits::NEEDED_VALUES_BYTES_MAX;
use base::{ChunkId, GroupId};
use bytes::Bytes;
use core::fmt;
use core::ops::Range;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use spin::mutex::SpinMutex;

/// A chunk of values on this node's disk.
#[derive(Debug)]
pub struct ValueChunk {
    /// The group whose checkpoints list it.
    pub group: GroupId,
    /// The hash of its content.
    pub id: ChunkId,
    /// The size of its content.
    pub bytes: u32,
    must_move: AtomicBool,
    is_deleted: AtomicBool,
}

impl ValueChunk {
    /// A chunk that is durable.
    #[must_use]
    pub const fn new(group: GroupId, id: ChunkId, bytes: u32) -> Self {
        Self {
            group,
            id,
            bytes,
            must_move: AtomicBool::new(false),
            is_deleted: AtomicBool::new(false),
        }
    }

    /// Whether checkpoints must move its values first: no copy is whole, one was removed to free a full disk, or an operator
    /// wants its garbage removed.
    pub fn must_move(&self) -> bool {
        self.must_move.load(Ordering::Relaxed)
    }

    /// Sets [`ValueChunk::must_move`]. Returns whether it was not set before.
    pub fn request_move(&self) -> bool {
        !self.must_move.swap(true, Ordering::Relaxed)
    }

    /// Whether its replica was removed from this node. A read or a backup may still refer to it, but missing files are no damage.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }

    /// Sets [`ValueChunk::is_deleted`], before its files are deleted.
    pub fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Relaxed);
    }
}

/// Where a value is on disk.
#[derive(Clone, Debug)]
pub struct ValueLocation {
    /// Its chunk.
    pub chunk: Arc<ValueChunk>,
    /// Its first byte in that chunk.
    pub offset: u32,
}

/// Counts the bytes of the values that were read from a disk and are still in memory.
#[derive(Clone, Default, Debug)]
pub struct LoadedBytes(Arc<AtomicU64>);

impl LoadedBytes {
    /// The present count.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct LoadedContent {
    bytes: Bytes,
    /// Set by every use, and cleared by the cache.
    was_used: AtomicBool,
    counted_in: Option<LoadedBytes>,
}

impl Drop for LoadedContent {
    fn drop(&mut self) {
        if let Some(LoadedBytes(count)) = &self.counted_in {
            count.fetch_sub(self.bytes.len() as u64, Ordering::Relaxed);
        }
    }
}

/// The verified bytes of a value. They stay in memory while a clone exists.
#[derive(Clone)]
pub struct LoadedValue(Arc<LoadedContent>);

impl LoadedValue {
    /// Copies the bytes, because a slice would keep all of an entry or a read alive.
    fn new(bytes: &[u8], counted_in: Option<LoadedBytes>) -> Self {
        if let Some(LoadedBytes(count)) = &counted_in {
            count.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        let bytes = Bytes::copy_from_slice(bytes);
        Self(Arc::new(LoadedContent { bytes, was_used: AtomicBool::new(false), counted_in }))
    }

    /// Whether it was used since the last call.
    #[must_use]
    pub fn take_use(&self) -> bool {
        self.0.was_used.swap(false, Ordering::Relaxed)
    }
}

impl AsRef<[u8]> for LoadedValue {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl From<LoadedValue> for Bytes {
    fn from(loaded: LoadedValue) -> Self {
        Self::from_owner(loaded)
    }
}

impl fmt::Debug for LoadedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Loaded({} bytes)", self.0.bytes.len())
    }
}

/// The length and the checksum of a value. They find damage, and never decide whether a client's value is equal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Checksum {
    /// The length.
    pub bytes: u32,
    /// [`hash64`] of the value.
    pub hash: u64,
}

impl Checksum {
    /// That of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self { bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX), hash: hash64(bytes) }
    }
}

/// The handle of a large value. Clones share its location.
#[derive(Clone)]
pub struct ValueHandle(Arc<HandleState>);

struct HandleState {
    name: Box<[u8]>,
    checksum: Checksum,
    /// The bytes, in a handle from [`ValueHandle::pin`].
    pinned: Option<LoadedValue>,
    /// It is locked only to copy or swap a pointer.
    location: SpinMutex<Residence>,
}

#[derive(Default)]
struct Residence {
    memory: Weak<LoadedContent>,
    home: Backing,
}

/// What keeps the bytes from being lost.
#[derive(Default)]
enum Backing {
    /// Nothing yet: a restore has not come to them.
    #[default]
    Awaited,
    Unsaved(LoadedValue),
    Stored(ValueLocation),
}

impl ValueHandle {
    /// A new value with this checksum. It stays in memory until a checkpoint has stored it.
    #[must_use]
    pub fn new(name: Box<[u8]>, checksum: Checksum, bytes: &[u8]) -> Self {
        let value = Self::awaited(name, checksum);
        value.keep_in_memory(bytes);
        value
    }

    /// A value that is being restored. A later chunk has its bytes or its place.
    #[must_use]
    pub fn awaited(name: Box<[u8]>, checksum: Checksum) -> Self {
        Self(Arc::new(HandleState { name, checksum, pinned: None, location: SpinMutex::default() }))
    }

    /// A separate handle for a watch event. It keeps the bytes in memory, and no chunk on disk. `None` if they are not in memory.
    /// A client may be slow, so bytes that count against the limit of reads are copied.
    #[must_use]
    pub fn pin(&self) -> Option<Self> {
        let loaded = self.loaded()?;
        let loaded = if loaded.0.counted_in.is_some() {
            LoadedValue::new(loaded.as_ref(), None)
        } else {
            loaded
        };
        let location =
            Residence { memory: Arc::downgrade(&loaded.0), home: Backing::Unsaved(loaded.clone()) };
        Some(Self(Arc::new(HandleState {
            name: self.name().into(),
            checksum: self.checksum(),
            pinned: Some(loaded),
            location: SpinMutex::new(location),
        })))
    }

    /// The size of the bytes if only this [pinned](Self::pin) handle keeps them in memory, and otherwise 0.
    #[must_use]
    pub fn unshared_bytes(&self) -> usize {
        // It has them twice: in `pinned`, and as its home.
        let own = self
            .0
            .pinned
            .as_ref()
            .filter(|it| Arc::strong_count(&it.0) == 2 && Arc::strong_count(&self.0) == 1);
        own.map_or(0, |it| it.as_ref().len())
    }

    /// The bytes of a [pinned](Self::pin) handle.
    #[must_use]
    pub fn pinned(&self) -> Option<&[u8]> {
        self.0.pinned.as_ref().map(LoadedValue::as_ref)
    }

    /// What its data model calls it. With that, another replica finds the same value.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.0.name
    }

    /// Its length and checksum.
    #[must_use]
    pub fn checksum(&self) -> Checksum {
        self.0.checksum
    }

    /// Its length.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.checksum.bytes.into()
    }

    /// Whether both are the same handle.
    #[must_use]
    pub fn is_shared(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Its bytes, if they are in memory.
    #[must_use]
    pub fn loaded(&self) -> Option<LoadedValue> {
        let content = self.0.location.lock().memory.upgrade()?;
        content.was_used.store(true, Ordering::Relaxed);
        Some(LoadedValue(content))
    }

    /// Where it is on disk, unless it is unsaved.
    #[must_use]
    pub fn place(&self) -> Option<ValueLocation> {
        match &self.0.location.lock().home {
            Backing::Stored(place) => Some(place.clone()),
            Backing::Awaited | Backing::Unsaved(_) => None,
        }
    }

    /// Its bytes in the chunk of a place.
    #[must_use]
    pub fn range_at(&self, offset: u32) -> Range<usize> {
        offset as usize..offset as usize + self.0.checksum.bytes as usize
    }

    /// Takes what was read from its place. `None` if that is damaged.
    #[must_use]
    pub fn load(&self, bytes: &[u8], count: &LoadedBytes) -> Option<LoadedValue> {
        base::mutant!(ValueNotVerified, Checksum::of(bytes) == self.checksum(), true)
            .then_some(())?;
        let new = LoadedValue::new(bytes, Some(count.clone()));
        let mut location = self.0.location.lock();
        let old = location.memory.upgrade().map(LoadedValue);
        if old.is_none() {
            location.memory = Arc::downgrade(&new.0);
        }
        drop(location);
        old.or(Some(new))
    }

    /// Takes its bytes from a backup or a peer, and gives up its place. `None` if they are damaged.
    #[must_use]
    pub fn supply(&self, bytes: &[u8]) -> Option<LoadedValue> {
        (Checksum::of(bytes) == self.checksum()).then(|| self.keep_in_memory(bytes))
    }

    fn keep_in_memory(&self, bytes: &[u8]) -> LoadedValue {
        let new = LoadedValue::new(bytes, None);
        let mut location = self.0.location.lock();
        // Whoever holds the bytes already relies on finding them here.
        let loaded = location.memory.upgrade().map_or_else(|| new.clone(), LoadedValue);
        location.memory = Arc::downgrade(&loaded.0);
        let _old = core::mem::replace(&mut location.home, Backing::Unsaved(loaded.clone()));
        drop(location);
        loaded
    }

    /// Records that it is durable at this place. Returns its bytes if it was unsaved.
    #[must_use]
    pub fn store_at(&self, place: ValueLocation) -> Option<LoadedValue> {
        let old = core::mem::replace(&mut self.0.location.lock().home, Backing::Stored(place));
        if let Backing::Unsaved(loaded) = old { Some(loaded) } else { None }
    }
}

impl fmt::Debug for ValueHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value({:?})", self.checksum())
    }
}

/// The large values that some work has asked for. Those that were in memory stay there while this exists.
///
/// If one was missing, the result of the work is void. The node loads the missing ones, and does the work again.
#[derive(Clone, Default, Debug)]
pub struct ValueNeeds {
    /// The values that must be read.
    pub missing: Vec<ValueHandle>,
    /// The others.
    pub held: Vec<LoadedValue>,
    bytes: u64,
}

impl ValueNeeds {
    /// No value.
    pub const NONE: Self = Self { missing: Vec::new(), held: Vec::new(), bytes: 0 };

    /// The bytes of a value. If they are not in memory, it is recorded as missing unless the needs are too large.
    pub fn get(&mut self, value: &ValueHandle) -> Option<LoadedValue> {
        self.bytes += value.bytes();
        let loaded = value.loaded();
        match &loaded {
            Some(loaded) => self.held.push(loaded.clone()),
            None if self.is_too_large() => {}
            None => self.missing.push(value.clone()),
        }
        loaded
    }

    /// Like [`Self::get`], but returns no bytes if the value is not in memory.
    pub fn bytes_of(&mut self, value: &ValueHandle) -> Bytes {
        self.get(value).map(Bytes::from).unwrap_or_default()
    }

    /// Whether nothing must be read.
    #[must_use]
    pub const fn is_met(&self) -> bool {
        self.missing.is_empty()
    }

    /// Bytes of the values that must be read.
    #[must_use]
    pub fn missing_bytes(&self) -> u64 {
        self.missing.iter().map(ValueHandle::bytes).sum()
    }

    /// Bytes of all values that were asked for, wherever they are.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether they exceed [`NEEDED_VALUES_BYTES_MAX`]. The work must then be refused, because values are left out.
    #[must_use]
    pub const fn is_too_large(&self) -> bool {
        self.bytes > NEEDED_VALUES_BYTES_MAX
    }

    /// Adds the values of other work.
    pub fn add(&mut self, mut other: Self) {
        self.missing.append(&mut other.missing);
        self.held.append(&mut other.held);
        self.bytes += other.bytes;
    }
}

/// Needs are equal if the same values are missing.
impl PartialEq for ValueNeeds {
    fn eq(&self, other: &Self) -> bool {
        self.missing.iter().map(ValueHandle::name).eq(other.missing.iter().map(ValueHandle::name))
    }
}

impl Eq for ValueNeeds {}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(bytes: &[u8]) -> ValueHandle {
        let value = ValueHandle::new(Box::default(), Checksum::of(bytes), bytes);
        let chunk = Arc::new(ValueChunk::new(GroupId::DEFAULT, ChunkId([0; 32]), 100));
        assert!(value.loaded().is_some());
        drop(value.store_at(ValueLocation { chunk, offset: 8 }));
        value
    }

    #[test]
    fn a_stored_value_is_in_memory_only_while_somebody_holds_its_bytes() {
        let value = stored(b"value");
        let count = LoadedBytes::default();
        let mut needs = ValueNeeds::default();
        assert!(needs.get(&value).is_none() && !needs.is_met());

        let loaded = value.load(b"value", &count).unwrap();
        let mut needs = ValueNeeds::default();
        assert!(needs.get(&value).is_some() && needs.is_met());
        drop(loaded);
        assert_eq!((value.loaded().unwrap().as_ref(), count.get()), (&b"value"[..], 5));
        drop(needs);
        assert!(value.loaded().is_none() && count.get() == 0);
    }

    #[test]
    fn damaged_bytes_are_never_taken() {
        let value = stored(b"value");
        for wrong in [&b"valuf"[..], b"valu", b""] {
            assert!(value.load(wrong, &LoadedBytes::default()).is_none());
            assert!(value.supply(wrong).is_none() && value.place().is_some());
        }
        drop(value.supply(b"value"));
        assert!(value.loaded().is_some() && value.place().is_none());
    }
}
