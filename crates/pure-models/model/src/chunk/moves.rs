//! Moves live values out of the chunks that a checkpoint wants to delete.
//!
//! A checkpoint can move hundreds of megabytes, so it reads and rewrites them in small batches. A
//! value that cannot be read stays where it is. The locations of the values are therefore only known
//! after the last batch, when [`ValueMoves::finish`] lays out the rest of the checkpoint.

use super::layout::{
    ChunkPosition, ChunkUse, NewChunks, PlacedValue, VALUES_BYTES_TARGET, ValueLayout,
};
use super::value::{LoadedValue, ValueHandle};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;

/// A batch is closed once it has this many bytes of live values.
const BATCH_BYTES: u64 = 4 * VALUES_BYTES_TARGET as u64;
/// The maximum number of old chunks in a batch. Each batch leaves at most one partially filled chunk.
const BATCH_CHUNKS_MAX: usize = 12;

/// The progress of a checkpoint in moving values.
#[derive(Clone, Debug)]
pub struct ValueMoves {
    /// All large values of the state, in data model order. The other fields refer to them by index.
    values: Vec<ValueHandle>,
    /// The chunks whose values have not been read yet.
    remaining: VecDeque<ChunkUse>,
    /// The values that are being read.
    batch: Vec<usize>,
    /// Keeps the current batch in memory until it has been encoded.
    held: Vec<LoadedValue>,
    moved: BTreeMap<usize, ChunkPosition>,
    chunks: NewChunks,
}

impl ValueMoves {
    /// Prepares to move the values in `chunks`, which must have been selected from `values`.
    #[must_use]
    pub fn new(values: Vec<ValueHandle>, chunks: Vec<ChunkUse>) -> Self {
        Self {
            values,
            remaining: chunks.into(),
            batch: Vec::new(),
            held: Vec::new(),
            moved: BTreeMap::new(),
            chunks: NewChunks::default(),
        }
    }

