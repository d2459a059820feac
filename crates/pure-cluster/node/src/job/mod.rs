//! Background jobs, which perform slow work outside the lane's event loop.
//!
//! Writing a checkpoint can take minutes, and the lane must keep sending heartbeats in the
//! meantime. Like the lane itself, a [`Job`] performs no I/O. It is a state machine that emits one
//! disk operation at a time, which allows the simulator to inject a crash or a disk fault between
//! any two operations.
//!
//! The lane starts a job with [`crate::event::Action::Job`]. The driver runs it concurrently with
//! the WAL and with other jobs:
//!
//! ```text
//! while let Some(op) = job.next_op():
//!     job.on_done(disk.perform(op))
//! lane.step(now, Event::JobDone(job.finish()), out)
//! ```
//!
//! CPU-intensive work, such as encoding, hashing and building a state, also happens in these
//! methods, so it does not delay the lane's turns.
//!
//! This module may use `state` and `request`.

mod checkpoint;
mod install;
mod measure;
mod outcome;
mod plan;
mod query;
mod transfer;
pub(crate) mod values;
mod verify;

pub(crate) use checkpoint::{Checkpoint, CheckpointControl};
pub(crate) use install::{Install, InstallSteps};
pub(crate) use measure::Measurement;
pub(crate) use outcome::{
    BuiltState, FailedWrite, InstallError, Outcome, StoredCheckpoint, Unplanned,
};
pub(crate) use plan::{FillCost, MemberSpace, PlanScope, Planning};
pub(crate) use query::SnapshotQuery;
pub(crate) use transfer::{ChunkSearch, Load, Save};
pub use values::read_values;
use values::{ChunkCheck, ValueReads};
pub(crate) use verify::Verification;

use crate::request::response::Response;
use crate::state::machine::GroupMachine;
use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::GroupId;
use bytes::Bytes;
use journal::checkpoint::{self as kept, Contents, Slot};
use journal::disk::{DiskDone, DiskError, DiskOp};
use journal::initial_disks::{self, InitialDisks};
use journal::keyring::DataKey;
use journal::record::Owner;
use journal::survey::Survey;
use journal::{identity, quarantine};

/// A background job. See the [module documentation](crate::job) for how to run one.
#[derive(Debug)]
pub struct Job {
    kind: JobKind,
    failed: Option<DiskError>,
}

/// The type of a job, and its progress.
#[derive(Debug)]
pub(crate) enum JobKind {
    /// Performs log file maintenance operations in order.
    Maintenance(VecDeque<DiskOp>),
    /// Writes a group's state as chunks and a manifest.
    Checkpoint(Box<Checkpoint>),
    /// Writes the initial checkpoints of new replicas.
    Create(Vec<StoredCheckpoint>, Option<DiskOp>),
    /// Verifies the fallback checkpoints after startup.
    Verify(Verification),
    /// Reads large values. The number identifies the job to the value loader.
    ReadValues(u64, Box<ValueReads>),
    /// Verifies the copies of a value chunk, and rewrites any that are missing or damaged.
    Check(ChunkCheck),
    /// Reads a chunk that a peer has requested.
    Load(Load),
    /// Finds the chunks that must be fetched.
    ChunkSearch(ChunkSearch),
    /// Writes a fetched chunk.
    Save(Save),
    /// Builds a state from fetched chunks.
    Install(Box<Install>),
    /// Removes the non-voting marker file, after recording any initial disks.
    RegainVote(VecDeque<DiskOp>),
    /// Writes a marker file.
    Mark(Option<DiskOp>),
    /// Finishes a repair by deleting the quarantined log and the repair marker.
    RepairFinished(Option<VecDeque<DiskOp>>),
    /// Frees the memory of an obsolete state.
    Drop(Option<Box<GroupMachine>>),
    /// Removes the checkpoints of removed groups.
    Clear(BTreeSet<GroupId>, Option<VecDeque<DiskOp>>),
    /// Removes the fetched chunks of a group that has no checkpoint.
    Discard(GroupId, Option<VecDeque<DiskOp>>),
    /// Removes all checkpoints of a group whose replica was replaced with an empty one.
    Erase(GroupId, Option<VecDeque<DiskOp>>),
    /// Writes the key file.
    StoreKeys(Option<DiskOp>),
    /// Finds files that are encrypted with an old data key.
    Survey(Survey),
    /// Measures disk usage.
    Measure(Measurement),
    /// Computes shard placement.
    Plan(Box<Planning>),
    /// Runs an expensive read on a snapshot.
    Query(SnapshotQuery),
    /// Frees the memory of a response that is no longer needed.
    DropResponse(Box<Response>),
}

