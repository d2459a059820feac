//! The job that writes a snapshot to disk as a checkpoint.
//!
//! The job writes the chunks that are not already in the slot, commits the checkpoint by replacing
//! the manifest, and then deletes the obsolete chunks. The slot's previous checkpoint remains valid
//! until the manifest is replaced, so a crash at any point is safe.
//!
//! A chunk from the slot's previous checkpoint is only reused after it has been read back and
//! verified. Chunks in the other slot are never shared, so that one bad sector cannot destroy both
//! checkpoints. Large values are stored separately and are not verified here (see `values::write`).

use super::outcome::{FailedWrite, Outcome, StoredCheckpoint};
use super::values::{Thinning, ValueContext, ValueStep, ValueWriter};
use crate::request::snapshot::Source;
use crate::state::describe_group;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use base::limits::CHUNK_BYTES_MAX;
use bytes::Bytes;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use journal::checkpoint::{self, Chunk, Contents, SlotFiles};
use journal::disk::{DiskError, DiskOp};

/// The maximum encoded size of a large value's location in a checkpoint, in bytes.
const PLACE_BYTES_MAX: u64 = 7;

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    files: SlotFiles,
    contents: Contents,
    /// The slot's previous checkpoint, if it is usable.
    older: Option<StoredCheckpoint>,
    /// The reusable chunks of the previous checkpoint that have not been verified yet.
    unread: BTreeSet<Chunk>,
    values: ValueWriter,
    source: Source,
    stage: CheckpointStage,
    /// Set if the disk is full or the manifest is too large. The chunks written so far are then
    /// deleted.
    full: Option<DiskError>,
    /// The size of the chunks that had not been processed when the job failed, in bytes.
    remaining_bytes: u64,
    control: Arc<CheckpointControl>,
}

/// The state that a checkpoint job shares with its replica.
#[derive(Default, Debug)]
pub(crate) struct CheckpointControl {
    /// Set when the checkpoint is no longer needed. The chunks written so far are kept, because the
    /// slot may also contain chunks fetched from a peer. The next checkpoint in this slot deletes
    /// the unused ones.
    pub(crate) is_cancelled: AtomicBool,
    /// The number of bytes that the job has read and written so far.
    pub(crate) done_bytes: AtomicU64,
}

#[derive(Clone, Debug)]
enum CheckpointStage {
    Chunks,
    /// Reading large values that must be moved. This alternates with the next stage.
    ReadingValues,
    /// Writing the new value chunks.
    WritingValues,
    /// Verifying a chunk that should already be in the slot.
    Verify(Chunk, Bytes),
    /// Writing a chunk that is not in the slot.
    Write(Chunk, Bytes),
    List,
    Remove(VecDeque<DiskOp>),
    /// Freeing space because the disk is full. The queued deletions are performed afterwards.
    Thin(Thinning, VecDeque<DiskOp>),
}

/// Returns the chunks of the previous checkpoint, unless they are encrypted with a different key.
fn reusable<'a>(older: Option<&'a StoredCheckpoint>, files: &SlotFiles) -> &'a [Chunk] {
    older.filter(|it| it.key == files.key).map_or(&[], |it| &it.contents.chunks)
}

impl Checkpoint {
    /// Creates a job that writes `source` to `files`. `older` is the checkpoint currently stored in
    /// that slot, if any. `contents` holds the new log position and must not list any chunks yet.
    pub(crate) fn new(
        files: SlotFiles,
        older: Option<StoredCheckpoint>,
        contents: Contents,
        source: Source,
        values: ValueContext,
    ) -> Self {
        base::invariant!(I79, older.as_ref().is_none_or(|it| it.slot == files.slot));
        Self {
            unread: reusable(older.as_ref(), &files).iter().copied().collect(),
            files,
            contents,
            older,
            values: ValueWriter::new(values),
            source,
            stage: CheckpointStage::Chunks,
            full: Default::default(),
            remaining_bytes: 0,
            control: Default::default(),
        }
    }

    pub(crate) fn controlled_by(self, control: Arc<CheckpointControl>) -> Self {
        Self { control, ..self }
    }

    pub(super) fn next(&mut self) -> Option<DiskOp> {
        if self.control.is_cancelled.load(Ordering::Relaxed) && self.full.is_none() {
            return None;
        }
        let op = self.next_op()?;
        let bytes = match &op {
            DiskOp::Read { length, .. } => *length,
            DiskOp::Replace { content, .. } => content.len(),
            _ => 0,
        };
        self.control.done_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Some(op)
    }

