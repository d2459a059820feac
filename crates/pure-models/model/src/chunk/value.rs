//! Large values that do not have to be kept in memory (docs/design/storage.md).
//!
//! The state only holds a [`ValueHandle`], which consists of a name, a length and a checksum. These
//! are immutable and identical on all replicas. The location of the bytes is local to each node,
//! and can change without affecting the handle:
//!
//! ```text
//! written --> unsaved, in memory --checkpoint--> in a chunk on disk <--> also in memory, while a
//!                                                                        `LoadedValue` exists
//! ```
//!
//! A handle also keeps its chunk alive, so the file is not deleted while a backup or a lagging
//! watch still needs it.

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

/// A value chunk on this node's disk.
#[derive(Debug)]
pub struct ValueChunk {
    /// The group whose checkpoints reference this chunk.
    pub group: GroupId,
    /// The content hash.
    pub id: ChunkId,
    /// The content size in bytes.
    pub bytes: u32,
    must_move: AtomicBool,
    is_deleted: AtomicBool,
}

impl ValueChunk {
    /// Creates a reference to a chunk that is already durable.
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

    /// Returns true if checkpoints must move this chunk's values before any others. This is the
    /// case if no intact copy of the chunk remains, if a copy was removed to free space on a full
    /// disk, or if an operator requested defragmentation.
    pub fn must_move(&self) -> bool {
        self.must_move.load(Ordering::Relaxed)
    }

    /// Sets [`ValueChunk::must_move`]. Returns true if it was not already set.
    pub fn request_move(&self) -> bool {
        !self.must_move.swap(true, Ordering::Relaxed)
    }

    /// Returns true if the chunk's replica was removed from this node. Reads and backups may still
    /// refer to the chunk, but its missing files must not be reported as damage.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }

    /// Sets [`ValueChunk::is_deleted`]. Call this before deleting the chunk's files.
    pub fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Relaxed);
    }
}

/// The location of a value on disk.
#[derive(Clone, Debug)]
pub struct ValueLocation {
    /// The chunk that contains the value.
    pub chunk: Arc<ValueChunk>,
    /// The value's byte offset in the chunk.
    pub offset: u32,
}

/// Tracks the total size of the values that were read from disk and are still in memory.
#[derive(Clone, Default, Debug)]
pub struct LoadedBytes(Arc<AtomicU64>);

impl LoadedBytes {
    /// Returns the current total in bytes.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct LoadedContent {
    bytes: Bytes,
    /// Set on every access and cleared by the cache.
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

/// The verified bytes of a value. They stay in memory until the last clone is dropped.
#[derive(Clone)]
pub struct LoadedValue(Arc<LoadedContent>);

impl LoadedValue {
    /// Copies the bytes, because a slice would keep the entire log entry or read buffer alive.
    fn new(bytes: &[u8], counted_in: Option<LoadedBytes>) -> Self {
        if let Some(LoadedBytes(count)) = &counted_in {
            count.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        let bytes = Bytes::copy_from_slice(bytes);
        Self(Arc::new(LoadedContent { bytes, was_used: AtomicBool::new(false), counted_in }))
    }

    /// Returns true if the value was accessed since the last call.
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

/// The length and hash of a value. These are only used to detect damage, never to compare values on
/// behalf of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Checksum {
    /// The length in bytes.
    pub bytes: u32,
    /// The [`hash64`] of the value.
    pub hash: u64,
}

impl Checksum {
    /// Computes the checksum of the given bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self { bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX), hash: hash64(bytes) }
    }
}

/// A handle to a large value. Clones share the same location.
#[derive(Clone)]
pub struct ValueHandle(Arc<HandleState>);

struct HandleState {
    name: Box<[u8]>,
    checksum: Checksum,
    /// The value's bytes, if this handle was created by [`ValueHandle::pin`].
    pinned: Option<LoadedValue>,
    /// The lock is only held long enough to copy or swap a pointer.
    location: SpinMutex<Residence>,
}

#[derive(Default)]
struct Residence {
    memory: Weak<LoadedContent>,
    home: Backing,
}

/// The primary copy of a value's bytes.
#[derive(Default)]
enum Backing {
    /// The value is being restored, and its bytes have not been received yet.
    #[default]
    Awaited,
    Unsaved(LoadedValue),
    Stored(ValueLocation),
}

impl ValueHandle {
    /// Creates a value with the given checksum. It stays in memory until a checkpoint has written
    /// it to disk.
    #[must_use]
    pub fn new(name: Box<[u8]>, checksum: Checksum, bytes: &[u8]) -> Self {
        let value = Self::awaited(name, checksum);
        value.keep_in_memory(bytes);
        value
    }

    /// Creates a placeholder for a value that is being restored. Its bytes or its location arrive
    /// in a later chunk.
    #[must_use]
    pub fn awaited(name: Box<[u8]>, checksum: Checksum) -> Self {
        Self(Arc::new(HandleState { name, checksum, pinned: None, location: SpinMutex::default() }))
    }

    /// Creates a separate handle for a watch event, which keeps the bytes in memory but does not
    /// keep the chunk on disk. Returns `None` if the value is not in memory.
    ///
    /// A slow client can hold the event for a long time, so bytes that count against the read limit
    /// are copied.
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