/// The result of a job, which the driver passes back to the lane.
#[derive(Clone, Debug)]
pub struct JobDone(pub(crate) Result<Outcome, DiskError>);

impl Job {
    pub(crate) const fn new(kind: JobKind) -> Self {
        Self { kind, failed: None }
    }

    /// Returns true if this job only reads, and other work is blocked on it. It should not be
    /// queued behind jobs that sync.
    #[must_use]
    pub const fn is_urgent_read(&self) -> bool {
        matches!(self.kind, JobKind::ReadValues(..))
    }

    /// Returns true if this job is part of an expensive read. Such a job has no disk operations,
    /// and [`Job::finish`] should run at low priority.
    #[must_use]
    pub const fn is_query(&self) -> bool {
        matches!(self.kind, JobKind::Query(_) | JobKind::DropResponse(_))
    }

    /// Returns true if this job saves or installs a checkpoint fetched from a peer.
    #[must_use]
    pub const fn is_checkpoint_fetch(&self) -> bool {
        matches!(self.kind, JobKind::Save(_) | JobKind::Install(_))
    }

    /// Returns the next operation, or `None` once the job has finished or failed. The caller must
    /// report the result to [`Job::on_done`] before calling this again.
    pub fn next_op(&mut self) -> Option<DiskOp> {
        if self.failed.is_some() {
            return None;
        }
        match &mut self.kind {
            JobKind::Maintenance(ops) | JobKind::RegainVote(ops) => ops.pop_front(),
            JobKind::Checkpoint(job) => job.next(),
            JobKind::Verify(job) => job.next(),
            JobKind::Load(job) => job.next(),
            JobKind::ReadValues(_, job) => job.next(),
            JobKind::Check(job) => job.next(),
            JobKind::ChunkSearch(job) => job.next(),
            JobKind::Save(job) => job.next(),
            JobKind::Install(job) => job.next(),
            JobKind::Create(_, op) | JobKind::Mark(op) | JobKind::StoreKeys(op) => op.take(),
            JobKind::Survey(job) => job.next_op(),
            JobKind::Measure(job) => job.next(),
            JobKind::RepairFinished(None) => Some(DiskOp::LIST),
            JobKind::Clear(_, None) => Some(kept::list_all()),
            JobKind::Discard(group, None) | JobKind::Erase(group, None) => Some(kept::list(*group)),
            JobKind::RepairFinished(Some(ops))
            | JobKind::Clear(_, Some(ops))
            | JobKind::Erase(_, Some(ops))
            | JobKind::Discard(_, Some(ops)) => ops.pop_front(),
            JobKind::Plan(_) | JobKind::Query(_) | JobKind::DropResponse(_) => None,
            JobKind::Drop(machine) => {
                drop(machine.take());
                None
            }
        }
    }

    /// Handles the result of an operation.
    pub fn on_done(&mut self, done: DiskDone) {
        match (done, &mut self.kind) {
            // Treat an unreadable chunk as damaged.
            (
                DiskDone::Failed(_),
                JobKind::Load(_) | JobKind::ReadValues(..) | JobKind::Verify(_),
            ) => self.on_done(DiskDone::Read(Bytes::new())),
            (DiskDone::Failed(error), kind) => self.failed = kind.on_failed(error),
            (DiskDone::Measured(usage), JobKind::Measure(job)) => job.usage = usage,
            (DiskDone::Listed(files), JobKind::Checkpoint(job)) => job.on_listed(&files),
            (DiskDone::Listed(files), JobKind::ChunkSearch(job)) => job.on_listed(&files),
            (DiskDone::Listed(files), JobKind::Survey(job)) => job.on_listed(files),
            (DiskDone::Read(file), JobKind::Survey(job)) => job.on_read(&file),
            (DiskDone::Listed(files), JobKind::RepairFinished(ops)) => {
                *ops = Some(quarantine::forget(&files).into())
            }
            (DiskDone::Listed(files), JobKind::Clear(groups, ops)) => {
                *ops = Some(kept::forget(&files, groups).into());
            }
            (DiskDone::Listed(files), JobKind::Discard(group, ops)) => {
                *ops = Some(kept::discard(&files, *group).into());
            }
            (DiskDone::Listed(files), JobKind::Erase(group, ops)) => {
                *ops = Some(kept::forget(&files, &[*group].into()).into());
            }
            (DiskDone::Read(file), JobKind::Checkpoint(job)) => job.on_read(&file),
            (DiskDone::Read(file), JobKind::Verify(job)) => job.on_read(&file),
            (DiskDone::Read(file), JobKind::Load(job)) => job.on_read(&file),
            (DiskDone::Read(bytes), JobKind::ReadValues(_, job)) => job.on_read(bytes),
            (DiskDone::Read(file), JobKind::Check(job)) => job.on_read(Some(&file)),
            (DiskDone::Listed(files), JobKind::Install(job)) => job.on_listed(&files),
            (DiskDone::Read(file), JobKind::Install(job)) => job.on_read(&file),
            _ => {}
        }
    }

