//! Packs the large values of a state into chunks, and locates them again during a restore.
//!
//! ```text
//! places    for each large value, in data model order: chunk number v | offset v
//! values    the concatenated bytes of the values
//! ```
//!
//! Value chunks are immutable. A checkpoint references the value chunks of the previous checkpoint
//! without reading them. It only writes new values and the live values of chunks that it
//! garbage-collects, much like a log-structured file system (Rosenblum and Ousterhout, 1992).

use super::value::{ValueChunk, ValueHandle, ValueLocation, ValueNeeds};
use super::{
    CHECK_BYTES, ChunkBuilder, HEAD_BYTES, PLACES, SnapshotError, VALUES, fill, reject_if,
};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::{IntoIter, Vec};
use base::codec::{Reader, Writer};
use base::limits::{CHUNK_BYTES_MAX, CHUNKS_MAX};
use bytes::Bytes;

/// The target size of a value chunk. A chunk is closed once it reaches this size.
pub(super) const VALUES_BYTES_TARGET: usize = 2 << 20;

/// The maximum number of small chunks (less than a quarter full) before they are merged. Small
/// chunks accumulate because every checkpoint and every batch of moved values ends with a partially
/// filled chunk.
pub(super) const SMALL_CHUNKS_MAX: usize = 16;

/// The base budget for moving existing values in one checkpoint, in bytes. The size of the
/// checkpoint's new values is added to it.
const MOVED_BYTES: u64 = 32 << 20;

/// Numbers chunks in the order they are first seen. Chunks are compared by address, since two
/// chunks may have the same content.
#[derive(Default)]
struct ChunkNumbers(BTreeMap<usize, usize>);

impl ChunkNumbers {
    fn of(&mut self, chunk: &Arc<ValueChunk>) -> usize {
        let next = self.0.len();
        *self.0.entry(Arc::as_ptr(chunk).addr()).or_insert(next)
    }
}

/// A chunk and the live values in it.
#[derive(Clone, Debug)]
pub struct ChunkUse {
    /// The chunk.
    pub chunk: Arc<ValueChunk>,
    /// The indexes of the live values among all values of the state.
    pub(super) values: Vec<usize>,
    pub(super) live_bytes: u64,
}

impl ChunkUse {
    fn all_bytes(&self) -> u64 {
        u64::from(self.chunk.bytes).saturating_sub((HEAD_BYTES + CHECK_BYTES) as u64).max(1)
    }

    fn garbage_bytes(&self) -> u64 {
        self.all_bytes().saturating_sub(self.live_bytes)
    }

    /// Returns the fraction of the chunk taken up by live values, in units of 2^-20.
    fn density(&self) -> u64 {
        (self.live_bytes << 20) / self.all_bytes()
    }

    fn is_small(&self) -> bool {
        self.all_bytes() < VALUES_BYTES_TARGET as u64 / 4
    }
}

/// Groups the given values by the chunk that stores them.
fn chunks_of(values: &[ValueHandle]) -> Vec<ChunkUse> {
    let mut numbers = ChunkNumbers::default();
    let mut chunks = Vec::new();
    for (index, value) in values.iter().enumerate() {
        let Some(ValueLocation { chunk, .. }) = value.place() else { continue };
        let number = numbers.of(&chunk);
        if number == chunks.len() {
            chunks.push(ChunkUse { chunk, values: Vec::new(), live_bytes: 0 });
        }
        if let Some(ChunkUse { values, live_bytes, .. }) = chunks.get_mut(number) {
            values.push(index);
            *live_bytes += value.bytes();
        }
    }
    chunks
}

/// Returns the chunks that hold any of the given values and are at least one third garbage,
/// emptiest first.
#[must_use]
pub fn sparse_chunks(values: &[ValueHandle]) -> Vec<Arc<ValueChunk>> {
    let mut chunks = chunks_of(values);
    chunks.retain(|it| 3 * it.garbage_bytes() >= it.all_bytes());
    chunks.sort_by_cached_key(ChunkUse::density);
    chunks.into_iter().map(|it| it.chunk).collect()
}

