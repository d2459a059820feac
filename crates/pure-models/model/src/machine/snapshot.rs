//! Serializes a state machine into chunks, and restores it from them.
//!
//! ```text
//! head       keyspace u64 | applied u64 | log time u64 | fence u64 | hash u64
//!            | the data model's head | the shortage, if there is one
//! sequences  for each client: user u64 | id u64 | sequence v | user since v | index v
//!            | 0, or 1 and the response
//! others     the data model's chunks, then the state of an online rebuild (`catch_up`), then the
//!            locations and bytes of the large values (`chunk::layout`)
//! ```
//!
//! The hash in the head chunk detects missing or substituted chunks.

use super::Machine;
use super::catch_up::CatchUpRecord;
use super::rebuild::RebuildState;
use super::sequences::{LastWrite, Sequences};
use crate::chunk::layout::{LayoutRestore, ValueLayout};
use crate::chunk::value::{ValueChunk, ValueHandle, ValueNeeds};
use crate::chunk::{
    self, CATCH_UP, ChunkBuilder, HEAD, PLACES, SEQUENCES, SnapshotError, VALUES, reject_if,
};
use crate::contract::DataModel;
use crate::quota::Shortage;
use crate::request::envelope::ClientId;
use crate::summary::Summary;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Codec, read_number};
use base::codec::{Reader, Writer};
use base::{Index, KeyspaceId, mutant};
use bytes::Bytes;
use core::fmt;

/// A snapshot of a state machine at one log index, which produces its chunks in order.
///
/// It shares all unmodified data with the live state machine, and can be encoded and dropped on
/// another thread.
#[derive(Clone)]
pub struct Frozen<M: DataModel> {
    machine: Machine<M>,
    summary: Summary,
    next: NextChunk,
    cursor: M::Cursor,
    /// The first record of the online rebuild's state that has not been encoded yet.
    catch_up: Option<CatchUpRecord>,
}

#[derive(Clone)]
enum NextChunk {
    Head,
    /// The deduplication table, starting at the given client.
    Sequences(ClientId),
    Data,
    Values(ValueLayout),
}

impl<M: DataModel> Frozen<M> {
    /// Takes a cheap snapshot.
    pub fn of(machine: &Machine<M>) -> Self {
        let sequences =
            mutant!(SnapshotWithoutSequences, machine.sequences.clone(), Sequences::new());
        let catch_up = machine.catch_up.clone();
        let frozen = Machine { sequences, catch_up, data: machine.data.freeze(), ..*machine };
        let next = NextChunk::Head;
        let cursor = M::Cursor::default();
        let catch_up = machine.catch_up.first_record();
        Self { machine: frozen, summary: machine.summary(), next, cursor, catch_up }
    }

    /// Returns the statistics of the state.
    pub const fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Returns the frozen data. It is only guaranteed to be complete until the first chunk is
    /// taken.
    pub const fn data(&self) -> &M {
        &self.machine.data
    }

    fn head(&self) -> Bytes {
        let Machine { keyspace, applied, log_time, fence, ref data, .. } = self.machine;
        let applied = mutant!(CheckpointIndexAhead, applied, applied.next());
        let mut chunk = ChunkBuilder::begin(HEAD);
        for number in [keyspace.0, applied.0, log_time, fence, self.machine.hash()] {
            chunk.bytes.put_u64(number);
        }
        data.put_head(&mut chunk.bytes);
        self.machine.put_rare_fields(&mut chunk.bytes);
        chunk.seal()
    }

    /// Returns the large values needed for the next chunk. [`Frozen::next_chunk`] can be called
    /// once none of them are missing, as long as the caller holds on to them.
    pub fn needs(&self) -> ValueNeeds {
        if let NextChunk::Values(layout) = &self.next { layout.needs() } else { ValueNeeds::NONE }
    }

    /// Encodes the next chunk, or returns `None` after the last one. No work is done between calls.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        self.next_chunk_before_values().or_else(|| Some(self.layout()?.next_values()?.0))
    }

    /// Skips the next chunk and returns its size. This does not require any large values to be
    /// loaded.
    pub fn skip_chunk(&mut self) -> Option<usize> {
        self.next_chunk_before_values().map(|it| it.len()).or_else(|| self.layout()?.skip_values())
    }

    fn next_chunk_before_values(&mut self) -> Option<Bytes> {
        self.next_state_chunk().or_else(|| self.layout()?.next_places())
    }

    fn layout(&mut self) -> Option<&mut ValueLayout> {
        if matches!(self.next, NextChunk::Data) {
            self.next = NextChunk::Values(ValueLayout::whole(self.take_values()));
        }
        if let NextChunk::Values(layout) = &mut self.next { Some(layout) } else { None }
    }

    /// Takes the large values, after the last call to [`Frozen::next_state_chunk`]. Checkpoints use
    /// this to build their own [`ValueLayout`].
    pub fn take_values(&mut self) -> Vec<ValueHandle> {
        M::take_values(&mut self.cursor)
    }

    /// Encodes the next chunk of the in-memory state, which excludes large values. Returns `None`
    /// after the last such chunk.
    pub fn next_state_chunk(&mut self) -> Option<Bytes> {
        match &mut self.next {
            NextChunk::Head => {
                self.next = NextChunk::Sequences(ClientId::default());
                Some(self.head())
            }
            NextChunk::Sequences(from) => {
                let clients = self.machine.sequences.iter_from(*from);
                let (chunk, next) = chunk::fill(SEQUENCES, clients, |out, last, _| {
                    last.put(out);
                    hash64(&last.client.id.to_le_bytes())
                });
                self.next = next.map_or(NextChunk::Data, |last| NextChunk::Sequences(last.client));
                chunk.or_else(|| self.next_state_chunk())
            }
            NextChunk::Data => self.machine.data.next_chunk(&mut self.cursor).or_else(|| {
                let (chunk, next) = self.machine.catch_up.chunk(self.catch_up.as_ref()?);
                self.catch_up = next;
                chunk
            }),
            NextChunk::Values(_) => None,
        }
    }
}