    fn next_op(&mut self) -> Option<DiskOp> {
        let group = self.contents.group;
        loop {
            self.stage = match &mut self.stage {
                CheckpointStage::Chunks => match self.source.next_state_chunk() {
                    Some(plain) => self.add_chunk(plain),
                    None => {
                        let older = self.older.as_ref().map_or(&[][..], |it| &it.contents.values);
                        self.values.begin(self.source.take_values(), older);
                        CheckpointStage::WritingValues
                    }
                },
                CheckpointStage::ReadingValues | CheckpointStage::WritingValues => {
                    match self.values.next_step() {
                        Some(ValueStep::Read(op)) => {
                            self.stage = CheckpointStage::ReadingValues;
                            return Some(op);
                        }
                        Some(ValueStep::Write(op)) => {
                            self.stage = CheckpointStage::WritingValues;
                            return Some(op);
                        }
                        Some(ValueStep::Places(plain)) => self.add_chunk(plain),
                        None => return Some(self.commit()),
                    }
                }
                CheckpointStage::Verify(chunk, _) => {
                    return Some(self.files.read_chunk(chunk));
                }
                CheckpointStage::Write(chunk, plain) => {
                    let op = self.files.write_chunk(chunk.id, plain);
                    self.stage = self.stage_after_chunk();
                    return Some(op);
                }
                CheckpointStage::List => return Some(checkpoint::list(group)),
                CheckpointStage::Remove(ops) => return ops.pop_front(),
                CheckpointStage::Thin(thinning, ops) => match thinning.next_read() {
                    Some(op) => return Some(op),
                    None => {
                        ops.extend(checkpoint::remove(&thinning.spare_files));
                        if let Some(error) =
                            self.full.as_mut().filter(|_| !thinning.spare_files.is_empty())
                        {
                            let count = thinning.spare_files.len();
                            error.why += &format!(
                                "; deleted the second copy of {count} mostly obsolete value \
                                 files to free space"
                            );
                        }

                        CheckpointStage::Remove(core::mem::take(ops))
                    }
                },
            };
        }
    }

    const fn stage_after_chunk(&self) -> CheckpointStage {
        if self.values.has_begun() {
            CheckpointStage::WritingValues
        } else {
            CheckpointStage::Chunks
        }
    }

    /// Adds a chunk to the table of contents, and returns the stage that verifies or writes it.
    fn add_chunk(&mut self, plain: Bytes) -> CheckpointStage {
        base::invariant!(I78, plain.len() <= CHUNK_BYTES_MAX, "chunk of {} bytes", plain.len());

        let chunk = Chunk::of(&plain);
        self.contents.chunks.push(chunk);
        match self.unread.remove(&chunk) {
            true => CheckpointStage::Verify(chunk, plain),
            false => CheckpointStage::Write(chunk, plain),
        }
    }

    fn commit(&mut self) -> DiskOp {
        self.contents.values = self.values.listed();
        self.stage = CheckpointStage::List;
        let group = self.contents.group;
        if let Err(why) = self.contents.check() {
            // Handle this like a full disk: the node only accepts writes that free space, and
            // retries later.
            let what = format!("write a checkpoint of {}", describe_group(group));
            let why = format!(
                "the checkpoint would be unreadable ({why}); delete some data to make it smaller"
            );
            self.full = Some(DiskError { what, why, full: true });
            return checkpoint::list(group);
        }
        self.files.write_manifest(&self.contents)
    }

    /// Handles the result of reading large values or a chunk of the previous checkpoint. A damaged
    /// chunk is rewritten.
    pub(super) fn on_read(&mut self, file: &Bytes) {
        match &mut self.stage {
            CheckpointStage::Thin(thinning, _) => thinning.on_read(file),
            CheckpointStage::Verify(chunk, _) if self.files.open_chunk(chunk, file).is_ok() => {
                self.stage = self.stage_after_chunk()
            }
            CheckpointStage::Verify(chunk, plain) => {
                self.stage = CheckpointStage::Write(*chunk, plain.clone())
            }
            _ => self.values.on_read(file.clone()),
        }
    }