    /// Returns the size of the value if only this [pinned](Self::pin) handle keeps it in memory,
    /// and 0 otherwise.
    #[must_use]
    pub fn unshared_bytes(&self) -> usize {
        // The handle itself holds two references, in `pinned` and in `home`.
        let own = self
            .0
            .pinned
            .as_ref()
            .filter(|it| Arc::strong_count(&it.0) == 2 && Arc::strong_count(&self.0) == 1);
        own.map_or(0, |it| it.as_ref().len())
    }

    /// Returns the bytes of a [pinned](Self::pin) handle.
    #[must_use]
    pub fn pinned(&self) -> Option<&[u8]> {
        self.0.pinned.as_ref().map(LoadedValue::as_ref)
    }

    /// Returns the name assigned by the data model, which identifies the same value on other
    /// replicas.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.0.name
    }

    /// Returns the value's length and checksum.
    #[must_use]
    pub fn checksum(&self) -> Checksum {
        self.0.checksum
    }

    /// Returns the value's length in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.checksum.bytes.into()
    }

    /// Returns true if `self` and `other` are clones of the same handle.
    #[must_use]
    pub fn is_shared(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the value's bytes if they are in memory.
    #[must_use]
    pub fn loaded(&self) -> Option<LoadedValue> {
        let content = self.0.location.lock().memory.upgrade()?;
        content.was_used.store(true, Ordering::Relaxed);
        Some(LoadedValue(content))
    }

    /// Returns the value's location on disk, or `None` if it has not been saved.
    #[must_use]
    pub fn place(&self) -> Option<ValueLocation> {
        match &self.0.location.lock().home {
            Backing::Stored(place) => Some(place.clone()),
            Backing::Awaited | Backing::Unsaved(_) => None,
        }
    }

    /// Returns the byte range that the value occupies in a chunk if it starts at `offset`.
    #[must_use]
    pub fn range_at(&self, offset: u32) -> Range<usize> {
        offset as usize..offset as usize + self.0.checksum.bytes as usize
    }

    /// Verifies and loads bytes that were read from the value's location on disk. Returns `None` if
    /// they are damaged.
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

    /// Supplies the value's bytes from a backup or a peer, and clears its location on disk. Returns
    /// `None` if the bytes are damaged.
    #[must_use]
    pub fn supply(&self, bytes: &[u8]) -> Option<LoadedValue> {
        (Checksum::of(bytes) == self.checksum()).then(|| self.keep_in_memory(bytes))
    }

    fn keep_in_memory(&self, bytes: &[u8]) -> LoadedValue {
        let new = LoadedValue::new(bytes, None);
        let mut location = self.0.location.lock();
        // Reuse the existing allocation if there is one, since its holders expect to find it
        // through this handle.
        let loaded = location.memory.upgrade().map_or_else(|| new.clone(), LoadedValue);
        location.memory = Arc::downgrade(&loaded.0);
        let _old = core::mem::replace(&mut location.home, Backing::Unsaved(loaded.clone()));
        drop(location);
        loaded
    }

    /// Records that the value is now durable at the given location. Returns its bytes if it was
    /// previously unsaved.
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

/// The large values that an operation has requested. Values that were already in memory are kept
/// there for the lifetime of this struct.
///
/// If any value was missing, the operation's result must be discarded. The node then loads the
/// missing values and runs the operation again.
#[derive(Clone, Default, Debug)]
pub struct ValueNeeds {
    /// The values that have to be read from disk.
    pub missing: Vec<ValueHandle>,
    /// The values that are already in memory.
    pub held: Vec<LoadedValue>,
    bytes: u64,
}

impl ValueNeeds {
    /// An empty set of values.
    pub const NONE: Self = Self { missing: Vec::new(), held: Vec::new(), bytes: 0 };

    /// Returns the bytes of a value if they are in memory. Otherwise, records the value as missing,
    /// unless the size limit has been exceeded.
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

    /// Like [`Self::get`], but returns empty bytes if the value is not in memory.
    pub fn bytes_of(&mut self, value: &ValueHandle) -> Bytes {
        self.get(value).map(Bytes::from).unwrap_or_default()
    }

    /// Returns true if no values have to be read from disk.
    #[must_use]
    pub const fn is_met(&self) -> bool {
        self.missing.is_empty()
    }

    /// Returns the total size of the missing values in bytes.
    #[must_use]
    pub fn missing_bytes(&self) -> u64 {
        self.missing.iter().map(ValueHandle::bytes).sum()
    }

    /// Returns the total size of all requested values in bytes, whether or not they are in memory.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns true if the requested values exceed [`NEEDED_VALUES_BYTES_MAX`]. The operation must
    /// then be rejected, because not all missing values have been recorded.
    #[must_use]
    pub const fn is_too_large(&self) -> bool {
        self.bytes > NEEDED_VALUES_BYTES_MAX
    }

    /// Adds the values requested by another operation.
    pub fn add(&mut self, mut other: Self) {
        self.missing.append(&mut other.missing);
        self.held.append(&mut other.held);
        self.bytes += other.bytes;
    }
}

/// Two sets are equal if they are missing the same values.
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
    fn stored_value_stays_in_memory_only_while_referenced() {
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
    fn damaged_bytes_are_rejected() {
        let value = stored(b"value");
        for wrong in [&b"valuf"[..], b"valu", b""] {
            assert!(value.load(wrong, &LoadedBytes::default()).is_none());
            assert!(value.supply(wrong).is_none() && value.place().is_some());
        }
        drop(value.supply(b"value"));
        assert!(value.loaded().is_some() && value.place().is_none());
    }
}
