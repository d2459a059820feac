//! The part of a checkpoint that stores large values: it reads those that it moves, writes the copies of the new chunks, and
//! afterwards finds the files that nobody needs.
//!
//! Writing all values again would make each checkpoint as costly as the whole data. So a checkpoint keeps the existing
//! chunks, and writes only new values and those of the chunks that it gives up. A new value may leave memory only when
//! the manifest is durable. A file may go only when neither checkpoint nor an unfinished fetch lists it, and no reader
//! holds it.

use super::chunks::{Copies, ValueChunks, listed};
use super::read::ValueReads;
use super::thin::Thinning;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::GroupId;
use bytes::Bytes;
use journal::checkpoint::{Chunk, ChunkFile, ValueFiles, group_of_values};
use journal::disk::DiskOp;
use model::chunk::layout::{
    ChunkUse, PlacedValue, ValueLayout, chunks_to_move, request_defragmentation, sparse_chunks,
};
use model::value::{LoadedBytes, LoadedValue, ValueChunk, ValueHandle, ValueLocation};

/// What a checkpoint must know of its replica's large values.
#[derive(Clone, Debug)]
pub(crate) struct ValueContext {
    pub(crate) group: GroupId,
    pub(crate) files: ValueFiles,
    pub(crate) in_use: ValueChunks,
    /// The chunks that the checkpoint in the other slot lists, or one that was partly fetched.
    pub(crate) of_others: Vec<Chunk>,
    pub(crate) is_disk_short: bool,
    /// The room that the disk has for second copies.
    pub(crate) spare_bytes: u64,
    /// The most bytes of old values that the disk has room to move.
    pub(crate) move_bytes_max: u64,
    /// Whether this and the next checkpoints must give up all chunks that hold garbage now.
    pub(crate) defragments: bool,
    pub(crate) copies: Copies,
    /// Whether chunks lack their second copy because they were fetched or the group has shrunk, and the disk has not been short since.
    pub(crate) had_one_copy: bool,
}

/// What a checkpoint has done with large values.
#[derive(Clone, Default, Debug)]
pub(crate) struct StoredValues {
    /// The new chunks.
    pub(crate) chunks: ValueChunks,
    /// The bytes of the new values, for the cache.
    pub(crate) saved: Vec<LoadedValue>,
    /// The values that were to be moved, and could not be read.
    pub(crate) unreadable: Vec<ValueHandle>,
    /// The chunks that lack a copy, or have one too many or one under a former key.
    pub(crate) incomplete: Vec<Arc<ValueChunk>>,
    /// The chunks that no checkpoint lists, and that a backup or a watch still holds.
    pub(crate) held: ValueChunks,
    /// Whether one of the two checkpoints still lists a chunk that must move, or a move was postponed.
    pub(crate) has_more_to_move: bool,
}

/// The large values of a checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct ValueWriter {
    context: ValueContext,
    stage: WriterStage,
    /// The files of the newest chunk that are not written yet, and its content. I222: none when the manifest is written.
    unwritten: Vec<(ChunkFile, Bytes)>,
    written: Vec<(Chunk, Vec<PlacedValue>)>,
    /// The chunks that are largely garbage, once the values are known.
    sparse: Option<Vec<Arc<ValueChunk>>>,
    pub(crate) result: StoredValues,
}

#[derive(Clone, Debug)]
enum WriterStage {
    NotBegun,
    Reading { values: Vec<ValueHandle>, moved: Vec<ChunkUse>, reads: Box<ValueReads> },
    Writing(ValueLayout),
}

impl ValueWriter {
    pub(crate) fn new(context: ValueContext) -> Self {
        Self {
            context,
            stage: WriterStage::NotBegun,
            unwritten: Vec::new(),
            written: Vec::new(),
            sparse: None,
            result: StoredValues::default(),
        }
    }

