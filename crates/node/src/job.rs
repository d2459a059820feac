//! What is done behind the lane's back: long jobs that are handed out, each a machine
//! that wants one disk operation after another and tells the lane how it ended.
//!
//! The lane starts a job with [`crate::event::Action::Job`]. Whoever drives the
//! lane performs its operations, one at a time and in order, beside those of the
//! log, and hands [`Job::finish`] back as [`crate::event::Event::JobDone`]. What
//! costs time (encoding a state, hashing, building one) happens inside
//! [`Job::next_op`] and [`Job::on_done`], so outside of the lane's turns.

mod checkpoint;
mod install;
mod outcome;
mod plan;
mod state_restore;
mod transfer;

pub(crate) use checkpoint::Checkpoint;
pub(crate) use install::Install;
pub(crate) use outcome::{Outcome, StoredCheckpoint, Unfit, Wanted};
pub(crate) use plan::{Places, Planning};
pub(crate) use state_restore::{StateRestore, StateRestoreError};
pub(crate) use transfer::{ChunkSearch, Load, Save};

use crate::machine::Machine;
use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::GroupId;
use journal::checkpoint as kept;
use journal::disk::{DiskDone, DiskError, DiskOp};
use journal::{identity, lost};

/// One job.
#[derive(Debug)]
pub struct Job {
    kind: Kind,
    failed: Option<DiskError>,
}

/// What a job is about.
#[derive(Debug)]
enum Kind {
    /// The log's files: some operations in order.
    Maintenance(VecDeque<DiskOp>),
    /// A group's state becomes chunks and a manifest.
    Checkpoint(Box<Checkpoint>),
    /// A chunk is read for another node.
    Load(Load),
    /// Which chunks are here already?
    ChunkSearch(ChunkSearch),
    /// A chunk of another node is kept.
    Save(Save),
    /// Chunks that were fetched become a state.
    Install(Box<Install>),
    /// What made this node non-voting is removed.
    RegainVote(Option<DiskOp>),
    /// What a damaged log left behind is removed.
    Healed(Option<VecDeque<DiskOp>>),
    /// A state that nobody needs any more is taken apart.
    Drop(Option<Box<Machine>>),
    /// The checkpoints of groups that are no more are removed.
    Clear(BTreeSet<GroupId>, Option<VecDeque<DiskOp>>),
    /// The shards of a new keyspace get their places.
    Plan(Box<Planning>),
}

/// How a job ended.
#[derive(Clone, Debug)]
pub struct JobDone(pub(crate) Result<Outcome, DiskError>);

impl Job {
    const fn new(kind: Kind) -> Self {
        Self { kind, failed: None }
    }

    pub(crate) fn maintenance(ops: Vec<DiskOp>) -> Self {
        Self::new(Kind::Maintenance(ops.into()))
    }

    pub(crate) fn checkpoint(job: Checkpoint) -> Self {
        Self::new(Kind::Checkpoint(Box::new(job)))
    }

    pub(crate) const fn load(job: Load) -> Self {
        Self::new(Kind::Load(job))
    }

    pub(crate) const fn search_chunks(job: ChunkSearch) -> Self {
        Self::new(Kind::ChunkSearch(job))
    }

    pub(crate) const fn save(job: Save) -> Self {
        Self::new(Kind::Save(job))
    }

    pub(crate) fn install(job: Install) -> Self {
        Self::new(Kind::Install(Box::new(job)))
    }

    pub(crate) fn regain_vote() -> Self {
        Self::new(Kind::RegainVote(Some(DiskOp::remove(identity::NON_VOTING_FILE))))
    }

    pub(crate) const fn healed() -> Self {
        Self::new(Kind::Healed(None))
    }

    pub(crate) const fn clear(groups: BTreeSet<GroupId>) -> Self {
        Self::new(Kind::Clear(groups, None))
    }

    pub(crate) fn plan(planning: Planning) -> Self {
        Self::new(Kind::Plan(Box::new(planning)))
    }