    /// Starts the next batch and returns its values, or `None` if there are no more. The caller must
    /// try to load them, and then call [`Self::on_batch_read`].
    pub fn next_batch(&mut self) -> Option<Vec<ValueHandle>> {
        let mut bytes = 0;
        for _ in 0..BATCH_CHUNKS_MAX {
            let Some(chunk) = self.remaining.pop_front() else { break };
            self.batch.extend(chunk.values);
            bytes += chunk.live_bytes;
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        // Within a chunk, values must be in data model order.
        self.batch.sort_unstable();
        let values = self.batch.iter().filter_map(|index| self.values.get(*index).cloned());
        (!self.batch.is_empty()).then(|| values.collect())
    }

    /// Assigns the loaded values of the current batch to new chunks. Returns the other values, which
    /// stay in their old chunks.
    pub fn on_batch_read(&mut self) -> Vec<ValueHandle> {
        let mut unreadable = Vec::new();
        for index in self.batch.drain(..) {
            let Some(value) = self.values.get(index).cloned() else { continue };
            if let Some(loaded) = value.loaded() {
                base::sometimes!(ValuesMoved);
                self.held.push(loaded);
                self.moved.insert(index, self.chunks.append(value));
            } else {
                unreadable.push(value);
            }
        }
        unreadable
    }

    /// Encodes the next chunk of the current batch and returns it along with its values. After the
    /// last chunk, releases the batch from memory and returns `None`.
    pub fn next_values(&mut self) -> Option<(Bytes, Vec<PlacedValue>)> {
        let next = self.chunks.encode_next();
        if next.is_none() {
            self.held.clear();
        }
        next
    }

    /// Returns the layout of the checkpoint, in which only the unsaved values remain to be written.
    /// If a batch has not been encoded completely, the layout is only good for measuring its size.
    #[must_use]
    pub fn finish(self) -> ValueLayout {
        ValueLayout::after_moves(self.values, &self.moved, self.chunks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::layout::{LayoutRestore, SMALL_CHUNKS_MAX, chunks_to_move};
    use crate::chunk::value::{Checksum, LoadedBytes, ValueChunk, ValueLocation};
    use alloc::sync::Arc;
    use base::GroupId;
    use base::checksum::content_id;
    use base::prng::Prng;

    fn value(number: u64, bytes: usize) -> ValueHandle {
        let bytes = vec![number as u8; bytes];
        ValueHandle::new(number.to_le_bytes().into(), Checksum::of(&bytes), &bytes)
    }

    /// The results of a checkpoint.
    #[derive(Default)]
    struct Written {
        /// The size of the new chunks.
        bytes: u64,
        /// All chunks, in the order of their numbers.
        chunks: Vec<Arc<ValueChunk>>,
        /// The largest amount of moved values that was in memory at once.
        loaded_bytes_max: u64,
    }

    /// Writes a checkpoint, and checks that a restore would find every value where it was written.
    fn checkpoint(values: &[ValueHandle], is_readable: fn(&ValueHandle) -> bool) -> Written {
        let mut written = Written::default();
        let count = LoadedBytes::default();
        let mut new = Vec::new();
        let mut moves = ValueMoves::new(values.to_vec(), chunks_to_move(values, u64::MAX));
        while let Some(batch) = moves.next_batch() {
            let load = |it: &ValueHandle| it.load(&vec![it.name()[0]; it.bytes() as usize], &count);
            let read: Vec<_> = batch.iter().filter(|it| is_readable(it)).map(load).collect();
            assert_eq!(moves.on_batch_read().len(), batch.len() - read.len());
            drop(read);
            written.loaded_bytes_max = written.loaded_bytes_max.max(count.get());
            new.extend(core::iter::from_fn(|| moves.next_values()));
        }
        assert_eq!(count.get(), 0);
        let mut layout = moves.finish();
        let awaited = |it: &ValueHandle| ValueHandle::awaited(it.name().into(), it.checksum());
        let restored: Vec<_> = values.iter().map(awaited).collect();
        let mut restore = LayoutRestore::new(restored.clone());
        while let Some(places) = layout.next_places() {
            restore.add_places(crate::chunk::open(&places).unwrap().1).unwrap();
        }
        written.chunks.extend_from_slice(layout.kept());
        new.extend(core::iter::from_fn(|| layout.next_values()));
        for (content, placed) in new {
            let id = content_id(&content[..64]);
            let chunk = Arc::new(ValueChunk::new(GroupId::DEFAULT, id, content.len() as u32));
            for PlacedValue { value, offset } in placed {
                assert_eq!(Checksum::of(&content[value.range_at(offset)]), value.checksum());
                drop(value.store_at(ValueLocation { chunk: Arc::clone(&chunk), offset }));
            }
            written.bytes += content.len() as u64;
            written.chunks.push(chunk);
        }
        written.chunks.iter().for_each(|it| restore.add_stored(it, None).unwrap());
        restore.finish().unwrap();
        for (value, restored) in values.iter().zip(restored) {
            let [one, other] = [value, &restored].map(|it| it.place().unwrap());
            assert!(Arc::ptr_eq(&one.chunk, &other.chunk) && one.offset == other.offset);
        }
        written
    }

    #[test]
    fn random_updates_leave_bounded_garbage_and_write_each_value_about_twice() {
        const BYTES: usize = 32 << 10;
        let mut prng = Prng::new(1);
        let mut values: Vec<_> = (0..640).map(|it| value(it, BYTES)).collect();
        let live = (values.len() * BYTES) as u64;
        checkpoint(&values, |_| true);
        assert_eq!(checkpoint(&values, |_| true).bytes, 0, "nothing has changed");
        let mut bytes = 0;
        for _ in 0..40 {
            (0..64).for_each(|it| values[prng.below(640) as usize] = value(it, BYTES));
            let written = checkpoint(&values, |_| true);
            bytes += written.bytes;
            let stored: u64 = written.chunks.iter().map(|it| u64::from(it.bytes)).sum();
            assert!(stored <= live * 3 / 2 + 4096);
        }
        assert!(bytes <= 2 * 40 * 64 * BYTES as u64, "{bytes}");
    }

    #[test]
    fn only_one_batch_of_moved_values_is_in_memory() {
        let values: Vec<_> = (0..240).map(|it| value(it, 128 << 10)).collect();
        checkpoint(&values, |_| true).chunks.iter().for_each(|it| _ = it.request_move());
        let written = checkpoint(&values, |_| true);
        assert!(written.bytes >= 30 << 20);
        assert!(written.loaded_bytes_max < BATCH_BYTES + VALUES_BYTES_TARGET as u64);
    }

    #[test]
    fn the_small_chunks_of_many_checkpoints_are_merged() {
        let mut values = Vec::new();
        for number in 0..100 {
            // Prepend, so that the order of the chunks differs from the order of the values.
            values.insert(0, value(number, 100));
            assert!(checkpoint(&values, |_| true).chunks.len() <= SMALL_CHUNKS_MAX + 1);
        }
    }

    #[test]
    fn a_value_that_cannot_be_read_keeps_its_damaged_chunk_and_the_others_move() {
        let values = [value(1, 100), value(2, 100)];
        let damaged = checkpoint(&values, |_| true).chunks.remove(0);
        damaged.request_move();
        assert_eq!(chunks_to_move(&values, 0).len(), 1, "a flagged chunk needs no budget");
        checkpoint(&values, |it| it.name()[0] != 1);
        let stays = |it: &ValueHandle| Arc::ptr_eq(&it.place().unwrap().chunk, &damaged);
        assert_eq!(values.each_ref().map(stays), [true, false]);
    }
}