    /// Takes all large values of the state, and chooses those to move. `of_own_slot` is what the checkpoint in this slot lists.
    pub(crate) fn begin(&mut self, values: Vec<ValueHandle>, of_own_slot: &[Chunk]) {
        self.sparse = Some(sparse_chunks(&values));
        if self.context.defragments {
            request_defragmentation(&values);
        }
        let mut moved = chunks_to_move(&values, self.context.move_bytes_max);
        // Moving needs space, and dropping a chunk without live values needs none. So a full disk drops those first.
        if self.context.is_disk_short && self.lists_dead_chunks(&values, of_own_slot) {
            self.result.has_more_to_move = !moved.is_empty();
            moved.clear();
        }
        let wanted = moved.iter().flat_map(|it| &it.values).cloned();
        let reads = ValueReads::new(self.context.files.clone(), LoadedBytes::default(), wanted);
        self.stage = WriterStage::Reading { values, moved, reads: Box::new(reads) };
    }

    /// Whether one of the two checkpoints lists a chunk that holds none of these values.
    fn lists_dead_chunks(&self, values: &[ValueHandle], of_own_slot: &[Chunk]) -> bool {
        let live: BTreeSet<Chunk> =
            values.iter().filter_map(ValueHandle::place).map(|it| listed(&it.chunk)).collect();
        of_own_slot.iter().chain(&self.context.of_others).any(|chunk| !live.contains(chunk))
    }

    /// The next read of values that are moved. After the last one, all values have their places.
    pub(crate) fn next_read(&mut self) -> Option<DiskOp> {
        if let WriterStage::Reading { reads, .. } = &mut self.stage
            && let Some(op) = reads.next()
        {
            return Some(op);
        }
        if let WriterStage::Reading { values, moved, reads } =
            core::mem::replace(&mut self.stage, WriterStage::NotBegun)
        {
            let _held = reads.finish();
            let wanted =
                moved.iter().flat_map(|it| &it.values).inspect(|_| base::sometimes!(ValuesMoved));
            self.result.unreadable = wanted.filter(|it| it.loaded().is_none()).cloned().collect();
            let layout = ValueLayout::incremental(values, &moved);
            // The other checkpoint still lists the moved ones, and a start may choose it.
            let mut chunks = layout.kept().iter().chain(moved.iter().map(|it| &it.chunk));
            self.result.has_more_to_move |= chunks.any(|it| it.must_move());
            self.stage = WriterStage::Writing(layout);
        }
        None
    }

    pub(crate) fn on_read(&mut self, bytes: Bytes) {
        if let WriterStage::Reading { reads, .. } = &mut self.stage {
            reads.on_read(bytes);
        }
    }

    /// Whether all values have their places.
    pub(crate) const fn is_writing(&self) -> bool {
        matches!(self.stage, WriterStage::Writing(_))
    }

    /// The next chunk of places, which belongs in the slot.
    pub(crate) fn next_places(&mut self) -> Option<Bytes> {
        if let WriterStage::Writing(layout) = &mut self.stage { layout.next_places() } else { None }
    }

    /// The next write of a new chunk; `None` after the last.
    pub(crate) fn next_write(&mut self) -> Option<DiskOp> {
        if self.unwritten.is_empty()
            && let WriterStage::Writing(layout) = &mut self.stage
        {
            let (plain, values) = layout.next_values()?;
            let chunk = Chunk::of(&plain);
            let files = self.context.files.current(self.context.group, chunk);
            let files = files.take(self.context.copies.count());
            self.unwritten.extend(files.map(|file| (file, plain.clone())));
            self.written.push((chunk, values));
        }
        self.unwritten.pop().map(|(file, plain)| file.write(&plain))
    }

    /// The chunks for the manifest.
    pub(crate) fn listed(&self) -> Vec<Chunk> {
        base::invariant!(I222, self.is_writing() && self.unwritten.is_empty());
        let kept = if let WriterStage::Writing(layout) = &self.stage { layout.kept() } else { &[] };
        kept.iter()
            .map(|it| listed(it))
            .chain(self.written.iter().map(|(chunk, _)| *chunk))
            .collect()
    }