/// Omits the state, which is too large to print.
impl<M: DataModel> fmt::Debug for Frozen<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").field("summary", &self.summary).finish_non_exhaustive()
    }
}

/// An in-progress restore. It rejects damaged, missing, duplicate and out-of-order chunks, and
/// keeps failing after the first error. Restoring is expensive and should not be done on a
/// latency-sensitive thread.
#[derive(Debug)]
pub struct Restore<M: DataModel> {
    keyspace: KeyspaceId,
    /// `Ok(None)` until the head has been read.
    partial: Result<Option<Box<PartialMachine<M>>>, SnapshotError>,
}

#[derive(Debug)]
struct PartialMachine<M: DataModel> {
    /// The state machine, without its data.
    machine: Machine<M>,
    data: M::Partial,
    /// `None` until all of the data model's chunks have been read.
    values: Option<LayoutRestore>,
    hash: u64,
    /// The kind of the last chunk.
    kind: u8,
}

impl<M: DataModel> Restore<M> {
    /// Starts restoring `keyspace`.
    #[must_use]
    pub const fn new(keyspace: KeyspaceId) -> Self {
        Self { keyspace, partial: Ok(None) }
    }

    /// Adds the next chunk, in the order produced by [`Frozen`]. Any large values in it are copied
    /// into memory.
    pub fn add(&mut self, chunk: &Bytes) -> Result<(), SnapshotError> {
        self.try_add(chunk).inspect_err(|why| self.partial = Err(*why))
    }

    /// Adds the next value chunk, leaving its values on disk. If `content` is given, the values are
    /// verified.
    pub fn add_stored(
        &mut self,
        chunk: &Arc<ValueChunk>,
        content: Option<&[u8]>,
    ) -> Result<(), SnapshotError> {
        let partial = self.partial.as_mut().map_err(|why| *why)?.as_mut();
        let added = partial.ok_or(SnapshotError::OutOfOrder { kind: VALUES }).and_then(|partial| {
            partial.kind = VALUES;
            partial.values().add_stored(chunk, content)
        });
        added.inspect_err(|why| self.partial = Err(*why))
    }

    fn try_add(&mut self, chunk: &Bytes) -> Result<(), SnapshotError> {
        let partial = self.partial.as_mut().map_err(|why| *why)?;
        match (partial, chunk::open(chunk)?) {
            (partial @ None, (HEAD, head)) => {
                *partial = Some(Box::new(PartialMachine::new(self.keyspace, head)?));
                Ok(())
            }
            (Some(partial), (kind, items)) if kind != HEAD && kind >= partial.kind => {
                partial.add(kind, items, chunk)
            }
            (_, (kind, _)) => Err(SnapshotError::OutOfOrder { kind }),
        }
    }

    /// Verifies that the snapshot is complete and returns the machine.
    pub fn finish(self) -> Result<Machine<M>, SnapshotError> {
        let mut partial = self.partial?.ok_or(SnapshotError::Incomplete)?;
        partial.values().finish()?;
        let PartialMachine { machine, data, hash, .. } = *partial;
        let machine = Machine { data: M::finish(data)?, ..machine };
        if machine.hash() == hash { Ok(machine) } else { Err(SnapshotError::Incomplete) }
    }
}

impl<M: DataModel> PartialMachine<M> {
    fn new(keyspace: KeyspaceId, mut head: Reader) -> Result<Self, SnapshotError> {
        let got = head.u64()?;
        if got != keyspace.0 {
            return Err(SnapshotError::Keyspace { got });
        }
        let applied = Index(read_number(&mut head, "applied index")?);
        let log_time = head.u64()?;
        let fence = head.u64()?;
        let hash = head.u64()?;
        let data = M::take_head(&mut head, log_time)?;
        let mut rebuild = RebuildState::default();
        if head.clone().u8() == Ok(super::REBUILT) {
            head.u8()?;
            rebuild = RebuildState::take(&mut head)?;
        }
        let shortage = (head.left() > 0).then(|| Shortage::take(&mut head)).transpose()?;
        head.finish()?;
        let machine =
            Machine { applied, log_time, fence, shortage, rebuild, ..Machine::new(keyspace) };
        Ok(Self { machine, data, values: None, hash, kind: HEAD })
    }

    fn values(&mut self) -> &mut LayoutRestore {
        self.values
            .get_or_insert_with(|| LayoutRestore::new(M::take_restored_values(&mut self.data)))
    }

    fn add(&mut self, kind: u8, items: Reader, chunk: &[u8]) -> Result<(), SnapshotError> {
        self.kind = kind;
        reject_if(items.left() == 0, "a chunk is empty")?;
        match kind {
            SEQUENCES => self.add_sequences(items),
            CATCH_UP => self.machine.catch_up.add_chunk(items),
            PLACES => self.values().add_places(items),
            VALUES => self.values().add_values(chunk),
            _ => M::add_chunk(&mut self.data, kind, items),
        }
    }

    fn add_sequences(&mut self, mut items: Reader) -> Result<(), SnapshotError> {
        while items.left() > 0 {
            let last = LastWrite::take(&mut items)?;
            reject_if(
                last.index > self.machine.applied,
                "a client's last write is beyond the applied index",
            )?;
            reject_if(
                !self.machine.sequences.restore(last),
                "the deduplication table is out of order or exceeds its limits",
            )?;
        }
        Ok(())
    }
}