    /// Finishes the job, and returns the result to pass to the lane.
    #[must_use]
    pub fn finish(self) -> JobDone {
        if let Some(why) = self.failed {
            let wanted = if why.full { self.kind.wanted() } else { None };
            return JobDone(
                wanted.map_or(Err(why.clone()), |wanted| Ok(Outcome::DiskFull { wanted, why })),
            );
        }
        JobDone(Ok(match self.kind {
            JobKind::Maintenance(_) => Outcome::Maintenance,
            JobKind::Checkpoint(job) => job.finish(),
            JobKind::Create(all, _) => Outcome::Created(all),
            JobKind::Verify(job) => job.finish(),
            JobKind::Load(job) => job.finish(),
            JobKind::ReadValues(job, reads) => Outcome::ValuesRead { job, values: reads.finish() },
            JobKind::Check(job) => Outcome::Checked(job.finish()),
            JobKind::ChunkSearch(job) => job.finish(),
            JobKind::Save(job) => job.finish(),
            JobKind::Install(job) => job.finish(),
            JobKind::RegainVote(_) => Outcome::VoteRegained,
            JobKind::Mark(_) => Outcome::Marked,
            JobKind::RepairFinished(_) => Outcome::RepairFinished,
            JobKind::StoreKeys(_) => Outcome::KeysStored,
            JobKind::Survey(job) => Outcome::Surveyed(job.finish()),
            JobKind::Drop(_) => Outcome::Nothing,
            JobKind::Clear(groups, _) => Outcome::Cleared(groups),
            JobKind::Discard(group, _) | JobKind::Erase(group, _) => Outcome::Discarded(group),
            JobKind::Measure(job) => job.finish(),
            JobKind::Plan(job) => job.finish(),
            JobKind::Query(job) => job.finish(),
            JobKind::DropResponse(response) => {
                drop(response);
                Outcome::Nothing
            }
        }))
    }
}

impl JobKind {
    pub(crate) fn create(owner: &Owner, key: &DataKey, all: Vec<Contents>) -> Self {
        let op = kept::write_first_manifests(owner, key, &all);
        let stored = |contents| StoredCheckpoint::in_slot(Slot::A, key.clone(), None, contents);
        Self::Create(all.into_iter().map(stored).collect(), Some(op))
    }

    pub(crate) fn regain_vote(initial: &InitialDisks) -> Self {
        let record = (!initial.is_empty()).then(|| initial_disks::store(initial));
        let unmark = DiskOp::remove(identity::NON_VOTING_FILE);
        Self::RegainVote(record.into_iter().chain([unmark]).collect())
    }

    pub(crate) fn drop_state(machine: GroupMachine) -> Self {
        Self::Drop(Some(Box::new(machine)))
    }

    /// Handles a failed operation, and returns the error if it ends the job. An unreadable chunk is
    /// treated as damaged, and a checkpoint that runs out of space continues in order to clean up.
    fn on_failed(&mut self, error: DiskError) -> Option<DiskError> {
        match self {
            Self::Check(job) if job.is_reading() => {
                job.on_read(None);
                None
            }
            Self::Survey(job) if matches!(job.next_op(), Some(DiskOp::Read { .. })) => {
                job.on_read(&[]);
                None
            }
            // The reserve did not fit. Continue, because the measurement will show that it is
            // missing.
            Self::Measure(_) if error.full => None,
            Self::Install(job) => job.on_failed(error),
            Self::Checkpoint(job) => job.on_failed(error),
            _ => Some(error),
        }
    }

    /// Returns the kind of write that this job performs, if the node can keep running when that
    /// write fails on a full disk.
    fn wanted(&self) -> Option<FailedWrite> {
        match self {
            Self::Create(all, _) => all.first().map(|it| FailedWrite::Checkpoint {
                group: it.contents.group,
                bytes: it.contents.bytes(),
            }),
            Self::Maintenance(_) => Some(FailedWrite::Maintenance),
            Self::Mark(_) => Some(FailedWrite::Marker),
            Self::RegainVote(_) => Some(FailedWrite::Eligibility),
            Self::Save(job) => Some(FailedWrite::Save(job.files.group)),
            Self::StoreKeys(_) => Some(FailedWrite::Keys),
            Self::Check(_) => Some(FailedWrite::ValueCopy),
            Self::Install(job) => Some(FailedWrite::Install(job.group())),
            _ => None,
        }
    }
}