/// Requests that future checkpoints move the given values out of every chunk that contains garbage.
pub fn request_defragmentation(values: &[ValueHandle]) {
    for used in chunks_of(values).iter().filter(|it| it.garbage_bytes() > 0) {
        used.chunk.request_move();
    }
}

/// Selects the chunks whose live values a checkpoint should move. A chunk qualifies if:
///
/// - it is flagged with [`ValueChunk::must_move`],
/// - it is more than three quarters garbage,
/// - it is among the emptiest chunks, while total garbage exceeds half the size of the live values,
///   or
/// - it is small, and there are too many small chunks.
///
/// The selected values add up to at most `bytes_max`, except that one flagged chunk and one chunk
/// with excess garbage are always included.
#[must_use]
pub fn chunks_to_move(values: &[ValueHandle], bytes_max: u64) -> Vec<ChunkUse> {
    let mut chunks = chunks_of(values);
    let unsaved_bytes: u64 =
        values.iter().filter(|it| it.place().is_none()).map(ValueHandle::bytes).sum();
    let garbage_max = values.iter().map(ValueHandle::bytes).sum::<u64>() / 2;
    let mut garbage: u64 = chunks.iter().map(ChunkUse::garbage_bytes).sum();
    let merges = chunks.iter().filter(|it| it.is_small()).count() > SMALL_CHUNKS_MAX;
    let budget = bytes_max.min(MOVED_BYTES + unsaved_bytes);
    let mut moved = 0;
    let mut last_was_forced = None;
    chunks.sort_by_cached_key(|it| (!it.chunk.must_move(), it.density()));
    chunks.retain(|it| {
        let is_wasteful = 4 * it.live_bytes < it.all_bytes() || garbage > garbage_max;
        let must_move = it.chunk.must_move();
        let is_wanted = must_move || is_wasteful || merges && it.is_small();
        let is_first = last_was_forced != Some(must_move) && (must_move || is_wasteful);
        let moves = is_wanted && (is_first || moved + it.live_bytes <= budget);
        if moves {
            last_was_forced = Some(must_move);
            moved += it.live_bytes;
            garbage -= it.garbage_bytes();
        }
        moves
    });
    chunks
}

/// A value in a chunk that is being written.
#[derive(Clone, Debug)]
pub struct PlacedValue {
    /// The value.
    pub value: ValueHandle,
    /// The value's byte offset in the chunk.
    pub offset: u32,
}

#[derive(Clone, Default, Debug)]
struct UnwrittenChunk {
    values: Vec<PlacedValue>,
    /// The size of the chunk, excluding the checksum.
    end: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ChunkPosition {
    /// The index into either the kept chunks or the new chunks.
    chunk: u32,
    is_kept: bool,
    offset: u32,
}

/// Packs values into new chunks, which are numbered in the order in which they are encoded.
#[derive(Clone, Default, Debug)]
pub(super) struct NewChunks {
    unwritten: VecDeque<UnwrittenChunk>,
    /// The number of chunks that have been started.
    count: u32,
}

impl NewChunks {
    /// Appends a value to the last unwritten chunk, starting a new chunk if it is full.
    pub(super) fn append(&mut self, value: ValueHandle) -> ChunkPosition {
        let bytes = value.bytes() as usize;
        let has_space = |it: &UnwrittenChunk| {
            it.end < VALUES_BYTES_TARGET && it.end + bytes + CHECK_BYTES <= CHUNK_BYTES_MAX
        };
        let mut chunk = UnwrittenChunk { values: Vec::new(), end: HEAD_BYTES };
        match self.unwritten.back().is_some_and(has_space) {
            true => chunk = self.unwritten.pop_back().unwrap_or(chunk),
            false => self.count += 1,
        }
        let offset = chunk.end as u32;
        chunk.values.push(PlacedValue { value, offset });
        chunk.end += bytes;
        self.unwritten.push_back(chunk);
        ChunkPosition { chunk: self.count - 1, is_kept: false, offset }
    }