    /// The manifest is durable, so the values can leave the memory.
    pub(crate) fn on_committed(&mut self) {
        base::invariant!(I222, self.unwritten.is_empty());
        self.stage = WriterStage::NotBegun;
        for (chunk, values) in self.written.drain(..) {
            let chunk = self.result.chunks.add(self.context.group, chunk);
            for PlacedValue { value, offset, .. } in values {
                self.result
                    .saved
                    .extend(value.store_at(ValueLocation { chunk: Arc::clone(&chunk), offset }));
            }
        }
    }

    /// Begins to free a full disk. `values` are those of the state, if the checkpoint has not come to them.
    pub(crate) fn thin(
        &mut self,
        listing: &[(String, u64)],
        of_own_slot: &[Chunk],
        values: &[ValueHandle],
    ) -> Thinning {
        // The first failure only makes the next attempt smaller.
        let is_needed = self.context.is_disk_short && self.context.in_use.in_use().next().is_some();
        let sparse = is_needed.then(|| self.sparse.take().unwrap_or_else(|| sparse_chunks(values)));
        let mut unused: BTreeSet<Chunk> =
            of_own_slot.iter().chain(&self.context.of_others).copied().collect();
        self.context.in_use.in_use().for_each(|it| _ = unused.remove(&listed(&it)));
        Thinning::new(
            &self.context.files,
            self.context.group,
            unused.into_iter().collect(),
            sparse.unwrap_or_default(),
            listing,
        )
    }

    /// The files in a listing that nobody needs. `of_own_slot` is what the checkpoint in this slot lists.
    pub(crate) fn leftovers(
        &mut self,
        listing: &[(String, u64)],
        of_own_slot: &[Chunk],
    ) -> Vec<String> {
        let ValueContext { group, files, in_use, of_others, copies, had_one_copy, .. } =
            &self.context;
        let of_others = base::mutant!(OlderValuesRemoved, &of_others[..], &[]);
        let mut chunks: BTreeSet<Chunk> = of_own_slot.iter().chain(of_others).copied().collect();

        let sparse: BTreeSet<_> = self.sparse.iter().flatten().map(|it| it.id).collect();
        for chunk in in_use.in_use().chain(self.result.chunks.in_use()) {
            let id = listed(&chunk);

            if chunks.insert(id) {
                self.result.held.push(&chunk);
            }
            let exists = |file: ChunkFile| {
                listing.binary_search_by(|(name, _)| name.as_str().cmp(file.name())).is_ok()
            };
            let is_rotating = files.former(*group, id).any(exists);
            let mut current = files.current(*group, id);
            let lacks_copy = !current.by_ref().take(copies.count()).all(|it| it.is_in(listing));
            let has_spare = current.any(|it| it.is_in(listing));
            // The scrub would read the chunk after each checkpoint, and write nothing.
            let must_wait =
                u64::from(id.bytes) > self.context.spare_bytes && files.has(listing, *group, id);
            if lacks_copy && !is_rotating && !had_one_copy && sparse.contains(&chunk.id) {
                // A full disk may have removed its second copy, which would fill that disk again.
                self.result.has_more_to_move |= chunk.request_move();
            } else if (lacks_copy && !must_wait || has_spare || is_rotating) && !chunk.must_move() {
                self.result.incomplete.push(chunk);
            }
        }
        let needed = chunks.into_iter().flat_map(|chunk| files.all(*group, chunk));
        let needed: BTreeSet<String> = needed.map(|it| it.name().into()).collect();
        let names = listing.iter().map(|(name, _)| name);
        names
            .filter(|name| !needed.contains(*name) && group_of_values(name) == Some(*group))
            .cloned()
            .collect()
    }
}
