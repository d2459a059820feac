//! The job that writes a snapshot as a checkpoint: it writes the chunks that the slot lacks, commits them with the
//! manifest, and removes obsolete chunks.
//!
//! A chunk of the slot's previous checkpoint is kept only after it was read and verified. Chunks of the other slot are
//! never used: a sector that goes bad must not take both checkpoints with it. Large values are not read at all (`values::write`).

use super::outcome::{FailedWrite, Outcome, StoredCheckpoint};
use super::values::{Thinning, ValueContext, ValueWriter};
use crate::request::snapshot::Source;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use base::limits::CHUNK_BYTES_MAX;
use bytes::Bytes;
use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use journal::checkpoint::{self, Chunk, Contents, SlotFiles};
use journal::disk::{DiskError, DiskOp};

/// The most bytes that the place of a large value takes in a checkpoint.
const PLACE_BYTES_MAX: u64 = 7;

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    files: SlotFiles,
    contents: Contents,
    /// The slot's previous checkpoint, if that is usable.
    older: Option<StoredCheckpoint>,
    /// Those of its chunks that can be kept, and have not been read yet.
    unread: BTreeSet<Chunk>,
    values: ValueWriter,
    source: Source,
    stage: CheckpointStage,
    /// Set when the disk or the manifest is full: the chunks written so far are then removed.
    full: Option<DiskError>,
    /// The size of the chunks that it had not come to by then.
    remaining_bytes: u64,
    control: Arc<CheckpointControl>,
}

/// What the job shares with its replica.
#[derive(Default, Debug)]
pub(crate) struct CheckpointControl {
    /// Set when the checkpoint is no longer needed. The written chunks stay, because chunks fetched from another node
    /// may be among them; the next checkpoint in this slot removes the rest.
    pub(crate) is_cancelled: AtomicBool,
    /// What the job has read and written so far.
    pub(crate) done_bytes: AtomicU64,
}

#[derive(Clone, Debug)]
enum CheckpointStage {
    Chunks,
    /// The values that are moved are being read.
    Moves,
    /// The new chunks of values are being written.
    Values,
    /// The slot should have this chunk already, and its file is being read.
    Verify(Chunk, Bytes),
    /// The slot lacks this chunk.
    Write(Chunk, Bytes),
    List,
    Remove(VecDeque<DiskOp>),
    /// The disk is full. These removals follow.
    Thin(Thinning, VecDeque<DiskOp>),
}

/// The chunks of the previous checkpoint, unless they are under another key.
fn reusable<'a>(older: Option<&'a StoredCheckpoint>, files: &SlotFiles) -> &'a [Chunk] {
    older.filter(|it| it.key == files.key).map_or(&[], |it| &it.contents.chunks)
}

impl Checkpoint {
    /// Creates a job that writes `source` to `files`. `older` is the checkpoint retained in that slot, if
    /// any. `contents` gives the new log position and has no chunks yet.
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
                        CheckpointStage::Moves
                    }
                },
                CheckpointStage::Moves => match self.values.next_read() {
                    Some(op) => return Some(op),
                    None => CheckpointStage::Values,
                },
                CheckpointStage::Values => match self.values.next_places() {
                    Some(plain) => self.add_chunk(plain),
                    None => return self.values.next_write().or_else(|| Some(self.commit())),
                },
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
                                "; {count} files of values that are largely garbage now have one copy"
                            );
                        }

                        CheckpointStage::Remove(core::mem::take(ops))
                    }
                },
            };
        }
    }

    const fn stage_after_chunk(&self) -> CheckpointStage {
        if self.values.is_writing() { CheckpointStage::Values } else { CheckpointStage::Chunks }
    }

    /// Lists a chunk, and returns what to do with it.
    fn add_chunk(&mut self, plain: Bytes) -> CheckpointStage {
        base::invariant!(I78, plain.len() <= CHUNK_BYTES_MAX, "a chunk of {}", plain.len());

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
            // The remedy is that for a full disk: the node takes only writes that free space, and tries again later.
            let what = format!("write a checkpoint of {group}");
            let why = format!("no start could read it ({why}); delete data");
            self.full = Some(DiskError { what, why, full: true });
            return checkpoint::list(group);
        }
        self.files.write_manifest(&self.contents)
    }

    /// Values were read, or a chunk of the previous checkpoint. If that is damaged, its content is written again.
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
            // Remove the manifest first: without its chunks it would look like a corrupt checkpoint.
            ops.push_front(DiskOp::remove(manifest));
        }
        if self.full.is_none() {
            return self.stage = CheckpointStage::Remove(ops);
        }
        // Only the whole size shows whether this checkpoint would free space. The size of the state in memory does not.
        while let Some(plain) = self.source.next_state_chunk().or_else(|| self.values.next_places())
        {
            self.remaining_bytes += plain.len() as u64;
        }
        let values = self.source.take_values();
        self.remaining_bytes += values.len() as u64 * PLACE_BYTES_MAX;
        self.stage = CheckpointStage::Thin(self.values.thin(files, retained, &values), ops);
    }

    /// A full disk leaves the slot's retained checkpoint intact. Everything else in the slot is removed to free space
    /// for the log, including a checkpoint that is not retained (manifest first).
    pub(super) fn on_failed(&mut self, error: DiskError) -> Option<DiskError> {
        match self.stage {
            CheckpointStage::Moves | CheckpointStage::Verify(..) | CheckpointStage::Thin(..) => {
                self.on_read(&Bytes::new());
                return None;
            }
            CheckpointStage::Remove(_) => return Some(error),
            CheckpointStage::Chunks
            | CheckpointStage::Values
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

    /// A checkpoint of an empty keyspace, in the place of one with these chunks.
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
        let Outcome::Checkpoint(kept, _) = make(&mut disk, None) else { panic!("there is room") };
        let before = files(&mut disk);
        let contents = kept.contents.clone();
        let source = GroupMachine::new(GROUP, ServiceKind::Etcd).freeze();

        let control = Arc::default();
        let job = Checkpoint::new(kept.files(OWNER), Some(kept), contents, source, no_values())
            .controlled_by(Arc::clone(&control));
        let mut job = Job::new(JobKind::Checkpoint(Box::new(job)));
        let chunk = job.next_op().expect("a chunk");
        job.on_done(disk.perform(chunk));
        control.is_cancelled.store(true, Ordering::Relaxed);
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
        let Outcome::Checkpoint(kept, _) = make(&mut disk, None) else { panic!("there is room") };
        let before = files(&mut disk);
        assert!(before.len() > 1, "{before:?}");
        disk.limit(Some(disk.used()));
        let full = |outcome: &Outcome| matches!(outcome, Outcome::DiskFull { .. });
        assert!(full(&make(&mut disk, Some(kept))));
        assert_eq!(files(&mut disk), before);
        assert!(full(&make(&mut disk, None)));
        assert_eq!(files(&mut disk), Vec::<String>::new());
    }

    /// A checkpoint with too many chunks replaced a good one, and the node never started again.
    #[test]
    fn a_checkpoint_that_could_not_be_read_leaves_the_previous_one_intact() {
        let mut disk = MemoryDisk::new();
        let Outcome::Checkpoint(kept, _) = make(&mut disk, None) else { panic!("there is room") };
        let manifest = checkpoint::manifest_name(GROUP, kept.slot);
        let before = (files(&mut disk), disk.read(&manifest, 4096));

        // The state adds one more.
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