    /// Encodes the next chunk and returns it along with its values, which must be in memory.
    pub(super) fn encode_next(&mut self) -> Option<(Bytes, Vec<PlacedValue>)> {
        let UnwrittenChunk { values, end } = self.unwritten.pop_front()?;
        let mut chunk = ChunkBuilder::with_capacity(VALUES, end + CHECK_BYTES);
        for PlacedValue { value, .. } in &values {
            let loaded = value.loaded();
            base::invariant!(I197, loaded.is_some(), "{value:?} must be in memory to be encoded");
            loaded.iter().for_each(|it| chunk.bytes.extend_from_slice(it.as_ref()));
        }
        Some((chunk.seal(), values))
    }
}

/// The location of every large value in a snapshot. It produces the `PLACES` chunks first, followed
/// by the new value chunks.
#[derive(Clone, Debug)]
pub struct ValueLayout {
    kept: Vec<Arc<ValueChunk>>,
    positions: IntoIter<ChunkPosition>,
    new: NewChunks,
}

impl ValueLayout {
    /// Creates the layout for a backup, which contains all values and is identical on every
    /// replica.
    #[must_use]
    pub fn whole(values: Vec<ValueHandle>) -> Self {
        let mut new = NewChunks::default();
        let positions: Vec<_> = values.into_iter().map(|value| new.append(value)).collect();
        Self { kept: Vec::new(), positions: positions.into_iter(), new }
    }

    /// Creates the layout for a checkpoint that leaves all stored values in their chunks.
    #[must_use]
    pub fn incremental(values: Vec<ValueHandle>) -> Self {
        Self::after_moves(values, &BTreeMap::new(), NewChunks::default())
    }

    /// Like [`Self::incremental`], but the values with the indexes in `moved` have already been
    /// appended to `new`.
    pub(super) fn after_moves(
        values: Vec<ValueHandle>,
        moved: &BTreeMap<usize, ChunkPosition>,
        mut new: NewChunks,
    ) -> Self {
        let mut numbers = ChunkNumbers::default();
        let mut kept = Vec::new();
        let mut positions = Vec::with_capacity(values.len());
        for (index, value) in values.into_iter().enumerate() {
            positions.push(match (moved.get(&index), value.place()) {
                (Some(position), _) => *position,
                (None, None) => new.append(value),
                (None, Some(ValueLocation { chunk, offset })) => {
                    let number = numbers.of(&chunk);
                    if number == kept.len() {
                        base::sometimes!(ValuesKept);
                        kept.push(chunk);
                    }
                    ChunkPosition { chunk: number as u32, is_kept: true, offset }
                }
            });
        }
        Self { kept, positions: positions.into_iter(), new }
    }

    /// Returns the existing chunks that are reused. They are numbered before the new chunks.
    #[must_use]
    pub fn kept(&self) -> &[Arc<ValueChunk>] {
        &self.kept
    }

    /// Encodes the next `PLACES` chunk, or returns `None` after the last one.
    pub fn next_places(&mut self) -> Option<Bytes> {
        let kept = self.kept.len() as u64;
        let (chunk, next) =
            fill(PLACES, self.positions.as_slice().iter().enumerate(), |out, (_, it), _| {
                out.put_varint(u64::from(it.chunk) + if it.is_kept { 0 } else { kept });
                out.put_varint(it.offset.into());
                // Locations change with every checkpoint, so content-defined boundaries would not
                // help.
                u64::MAX
            });
        let written = next.map_or(self.positions.len(), |(written, _)| written);
        self.positions.by_ref().take(written).for_each(drop);
        chunk
    }

    /// Returns the values needed to encode the next value chunk. This is empty until all locations
    /// have been encoded.
    #[must_use]
    pub fn needs(&self) -> ValueNeeds {
        let mut needs = ValueNeeds::default();
        let next = self.new.unwritten.front().filter(|_| self.positions.len() == 0);
        next.iter().flat_map(|it| &it.values).for_each(|it| _ = needs.get(&it.value));
        needs
    }

