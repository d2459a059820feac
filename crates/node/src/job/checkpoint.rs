//! The job that writes a snapshot as a checkpoint: it writes the chunks that the slot lacks, commits them with the
//! manifest, and removes obsolete chunks.
//!
//! A chunk of the slot's previous checkpoint is kept only after it was read and verified. Chunks of the other slot are
//! never used: a sector that goes bad must not take both checkpoints with it.

use super::outcome::{FailedWrite, Outcome, StoredCheckpoint};
use crate::request::snapshot::Source;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::content_id;
use base::limits::CHUNK_BYTES_MAX;
use bytes::Bytes;
use core::sync::atomic::{AtomicBool, Ordering};
use journal::checkpoint::{self, Chunk, Contents, Slot};
use journal::disk::{DiskError, DiskOp};
use journal::record::Owner;
use model::chunk::holds_values;

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    owner: Owner,
    slot: Slot,
    contents: Contents,
    /// The chunks of the slot's previous checkpoint, if that is usable.
    older: Option<Vec<Chunk>>,
    /// Those of them that have not been read yet.
    unread: BTreeSet<Chunk>,
    /// Their chunks of values that are kept and not listed yet, the last one first.
    kept: Vec<Chunk>,
    source: Source,
    stage: CheckpointStage,
    /// Set when the disk or the manifest is full: the chunks written so far are then removed.
    full: Option<DiskError>,
    /// Set when the checkpoint is no longer needed. The written chunks stay, because chunks fetched from another node
    /// may be among them; the next checkpoint in this slot removes the rest.
    cancelled: Arc<AtomicBool>,
}

#[derive(Clone, Debug)]
enum CheckpointStage {
    /// The previous checkpoint's chunks of values are offered to the state, from its end on. This many chunks are left.
    Offer(usize),
    Chunks,
    /// The slot should have this chunk already, and its file is being read.
    Verify(Chunk, Bytes),
    /// The slot lacks this chunk.
    Write(Chunk, Bytes),
    List,
    Remove(VecDeque<DiskOp>),
}

impl Checkpoint {
    /// Creates a job that writes `source` to `slot`. `older` lists the chunks of the checkpoint retained there, if
    /// any. `contents` gives the new log position and has no chunks yet.
    pub(crate) fn new(
        owner: Owner,
        slot: Slot,
        older: Option<Vec<Chunk>>,
        contents: Contents,
        source: Source,
    ) -> Self {
        let stage = CheckpointStage::Offer(older.as_ref().map_or(0, Vec::len));
        Self {
            owner,
            slot,
            contents,
            older,
            unread: Default::default(),
            kept: Default::default(),
            source,
            stage,
            full: Default::default(),
            cancelled: Default::default(),
        }
    }

    /// Makes the job end early once `cancelled` is set.
    pub(crate) fn unless(self, cancelled: Arc<AtomicBool>) -> Self {
        Self { cancelled, ..self }
    }

    pub(super) fn next(&mut self) -> Option<DiskOp> {
        if self.cancelled.load(Ordering::Relaxed) && self.full.is_none() {
            return None;
        }
        let group = self.contents.group;
        let slot = self.slot;
        loop {
            self.stage = match &mut self.stage {
                &mut CheckpointStage::Offer(left) => match self.offered(left) {
                    Some(chunk) => return Some(checkpoint::read_chunk(group, slot, &chunk)),
                    None => {
                        self.unread = self.older.iter().flatten().copied().collect();
                        CheckpointStage::Chunks
                    }
                },
                CheckpointStage::Chunks => match self.source.next_chunk() {
                    Some(plain) => self.add_chunk(plain),
                    None => return Some(self.commit()),
                },
                CheckpointStage::Verify(chunk, _) => {
                    return Some(checkpoint::read_chunk(group, slot, chunk));
                }
                CheckpointStage::Write(chunk, plain) => {
                    let op = checkpoint::write_chunk(&self.owner, group, slot, chunk.id, plain);
                    self.stage = CheckpointStage::Chunks;
                    return Some(op);
                }
                CheckpointStage::List => return Some(checkpoint::list(group)),
                CheckpointStage::Remove(ops) => return ops.pop_front(),
            };
        }
    }

    /// The last one of the previous checkpoint's first `left` chunks.
    fn offered(&self, left: usize) -> Option<Chunk> {
        self.older.as_ref()?.get(left.checked_sub(1)?).copied()
    }

