//! The job that writes a snapshot as a checkpoint: it writes the chunks, commits them with the manifest, and removes
//! obsolete chunks.

use super::outcome::{FailedWrite, Outcome, StoredCheckpoint};
use crate::request::snapshot::Source;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::content_id;
use base::limits::CHUNK_BYTES_MAX;
use core::sync::atomic::{AtomicBool, Ordering};
use journal::checkpoint::{self, Chunk, Contents, Slot};
use journal::disk::{DiskError, DiskOp};
use journal::record::Owner;

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    owner: Owner,
    slot: Slot,
    contents: Contents,
    /// The chunks of the slot's previous checkpoint, if that is usable.
    older: Option<Vec<Chunk>>,
    source: Source,
    stage: CheckpointStage,
    /// Set when the disk is full: the chunks written so far are then removed.
    full: Option<DiskError>,
    /// Set when the checkpoint is no longer needed. The written chunks stay, because chunks fetched from another node
    /// may be among them; the next checkpoint in this slot removes the rest.
    cancelled: Arc<AtomicBool>,
}

#[derive(Clone, Debug)]
enum CheckpointStage {
    Chunks,
    List,
    Remove(VecDeque<DiskOp>),
}

impl Checkpoint {
    /// Creates a job that writes `source` to `slot`. `older` lists the chunks of the checkpoint retained there, if
    /// any. `contents` gives the new log position and has no chunks yet.
    pub(crate) fn new(
        owner: Owner,
        (slot, older): (Slot, Option<Vec<Chunk>>),
        contents: Contents,
        source: Source,
    ) -> Self {
        let (stage, full, cancelled) = (CheckpointStage::Chunks, None, Arc::default());
        Self { owner, slot, contents, older, source, stage, full, cancelled }
    }

    /// Makes the job end early once `cancelled` is set.
    pub(crate) fn unless(self, cancelled: Arc<AtomicBool>) -> Self {
        Self { cancelled, ..self }
    }

    pub(super) fn next(&mut self) -> Option<DiskOp> {
        if self.cancelled.load(Ordering::Relaxed) && self.full.is_none() {
            return None;
        }
        match &mut self.stage {
            CheckpointStage::Chunks => Some(self.next_chunk()),
            CheckpointStage::List => Some(checkpoint::list(self.contents.group)),
            CheckpointStage::Remove(ops) => ops.pop_front(),
        }
    }

    /// Chunks are written anew although the other slot may have the same ones:
    /// a sector that goes bad must not take both checkpoints with it.
    fn next_chunk(&mut self) -> DiskOp {
        let group = self.contents.group;
        let Some(plain) = self.source.next_chunk() else {
            self.stage = CheckpointStage::List;
            return checkpoint::write_manifest(&self.owner, self.slot, &self.contents);
        };
        base::invariant!(I78, plain.len() <= CHUNK_BYTES_MAX, "a chunk of {}", plain.len());
        let id = content_id(&plain);
        let bytes = u32::try_from(plain.len()).unwrap_or(u32::MAX);
        self.contents.chunks.push(Chunk { id, bytes });
        checkpoint::write_chunk(&self.owner, group, self.slot, id, &plain)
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
        let (CheckpointStage::Chunks | CheckpointStage::List) = self.stage else {
            return Some(error);
        };
        if !error.full || self.full.is_some() {
            return Some(error);
        }
        (self.stage, self.full) = (CheckpointStage::List, Some(error));
        None
    }

    pub(super) fn finish(self) -> Outcome {
        if let Some(why) = self.full {
            return Outcome::DiskFull { wanted: FailedWrite::Checkpoint(self.contents.group), why };
        }
        match self.stage {
            CheckpointStage::Chunks => Outcome::Cancelled(self.contents.group),
            _ => Outcome::Checkpoint(StoredCheckpoint { contents: self.contents, slot: self.slot }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{Job, JobDone};
    use crate::state::machine::GroupMachine;
    use base::{Ballot, ClusterId, GroupId, Incarnation, Index, NodeId};
    use bytes::Bytes;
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
        let mut job = Job::checkpoint(Checkpoint::new(OWNER, (Slot::A, older), contents, source));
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
    fn a_checkpoint_that_is_not_needed_any_more_ends_and_leaves_the_one_before() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept) = make(&mut disk, None) else { panic!("there is room") };
        let before = files(&mut disk);
        let (contents, source) =
            (kept.contents, GroupMachine::new(GROUP, ServiceKind::Etcd).freeze());
        let place = (kept.slot, Some(contents.chunks.clone()));
        let cancelled = Arc::default();
        let job = Checkpoint::new(OWNER, place, contents, source).unless(Arc::clone(&cancelled));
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
    fn without_room_what_is_kept_stays_whole_and_what_is_not_goes_whole() {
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
}
