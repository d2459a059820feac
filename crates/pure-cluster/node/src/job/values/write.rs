//! The part of a checkpoint job that stores large values.
//!
//! Rewriting all values would make every checkpoint as expensive as a full copy of the data. A
//! checkpoint therefore keeps the existing value chunks. It only writes new values, and moves the
//! live values out of chunks that it wants to delete. Two rules prevent data loss:
//!
//! - A new value may only be evicted from memory once the manifest is durable (I222).
//! - A file may only be deleted if no checkpoint or unfinished fetch lists it, and no reader holds
//!   it.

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
    PlacedValue, ValueLayout, chunks_to_move, request_defragmentation, sparse_chunks,
};
use model::chunk::moves::ValueMoves;
use model::value::{LoadedBytes, LoadedValue, ValueChunk, ValueHandle, ValueLocation};

/// The information that a checkpoint job needs about its replica's large values.
#[derive(Clone, Debug)]
pub(crate) struct ValueContext {
    pub(crate) group: GroupId,
    pub(crate) files: ValueFiles,
    pub(crate) in_use: ValueChunks,
    /// The chunks listed by the checkpoint in the other slot, or by a partially fetched checkpoint.
    pub(crate) of_others: Vec<Chunk>,
    pub(crate) is_disk_short: bool,
    /// The disk space available for second copies, in bytes.
    pub(crate) spare_bytes: u64,
    /// The maximum amount of existing values to move, in bytes, given the free disk space.
    pub(crate) move_bytes_max: u64,
    /// True if this checkpoint and its successors must rewrite every chunk that currently contains
    /// garbage.
    pub(crate) defragments: bool,
    pub(crate) copies: Copies,
    /// True if second copies are missing because the chunks were fetched or the group shrank, and
    /// the disk has not been low on space since then.
    pub(crate) had_one_copy: bool,
}

/// The changes that a checkpoint made to the large values.
#[derive(Clone, Default, Debug)]
pub(crate) struct StoredValues {
    /// The new chunks.
    pub(crate) chunks: ValueChunks,
    /// The newly stored values, to be added to the cache.
    pub(crate) saved: Vec<LoadedValue>,
    /// The values that should have been moved but could not be read.
    pub(crate) unreadable: Vec<ValueHandle>,
    /// The chunks that have too few copies, too many copies, or a copy encrypted with an old key.
    pub(crate) incomplete: Vec<Arc<ValueChunk>>,
    /// The chunks that no checkpoint lists, but that a backup or a watch still holds.
    pub(crate) held: ValueChunks,
    /// True if either checkpoint still lists a chunk that must be rewritten, or if a move was
    /// postponed.
    pub(crate) has_more_to_move: bool,
}

/// Writes the large values for a checkpoint.
#[derive(Clone, Debug)]
pub(crate) struct ValueWriter {
    context: ValueContext,
    stage: WriterStage,
    /// The copies of the current chunk that remain to be written, with their contents. This must be
    /// empty when the manifest is written (I222).
    unwritten: Vec<(ChunkFile, Bytes)>,
    written: Vec<(Chunk, Vec<PlacedValue>)>,
    /// The chunks that are mostly garbage, or `None` until the values are known.
    sparse: Option<Vec<Arc<ValueChunk>>>,
    pub(crate) result: StoredValues,
}

#[derive(Clone, Debug)]
enum WriterStage {
    NotBegun,
    /// Moving existing values. Each batch is read first, and then written.
    Moving {
        moves: Box<ValueMoves>,
        reads: Option<Box<ValueReads>>,
    },
    /// Writing the locations of all values, and then the new values.
    Writing(ValueLayout),
}

/// The next step in storing the values.
pub(crate) enum ValueStep {
    /// Reads values that are being moved. The result goes to [`ValueWriter::on_read`].
    Read(DiskOp),
    /// Writes a copy of a new value chunk.
    Write(DiskOp),
    /// A chunk of value locations, which is stored in the slot like a state chunk.
    Places(Bytes),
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

    /// Receives all large values in the state, and selects those to move. `of_own_slot` lists the
    /// chunks of the previous checkpoint in this slot.
    pub(crate) fn begin(&mut self, values: Vec<ValueHandle>, of_own_slot: &[Chunk]) {
        self.sparse = Some(sparse_chunks(&values));
        if self.context.defragments {
            request_defragmentation(&values);
        }
        let mut moved = chunks_to_move(&values, self.context.move_bytes_max);
        // Moving values needs space, but deleting a chunk without live values does not. On a full
        // disk, delete those chunks first.
        if self.context.is_disk_short && self.lists_dead_chunks(&values, of_own_slot) {
            self.result.has_more_to_move = !moved.is_empty();
            moved.clear();
        }
        // The other checkpoint still lists the moved chunks, and a restart may use that checkpoint.
        self.result.has_more_to_move |= moved.iter().any(|it| it.chunk.must_move());
        let moves = Box::new(ValueMoves::new(values, moved));
        self.stage = WriterStage::Moving { moves, reads: None };
    }

    /// Returns true if either checkpoint lists a chunk that contains none of these values.
    fn lists_dead_chunks(&self, values: &[ValueHandle], of_own_slot: &[Chunk]) -> bool {
        let live: BTreeSet<Chunk> =
            values.iter().filter_map(ValueHandle::place).map(|it| listed(&it.chunk)).collect();
        of_own_slot.iter().chain(&self.context.of_others).any(|chunk| !live.contains(chunk))
    }