    /// Lists a chunk, and returns what to do with it.
    fn add_chunk(&mut self, plain: Bytes) -> CheckpointStage {
        base::invariant!(I78, plain.len() <= CHUNK_BYTES_MAX, "a chunk of {}", plain.len());
        if holds_values(&plain) {
            self.list_kept();
        }
        let bytes = u32::try_from(plain.len()).unwrap_or(u32::MAX);
        let chunk = Chunk { id: content_id(&plain), bytes };
        self.contents.chunks.push(chunk);
        match self.unread.remove(&chunk) {
            true => CheckpointStage::Verify(chunk, plain),
            false => CheckpointStage::Write(chunk, plain),
        }
    }

    fn list_kept(&mut self) {
        self.contents.chunks.extend(self.kept.drain(..).rev());
    }

    fn commit(&mut self) -> DiskOp {
        self.list_kept();
        self.stage = CheckpointStage::List;
        let group = self.contents.group;
        if let Err(why) = self.contents.check() {
            // The remedy is that for a full disk: the node takes only writes that free space, and tries again later.
            let what = format!("write a checkpoint of {group}");
            let why = format!("no start could read it ({why}); delete data");
            self.full = Some(DiskError { what, why, full: true });
            return checkpoint::list(group);
        }
        checkpoint::write_manifest(&self.owner, self.slot, &self.contents)
    }

    /// A chunk of the previous checkpoint was read. If it is damaged, its content is written again.
    pub(super) fn on_read(&mut self, file: &Bytes) {
        let owner = self.owner;
        let group = self.contents.group;
        let open = |chunk: &Chunk| checkpoint::open_chunk(&owner, group, chunk, file).ok();
        self.stage = match core::mem::replace(&mut self.stage, CheckpointStage::Chunks) {
            CheckpointStage::Offer(left) => {
                match self.offered(left).and_then(|chunk| Some((chunk, open(&chunk)?))) {
                    Some((_, plain)) if !holds_values(&plain) => CheckpointStage::Offer(0),
                    intact => {
                        let kept = intact.filter(|(_, plain)| self.source.keep_values(plain));
                        self.kept.extend(kept.map(|(chunk, _)| chunk));
                        CheckpointStage::Offer(left.saturating_sub(1))
                    }
                }
            }
            CheckpointStage::Verify(chunk, _) if open(&chunk).is_some() => CheckpointStage::Chunks,
            CheckpointStage::Verify(chunk, plain) => CheckpointStage::Write(chunk, plain),
            other => other,
        };
    }

    pub(super) fn on_listed(&mut self, files: &[(String, u64)]) {
        let Contents { group, chunks, .. } = &self.contents;
        let needed: &[Chunk] = match (&self.full, &self.older) {
            (Some(_), older) => older.as_deref().unwrap_or_default(),
            (None, _) => chunks,
        };
        let leftovers = checkpoint::leftovers(files, *group, self.slot, needed);
        let mut ops: VecDeque<DiskOp> = checkpoint::remove(&leftovers).collect();
        let manifest = checkpoint::manifest_name(*group, self.slot);
        let useless = self.full.is_some() && self.older.is_none();
        if useless && files.iter().any(|(name, _)| *name == manifest) {
            // Remove the manifest first: without its chunks it would look like a corrupt checkpoint.
            ops.push_front(DiskOp::remove(manifest));
        }
        self.stage = CheckpointStage::Remove(ops);
    }

    /// A full disk leaves the slot's retained checkpoint intact. Everything else in the slot is removed to free space
    /// for the log, including a checkpoint that is not retained (manifest first).
    pub(super) fn on_failed(&mut self, error: DiskError) -> Option<DiskError> {
        match self.stage {
            CheckpointStage::Offer(_) | CheckpointStage::Verify(..) => {
                self.on_read(&Bytes::new());
                return None;
            }
            CheckpointStage::Remove(_) => return Some(error),
            CheckpointStage::Chunks | CheckpointStage::Write(..) | CheckpointStage::List => {}
        }
        if !error.full || self.full.is_some() {
            return Some(error);
        }
        self.stage = CheckpointStage::List;
        self.full = Some(error);
        None
    }