    pub(super) fn on_listed(&mut self, files: &[(String, u64)]) {
        let mut leftovers = match (&self.full, &self.older) {
            (Some(_), Some(older)) => {
                older.files(self.files.owner).leftovers(files, &older.contents.chunks)
            }
            (Some(_), None) => self.files.leftovers(files, &[]),
            (None, _) => self.files.leftovers(files, &self.contents.chunks),
        };
        if self.full.is_none() {
            let removed: BTreeSet<&String> = leftovers.iter().collect();
            let mut needed = self.contents.chunks.iter().map(|it| self.files.chunk_name(it.id));
            base::invariant!(I223, !needed.any(|name| removed.contains(&name)));
            self.values.on_committed();
        }
        let retained = if self.full.is_none() {
            Some(&self.contents)
        } else {
            self.older.as_ref().map(|it| &it.contents)
        };
        let retained = retained.map_or(&[][..], |it| &it.values);
        leftovers.extend(self.values.leftovers(files, retained));
        let mut ops: VecDeque<DiskOp> = checkpoint::remove(&leftovers).collect();
        let manifest = checkpoint::manifest_name(self.files.group, self.files.slot);
        let useless = self.full.is_some() && self.older.is_none();
        if useless && files.iter().any(|(name, _)| *name == manifest) {
            // Delete the manifest first, because a manifest without its chunks would look like a
            // damaged checkpoint.
            ops.push_front(DiskOp::remove(manifest));
        }
        if self.full.is_none() {
            return self.stage = CheckpointStage::Remove(ops);
        }
        // Compute the full size of the checkpoint, to determine whether it would free space. The
        // size of the state in memory is not a reliable indicator.
        while let Some(plain) = self.source.next_state_chunk() {
            self.remaining_bytes += plain.len() as u64;
        }
        self.remaining_bytes += self.values.abandon();
        let values = self.source.take_values();
        self.remaining_bytes += values.len() as u64 * PLACE_BYTES_MAX;
        self.stage = CheckpointStage::Thin(self.values.thin(files, retained, &values), ops);
    }

    /// Handles a failed operation, and returns the error if it ends the job. If the disk is full,
    /// the slot's retained checkpoint is left intact. Everything else in the slot is deleted to
    /// free space for the log, including any checkpoint that is no longer retained.
    pub(super) fn on_failed(&mut self, error: DiskError) -> Option<DiskError> {
        match self.stage {
            CheckpointStage::ReadingValues
            | CheckpointStage::Verify(..)
            | CheckpointStage::Thin(..) => {
                self.on_read(&Bytes::new());
                return None;
            }
            CheckpointStage::Remove(_) => return Some(error),
            CheckpointStage::Chunks
            | CheckpointStage::WritingValues
            | CheckpointStage::Write(..)
            | CheckpointStage::List => {}
        }
        if !error.full || self.full.is_some() {
            return Some(error);
        }
        self.stage = CheckpointStage::List;
        self.full = Some(error);
        None
    }