    /// Returns the next step, or `None` once all values have been written.
    pub(crate) fn next_step(&mut self) -> Option<ValueStep> {
        loop {
            if let Some((file, plain)) = self.unwritten.pop() {
                return Some(ValueStep::Write(file.write(&plain)));
            }
            match &mut self.stage {
                WriterStage::NotBegun => return None,
                WriterStage::Moving { moves, reads } => {
                    if let Some(op) = reads.as_mut().and_then(|it| it.next()) {
                        return Some(ValueStep::Read(op));
                    }
                    if let Some(finished) = reads.take() {
                        self.result.unreadable.extend(moves.on_batch_read());
                        // Until now, only the finished reads have kept the values in memory.
                        drop(finished);
                    }
                    if let Some((plain, values)) = moves.next_values() {
                        self.add_chunk(&plain, values);
                    } else if let Some(batch) = moves.next_batch() {
                        let files = self.context.files.clone();
                        let new = ValueReads::new(files, LoadedBytes::default(), batch.into_iter());
                        *reads = Some(Box::new(new));
                    } else {
                        self.end_moves();
                    }
                }
                WriterStage::Writing(layout) => {
                    if let Some(plain) = layout.next_places() {
                        return Some(ValueStep::Places(plain));
                    }
                    let (plain, values) = layout.next_values()?;
                    self.add_chunk(&plain, values);
                }
            }
        }
    }

    /// Queues the copies of a new value chunk for writing.
    fn add_chunk(&mut self, plain: &Bytes, values: Vec<PlacedValue>) {
        let chunk = Chunk::of(plain);
        let files = self.context.files.current(self.context.group, chunk);
        let files = files.take(self.context.copies.count());
        self.unwritten.extend(files.map(|file| (file, plain.clone())));
        self.written.push((chunk, values));
    }

    /// Stops moving values, and assigns a location to every value.
    fn end_moves(&mut self) {
        self.stage = match core::mem::replace(&mut self.stage, WriterStage::NotBegun) {
            WriterStage::Moving { moves, .. } => {
                let layout = moves.finish();
                self.result.has_more_to_move |= layout.kept().iter().any(|it| it.must_move());
                WriterStage::Writing(layout)
            }
            other => other,
        };
    }

    pub(crate) fn on_read(&mut self, bytes: Bytes) {
        if let WriterStage::Moving { reads: Some(reads), .. } = &mut self.stage {
            reads.on_read(bytes);
        }
    }

    /// Returns true once [`Self::begin`] has been called.
    pub(crate) const fn has_begun(&self) -> bool {
        !matches!(self.stage, WriterStage::NotBegun)
    }

    /// Gives up on a checkpoint that has failed. Returns the size of the value locations that it has
    /// not written, in bytes.
    pub(crate) fn abandon(&mut self) -> u64 {
        self.end_moves();
        let WriterStage::Writing(layout) = &mut self.stage else { return 0 };
        core::iter::from_fn(|| layout.next_places()).map(|plain| plain.len() as u64).sum()
    }

    /// Returns the value chunks to list in the manifest.
    pub(crate) fn listed(&self) -> Vec<Chunk> {
        base::invariant!(I222, matches!(self.stage, WriterStage::Writing(_)));
        base::invariant!(I222, self.unwritten.is_empty());
        let kept = if let WriterStage::Writing(layout) = &self.stage { layout.kept() } else { &[] };
        kept.iter()
            .map(|it| listed(it))
            .chain(self.written.iter().map(|(chunk, _)| *chunk))
            .collect()
    }

    /// Records the new locations once the manifest is durable, which allows the values to be
    /// evicted from memory.
    pub(crate) fn on_committed(&mut self) {
        base::invariant!(I222, self.unwritten.is_empty());
        self.stage = WriterStage::NotBegun;
        for (chunk, values) in self.written.drain(..) {
            let chunk = self.result.chunks.add(self.context.group, chunk);
            for PlacedValue { value, offset } in values {
                self.result
                    .saved
                    .extend(value.store_at(ValueLocation { chunk: Arc::clone(&chunk), offset }));
            }
        }
    }

    /// Starts freeing space on a full disk. `values` are the state's large values, if the
    /// checkpoint failed before it reached them.
    pub(crate) fn thin(
        &mut self,
        listing: &[(String, u64)],
        of_own_slot: &[Chunk],
        values: &[ValueHandle],
    ) -> Thinning {
        // Keep all copies after the first failure. The next attempt writes less, and may succeed.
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

    /// Returns the value files in `listing` that are no longer needed. `of_own_slot` lists the
    /// chunks of the checkpoint in this slot.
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
            let is_missing_copy =
                !current.by_ref().take(copies.count()).all(|it| it.is_in(listing));
            let has_spare = current.any(|it| it.is_in(listing));
            // If there is no space for the copy, the scrubber would read the chunk after every
            // checkpoint without writing anything.
            let must_wait =
                u64::from(id.bytes) > self.context.spare_bytes && files.has(listing, *group, id);
            if is_missing_copy && !is_rotating && !had_one_copy && sparse.contains(&chunk.id) {
                // The second copy may have been deleted to free space, and restoring it would fill
                // the disk again. Move the values instead.
                self.result.has_more_to_move |= chunk.request_move();
            } else if (is_missing_copy && !must_wait || has_spare || is_rotating)
                && !chunk.must_move()
            {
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