    pub(super) fn finish(self) -> Outcome {
        if let Some(why) = self.full {
            return Outcome::DiskFull { wanted: FailedWrite::Checkpoint(self.contents.group), why };
        }
        match self.stage {
            CheckpointStage::List | CheckpointStage::Remove(_) => {
                Outcome::Checkpoint(StoredCheckpoint { contents: self.contents, slot: self.slot })
            }
            _ => Outcome::Cancelled(self.contents.group),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{Job, JobDone};
    use crate::state::machine::GroupMachine;
    use base::{Ballot, ClusterId, GroupId, Incarnation, Index, NodeId};
    use journal::disk::Disk;
    use journal::memory::MemoryDisk;
    use metadata::keyspace::ServiceKind;

    const GROUP: GroupId = GroupId::DEFAULT;
    const OWNER: Owner =
        Owner { cluster: ClusterId(1), node: NodeId(2), incarnation: Incarnation(3) };

    /// A checkpoint of an empty keyspace, in the place of one with these chunks.
    fn make(disk: &mut MemoryDisk, older: Option<Vec<Chunk>>) -> Outcome {
        let ballot = Ballot::new(1, NodeId(2));
        let contents = Contents {
            group: GROUP,
            index: Index(5),
            ballot,
            log_time: 0,
            chunks: Vec::new(),
            service: 1,
            protocol: 1,
            members: Bytes::new(),
        };
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();
        let mut job = Job::checkpoint(Checkpoint::new(OWNER, Slot::A, older, contents, source));
        while let Some(op) = job.next_op() {
            job.on_done(disk.perform(op));
        }
        let JobDone(outcome) = job.finish();
        outcome.expect("the disk works")
    }

    fn files(disk: &mut MemoryDisk) -> Vec<String> {
        disk.list().expect("a list").into_iter().map(|(name, _)| name).collect()
    }

    /// On a slow disk it may take minutes, in which another node's checkpoint could not be
    /// taken over.
    #[test]
    fn a_cancelled_checkpoint_stops_and_leaves_the_previous_one_intact() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept) = make(&mut disk, None) else { panic!("there is room") };
        let before = files(&mut disk);
        let contents = kept.contents;
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();
        let older = Some(contents.chunks.clone());
        let cancelled = Arc::default();
        let job = Checkpoint::new(OWNER, kept.slot, older, contents, source)
            .unless(Arc::clone(&cancelled));
        let mut job = Job::checkpoint(job);
        let chunk = job.next_op().expect("a chunk");
        job.on_done(disk.perform(chunk));
        cancelled.store(true, Ordering::Relaxed);
        assert_eq!(job.next_op(), None);
        assert!(matches!(job.finish().0, Ok(Outcome::Cancelled(GROUP))));
        assert_eq!(files(&mut disk), before);
    }

    /// Found by a seed of the simulator: a node took over a checkpoint, had no space for
    /// the next one of its own, and cleared away the chunks of the one from before, but
    /// not its manifest. Its next start took that for damage.
    #[test]
    fn a_full_disk_leaves_a_kept_checkpoint_intact_and_removes_an_unkept_one_entirely() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept) = make(&mut disk, None) else { panic!("there is room") };
        let before = files(&mut disk);
        assert!(before.len() > 1, "{before:?}");
        disk.limit(Some(disk.used()));
        let full = |outcome: &Outcome| matches!(outcome, Outcome::DiskFull { .. });
        assert!(full(&make(&mut disk, Some(kept.contents.chunks))));
        assert_eq!(files(&mut disk), before);
        assert!(full(&make(&mut disk, None)));
        assert_eq!(files(&mut disk), Vec::<String>::new());
    }

    /// A checkpoint with too many chunks replaced a good one, and the node never started again.
    #[test]
    fn a_checkpoint_that_could_not_be_read_leaves_the_previous_one_intact() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept) = make(&mut disk, None) else { panic!("there is room") };
        let manifest = checkpoint::manifest_name(GROUP, kept.slot);
        let before = (files(&mut disk), disk.read(&manifest, 4096));
        let older = kept.contents.chunks.clone();
        // The state adds one more.
        let chunks = vec![older[0]; base::limits::CHUNKS_MAX];
        let contents = Contents { chunks, ..kept.contents };
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();
        let mut job =
            Job::checkpoint(Checkpoint::new(OWNER, kept.slot, Some(older), contents, source));
        while let Some(op) = job.next_op() {
            job.on_done(disk.perform(op));
        }
        assert!(matches!(job.finish().0, Ok(Outcome::DiskFull { .. })));
        assert_eq!((files(&mut disk), disk.read(&manifest, 4096)), before);
    }
}