    /// Encodes the next value chunk and returns it along with its values, which must be in memory.
    /// Returns `None` after the last chunk.
    pub fn next_values(&mut self) -> Option<(Bytes, Vec<PlacedValue>)> {
        self.new.encode_next()
    }

    /// Skips the next value chunk and returns its size.
    pub fn skip_values(&mut self) -> Option<usize> {
        self.new.unwritten.pop_front().map(|it| it.end + CHECK_BYTES)
    }
}

/// Attaches either a disk location or the actual bytes to each large value of a restored state. All
/// input is untrusted.
#[derive(Debug)]
pub(crate) struct LayoutRestore {
    unplaced: IntoIter<ValueHandle>,
    /// The chunks that have not been received yet, by chunk number.
    awaited: BTreeMap<u64, UnwrittenChunk>,
    next_chunk: u64,
}

impl LayoutRestore {
    pub(crate) fn new(values: Vec<ValueHandle>) -> Self {
        Self { unplaced: values.into_iter(), awaited: BTreeMap::new(), next_chunk: 0 }
    }

    pub(crate) fn add_places(&mut self, mut items: Reader) -> Result<(), SnapshotError> {
        while items.left() > 0 {
            let number = items.varint()?;
            let offset = items.varint()?;
            let value = self.unplaced.next().ok_or(SnapshotError::Contradiction {
                what: "there are more value locations than values",
            })?;
            reject_if(
                number >= CHUNKS_MAX as u64 || offset >= CHUNK_BYTES_MAX as u64,
                "a value location is out of range",
            )?;
            let chunk = self.awaited.entry(number).or_default();
            reject_if((offset as usize) < chunk.end.max(HEAD_BYTES), "two values overlap")?;
            chunk.end = value.range_at(offset as u32).end;
            chunk.values.push(PlacedValue { value, offset: offset as u32 });
        }
        Ok(())
    }

    /// Returns the values expected in the next chunk, whose size is `bytes`.
    fn next_values(&mut self, bytes: usize) -> Result<Vec<PlacedValue>, SnapshotError> {
        reject_if(self.unplaced.len() > 0, "a value has no location")?;
        let chunk = self.awaited.remove(&self.next_chunk);
        let chunk = chunk.ok_or(SnapshotError::Contradiction {
            what: "a value chunk is not referenced by any key",
        })?;
        self.next_chunk += 1;
        reject_if(chunk.end + CHECK_BYTES > bytes, "a value extends past the end of its chunk")
            .map(|()| chunk.values)
    }

    /// Copies the values in the next chunk into memory.
    pub(crate) fn add_values(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        self.next_values(chunk.len())?.iter().try_for_each(|PlacedValue { value, offset }| {
            let supplied = chunk.get(value.range_at(*offset)).and_then(|it| value.supply(it));
            reject_if(supplied.is_none(), "a value does not match the checksum stored with its key")
        })
    }

    /// Registers the next chunk, leaving its values on disk. If `content` is given, the values are
    /// verified against their checksums.
    pub(crate) fn add_stored(
        &mut self,
        chunk: &Arc<ValueChunk>,
        content: Option<&[u8]>,
    ) -> Result<(), SnapshotError> {
        for PlacedValue { value, offset } in self.next_values(chunk.bytes as usize)? {
            let differs = |content: &[u8]| {
                content.get(value.range_at(offset)).map(super::value::Checksum::of)
                    != Some(value.checksum())
            };
            reject_if(
                content.is_some_and(differs),
                "a value does not match the checksum stored with its key",
            )?;
            drop(value.store_at(ValueLocation { chunk: Arc::clone(chunk), offset }));
        }
        Ok(())
    }

    pub(crate) fn finish(&self) -> Result<(), SnapshotError> {
        reject_if(self.unplaced.len() > 0 || !self.awaited.is_empty(), "a value is missing")
    }
}