    pub(super) fn finish(mut self) -> Outcome {
        if let Some(why) = self.full {
            let bytes = self.contents.bytes() + self.remaining_bytes;
            let wanted = FailedWrite::Checkpoint { group: self.contents.group, bytes };
            return Outcome::DiskFull { wanted, why };
        }
        match self.stage {
            CheckpointStage::List | CheckpointStage::Remove(_) => {
                self.values.on_committed();
                Outcome::Checkpoint(
                    StoredCheckpoint::new(self.files, self.contents),
                    self.values.result,
                )
            }
            _ => Outcome::Cancelled(self.contents.group),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::JobKind;
    use crate::job::{Job, JobDone};
    use crate::state::machine::GroupMachine;
    use base::{Ballot, ClusterId, GroupId, Incarnation, Index, NodeId};
    use journal::checkpoint::Slot;
    use journal::disk::Disk;
    use journal::memory::MemoryDisk;
    use journal::record::Owner;
    use metadata::keyspace::ServiceKind;

    const GROUP: GroupId = GroupId::DEFAULT;
    const OWNER: Owner =
        Owner { cluster: ClusterId(1), node: NodeId(2), incarnation: Incarnation(3) };

    fn no_values() -> ValueContext {
        let files = journal::checkpoint::ValueFiles::new(OWNER, &Default::default());
        ValueContext {
            group: GROUP,
            files,
            in_use: Default::default(),
            of_others: Vec::new(),
            is_disk_short: false,
            spare_bytes: u64::MAX,
            move_bytes_max: u64::MAX,
            defragments: false,
            copies: crate::job::values::Copies::Two,
            had_one_copy: false,
        }
    }

    /// Writes a checkpoint of an empty keyspace that replaces `older`.
    fn make(disk: &mut MemoryDisk, older: Option<StoredCheckpoint>) -> Outcome {
        let ballot = Ballot::new(1, NodeId(2));
        let contents = Contents {
            group: GROUP,
            index: Index(5),
            ballot,
            log_time: 0,
            chunks: Vec::new(),
            values: Vec::new(),
            service: 1,
            protocol: 1,
            members: Bytes::new(),
        };
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();
        let files = SlotFiles {
            owner: OWNER,
            group: GROUP,
            slot: Slot::A,
            key: Default::default(),
            installed: None,
        };
        let mut job = Job::new(JobKind::Checkpoint(Box::new(Checkpoint::new(
            files,
            older,
            contents,
            source,
            no_values(),
        ))));
        while let Some(op) = job.next_op() {
            job.on_done(disk.perform(op));
        }
        let JobDone(outcome) = job.finish();
        outcome.expect("disk operation failed")
    }

    fn files(disk: &mut MemoryDisk) -> Vec<String> {
        disk.list().expect("failed to list files").into_iter().map(|(name, _)| name).collect()
    }

    /// A checkpoint can take minutes on a slow disk. It must be cancellable, because a fetched
    /// checkpoint cannot be installed while it is running.
    #[test]
    fn a_cancelled_checkpoint_stops_and_leaves_the_previous_one_intact() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept, _) = make(&mut disk, None) else {
            panic!("checkpoint failed")
        };
        let before = files(&mut disk);
        let contents = kept.contents.clone();
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();

        let control = Arc::default();
        let job = Checkpoint::new(kept.files(OWNER), Some(kept), contents, source, no_values())
            .controlled_by(Arc::clone(&control));
        let mut job = Job::new(JobKind::Checkpoint(Box::new(job)));
        let chunk = job.next_op().expect("expected a chunk");
        job.on_done(disk.perform(chunk));
        control.is_cancelled.store(true, Ordering::Relaxed);
        assert_eq!(job.next_op(), None);
        assert!(matches!(job.finish().0, Ok(Outcome::Cancelled(GROUP))));
        assert_eq!(files(&mut disk), before);
    }

    /// Regression test for a bug found by the simulator. A node installed a checkpoint and then ran
    /// out of space for its next one. It deleted the chunks of the earlier checkpoint but not the
    /// manifest, and the next startup reported that as damage.
    #[test]
    fn a_full_disk_preserves_a_retained_checkpoint_and_fully_deletes_an_obsolete_one() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept, _) = make(&mut disk, None) else {
            panic!("checkpoint failed")
        };
        let before = files(&mut disk);
        assert!(before.len() > 1, "{before:?}");
        disk.limit(Some(disk.used()));
        let full = |outcome: &Outcome| matches!(outcome, Outcome::DiskFull { .. });
        assert!(full(&make(&mut disk, Some(kept))));
        assert_eq!(files(&mut disk), before);
        assert!(full(&make(&mut disk, None)));
        assert_eq!(files(&mut disk), Vec::<String>::new());
    }

    /// Regression test: a checkpoint with too many chunks replaced a valid one, and the node could
    /// no longer start.
    #[test]
    fn a_checkpoint_that_could_not_be_read_leaves_the_previous_one_intact() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept, _) = make(&mut disk, None) else {
            panic!("checkpoint failed")
        };
        let manifest = checkpoint::manifest_name(GROUP, kept.slot);
        let before = (files(&mut disk), disk.read(&manifest, 4096));

        // The state adds one more chunk, which exceeds the limit.
        let chunks = vec![kept.contents.chunks[0]; base::limits::CHUNKS_MAX];
        let contents = Contents { chunks, ..kept.contents.clone() };
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();
        let mut job = Job::new(JobKind::Checkpoint(Box::new(Checkpoint::new(
            kept.files(OWNER),
            Some(kept),
            contents,
            source,
            no_values(),
        ))));
        while let Some(op) = job.next_op() {
            job.on_done(disk.perform(op));
        }
        assert!(matches!(job.finish().0, Ok(Outcome::DiskFull { .. })));
        assert_eq!((files(&mut disk), disk.read(&manifest, 4096)), before);
    }
}