    pub(crate) fn take_apart(machine: Machine) -> Self {
        Self::new(Kind::Drop(Some(Box::new(machine))))
    }

    /// The next operation; nothing once the job is done or has failed. Its end
    /// must be told to [`Job::on_done`] before this is asked again.
    pub fn next_op(&mut self) -> Option<DiskOp> {
        if self.failed.is_some() {
            return None;
        }
        match &mut self.kind {
            Kind::Maintenance(ops) => ops.pop_front(),
            Kind::Checkpoint(job) => job.next(),
            Kind::Load(job) => job.next(),
            Kind::ChunkSearch(job) => job.next(),
            Kind::Save(job) => job.next(),
            Kind::Install(job) => job.next(),
            Kind::RegainVote(op) => op.take(),
            Kind::Healed(None) => Some(DiskOp::LIST),
            Kind::Clear(_, None) => Some(kept::list_all()),
            Kind::Healed(Some(ops)) | Kind::Clear(_, Some(ops)) => ops.pop_front(),
            Kind::Plan(_) => None,
            Kind::Drop(machine) => {
                drop(machine.take());
                None
            }
        }
    }

    /// Learns how the operation ended.
    pub fn on_done(&mut self, done: DiskDone) {
        match (done, &mut self.kind) {
            (DiskDone::Failed(error), kind) => self.failed = kind.on_failed(error),
            (DiskDone::Listed(files), Kind::Checkpoint(job)) => job.on_listed(&files),
            (DiskDone::Listed(files), Kind::ChunkSearch(job)) => job.on_listed(&files),
            (DiskDone::Listed(files), Kind::Healed(ops)) => {
                *ops = Some(lost::forget(&files).into())
            }
            (DiskDone::Listed(files), Kind::Clear(groups, ops)) => {
                *ops = Some(kept::forget(&files, groups).into());
            }
            (DiskDone::Read(file), Kind::Load(job)) => job.on_read(&file),
            (DiskDone::Read(file), Kind::Install(job)) => job.on_read(&file),
            _ => {}
        }
    }

    /// What the lane is told.
    #[must_use]
    pub fn finish(self) -> JobDone {
        if let Some(why) = self.failed {
            let wanted = if why.full { self.kind.wanted() } else { None };
            return JobDone(
                wanted.map_or(Err(why.clone()), |wanted| Ok(Outcome::NoRoom { wanted, why })),
            );
        }
        JobDone(Ok(match self.kind {
            Kind::Maintenance(_) => Outcome::Maintenance,
            Kind::Checkpoint(job) => job.finish(),
            Kind::Load(job) => job.finish(),
            Kind::ChunkSearch(job) => job.finish(),
            Kind::Save(job) => job.finish(),
            Kind::Install(job) => job.finish(),
            Kind::RegainVote(_) => Outcome::VoteRegained,
            Kind::Healed(_) => Outcome::Healed,
            Kind::Drop(_) => Outcome::Nothing,
            Kind::Clear(groups, _) => Outcome::Cleared(groups),
            Kind::Plan(job) => job.finish(),
        }))
    }
}

impl Kind {
    /// What ends the job of an error, if anything does: a chunk that cannot be
    /// read is as good as damaged, and a checkpoint without room is cleared away.
    fn on_failed(&mut self, error: DiskError) -> Option<DiskError> {
        match self {
            Self::Load(_) => None,
            Self::Install(job) => job.on_failed(error),
            Self::Checkpoint(job) => job.on_failed(error),
            _ => Some(error),
        }
    }

    /// What has found no room, if the node can go on without it.
    const fn wanted(&self) -> Option<Wanted> {
        match self {
            Self::Maintenance(_) => Some(Wanted::Maintenance),
            Self::Save(job) => Some(Wanted::Save(job.group)),
            Self::Install(job) => Some(Wanted::Install(job.group())),
            _ => None,
        }
    }
}
