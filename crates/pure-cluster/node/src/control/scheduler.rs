//! Schedules a lane's background jobs and dispatches their results.
//!
//! All groups share one write-ahead log, so a quiet group that never wrote a checkpoint would
//! prevent the log from being truncated. When one group is due for a checkpoint, the scheduler
//! therefore starts a *round* that also includes every other group whose checkpoint is worth the
//! cost. The checkpoints in a round are written one at a time.
//!
//! A *milestone*, such as a new keyspace, gets a checkpoint of its own group only. The metadata does
//! not wait for a round to end, but takes at most every other turn in it.
//!
//! A job that fails because the disk is full does not stop the node. It is retried later.

use super::planner::keyspaces::planned;
use super::rotation::KeyRotation;
use super::scrub::Scrub;
use super::{ControlPlane, run_step};
use crate::control::failure_detector::send_heartbeats;
use crate::disk::account::DiskAccount;
use crate::disk::checkpoints::is_clearly_less;
use crate::event::{Action, Class, Note};
use crate::host::ReplicaHost;
use crate::host::space::{garbage_bytes, has_garbage, pending_writes, unsaved_file_bytes};
use crate::host::storage::Storage;
use crate::job::{FailedWrite, JobKind, Measurement, Outcome, Verification};
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use base::{GroupId, Time};
use core::time::Duration;
use journal::checkpoint::Slot;
use journal::disk::{DiskError, DiskOp, DiskUsage};
use journal::keyring::Keyring;
use journal::survey::Findings;

/// Decides when to prepare log files, write checkpoints, and read chunks for other nodes.
#[derive(Debug)]
pub(crate) struct JobScheduler {
    pub(crate) rotation: KeyRotation,
    pub(crate) scrub: Scrub,
    /// Whether the first turn has run. That turn starts verifying the older checkpoints, and
    /// reports whether the disk is full.
    has_started: bool,
    /// Whether any group has requested a checkpoint.
    checkpoint_wanted: bool,
    /// The groups that remain to be checkpointed in the current round.
    round: VecDeque<GroupId>,
    /// The group of the last checkpoint that was started.
    last_started: Option<GroupId>,
    /// The earliest time at which a full disk may trigger another round. This does not delay
    /// checkpoints that are due anyway.
    cleanup_at: Time,
}

impl JobScheduler {
    pub(crate) fn new(keys: Keyring) -> Self {
        Self {
            rotation: KeyRotation::new(keys),
            scrub: Scrub::default(),
            has_started: false,
            checkpoint_wanted: false,
            round: VecDeque::new(),
            last_started: None,
            cleanup_at: Time::ZERO,
        }
    }

    /// Starts all jobs that are due. Log maintenance comes before checkpoints, because writes may
    /// be waiting for it.
    pub(crate) fn start_jobs(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        if !core::mem::replace(&mut self.has_started, true) {
            let older = host.groups.iter().filter_map(|(_, it)| it.checkpoints.stored.older());
            let older: Vec<_> = older.cloned().collect();
            if !older.is_empty() {
                out.push(Action::job(JobKind::Verify(Verification::new(host.own.owner, older))));
            }
            resume_failed_checkpoints(host, now, out);
            if host.disk.space.is_full() {
                out.push(Action::Note(Note::DiskFull { why: measured_as_full(&host.disk) }));
            }
        }
        while let Some(load) =
            host.disk.loads.next(|node| host.net.links.has_capacity(node, Class::Checkpoints))
        {
            out.push(Action::job(JobKind::Load(load)));
        }
        if host.disk.space.may_log(now)
            && let Some(ops) = host.disk.wal.next_maintenance()
        {
            start_maintenance(host, now, ops, out);
        }
        defer_unaffordable_milestones(host);
        self.checkpoint_wanted |= (host.groups.touched()).any(|it| {
            it.checkpoints.is_due(it.machine())
                || it.checkpoints.stored.is_missing_fallback()
                || it.checkpoints.stored.has_unsaved_milestone()
        });
        // A round continues after a failed checkpoint, because another group's checkpoint may free
        // enough space.
        let is_wanted =
            self.checkpoint_wanted || host.disk.space.is_full() && self.cleanup_at <= now;
        if (host.disk.space.may_checkpoint(now) && is_wanted || !self.round.is_empty())
            && !host.groups.awake().any(|it| it.checkpoints.stored.is_writing())
        {
            self.start_checkpoint(host, now, out);
        }
        if host.disk.space.account.is_measurement_due(now) {
            self.checkpoint_wanted |= resume_affordable_milestones(host);
            let is_idle = host.groups.awake().all(|it| it.checkpoints.is_idle());
            let change = host.disk.space.account.begin_measurement(now, is_idle);
            out.push(Action::job(JobKind::Measure(Measurement::after(change))));
        }
        self.scrub.advance(host, now, out);
        self.rotation.advance(host, now, out);
    }

    fn start_checkpoint(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        if self.round.is_empty() {
            // If a checkpoint is due, include other groups so that the shared log can be truncated.
            // A missing fallback checkpoint only concerns its own group.
            let is_due = host.groups.awake().any(|it| it.checkpoints.is_due(it.machine()));
            let is_wanted = |it: &Replica| match is_due {
                _ if awaits_milestone_checkpoint(it) => true,
                true => belongs_in_round(&host.disk, it),
                false => {
                    (it.checkpoints.stored.is_missing_fallback() || can_free_space(&host.disk, it))
                        && it.checkpoints.is_idle()
                }
            };
            if is_due || self.checkpoint_wanted || host.disk.space.is_full() {
                let wanted = host.groups.iter().filter(|(_, replica)| is_wanted(replica));
                self.round.extend(wanted.map(|(group, _)| group));
            }
            let has_work = is_due || !self.round.is_empty();
            // Small writes continue while the disk is full, and must not trigger back-to-back
            // rounds.
            self.checkpoint_wanted = is_due || has_work && !host.disk.space.is_full();
            self.cleanup_at = now + host.election_timeout();
            if !has_work && host.disk.space.is_full() {
                host.disk.space.no_checkpoint_needed();
                report_free_space(&host.disk, out);
            }
        } else if self.last_started != Some(GroupId::METADATA)
            && host.groups.get(GroupId::METADATA).is_some_and(awaits_milestone_checkpoint)
        {
            self.round.push_front(GroupId::METADATA);
        }
        let is_reserve_used_up =
            base::mutant!(ExhaustedLogKeepsFallback, host.disk.is_reserve_used_up(), false);
        while let Some(group) = self.round.pop_front() {
            let begun = host.with_replica(now, out, group, |replica, turn| {
                if replica.checkpoints.is_idle() {
                    if turn.space.has_failed(group)
                        && must_give_up_fallback(&turn.space.account, replica, is_reserve_used_up)
                    {
                        replica.checkpoints.give_up_fallback(turn, &replica.log);
                    }
                    replica.log.move_uncommitted(turn, replica.checkpoints.stored.released());
                }
                replica.checkpoints.maybe_begin(turn, &replica.log, &replica.state)
            });
            if begun == Some(true) {
                self.last_started = Some(group);
                return;
            }
        }
    }

    /// Dispatches a job's result to the component that is waiting for it.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of result")]
    pub(crate) fn on_done(
        &mut self,
        host: &mut ReplicaHost,
        control: &mut ControlPlane,
        now: Time,
        outcome: Outcome,
        out: &mut Vec<Action>,
    ) {
        let was_full = host.disk.space.is_full();
        match outcome {
            Outcome::Maintenance => {
                host.disk.wal.on_maintenance(Ok(()));
                host.disk.space.on_log(host.disk.wal.is_disk_full());
            }
            Outcome::DiskFull { wanted, why } => {
                self.on_disk_full(host, control, now, wanted, why, out)
            }
            Outcome::Measured(usage) => on_measured(host, now, usage, out),
            Outcome::ValuesRead { job, values } => {
                host.disk.values.on_read(now, host.election_timeout(), job, values)
            }
            Outcome::Checked(checked) => self.scrub.on_done(host, now, Some(checked), out),
            Outcome::Checkpoint(kept, values) => {
                let group = kept.contents.group;
                host.disk.space.on_checkpoint(group);
                self.cleanup_at = now + host.election_timeout();
                host.with_replica(now, out, group, |it, turn| it.on_checkpoint(turn, kept, values));
            }
            Outcome::Created(all) => control.on_shards_created(host, now, all, out),
            Outcome::Cancelled(group) => {
                host.with_replica(now, out, group, |it, _| it.checkpoints.stored.abandon());
            }
            Outcome::Discarded(group) => {
                host.with_replica(now, out, group, |it, _| it.checkpoints.on_discarded());
            }
            Outcome::Verified(damaged) => {
                for (group, slot, id) in damaged {
                    host.with_replica(now, out, group, |it, turn| {
                        it.checkpoints.on_unreadable(turn, Some(slot), id);
                    });
                }
            }
            Outcome::Loaded { group, to, id, slot, plain } => {
                host.disk.loads.on_read();
                host.with_replica(now, out, group, |it, turn| {
                    if plain.is_none() {
                        it.checkpoints.on_unreadable(turn, slot, id);
                    }
                    let part = plain.map(|plain| PeerMessage::Part { id, plain });
                    it.log.send(turn, to, part.unwrap_or(PeerMessage::Gone { id }));
                });
            }
            Outcome::MissingChunks { group, missing } => {
                let is_needed = !can_go_elsewhere(host, group);
                host.with_replica(now, out, group, |it, turn| {
                    it.on_missing_chunks(turn, missing, is_needed);
                });
            }
            Outcome::Saved { group, chunk, good } => {
                host.with_replica(now, out, group, |it, turn| {
                    it.update_fetch(turn, |fetch| fetch.on_saved(chunk, good));
                });
            }
            Outcome::Fetched(kept) => {
                let group = kept.contents.group;
                host.disk.space.on_checkpoint(group);
                host.with_replica(now, out, group, |replica, turn| replica.on_fetched(turn, kept));
            }
            Outcome::Installed { group, result } => {
                if result.is_ok() {
                    host.disk.space.on_checkpoint(group);
                }
                host.with_replica(now, out, group, |replica, turn| replica.install(turn, result));
            }
            Outcome::VoteRegained => control.repair.on_vote_regained(host, now, out),
            Outcome::Marked => control.repair.on_marked(true),
            Outcome::RepairFinished => control.repair.on_repaired(host, now, out),
            Outcome::Cleared(groups) => control.shards.on_cleared(&mut host.disk, groups),
            Outcome::Planned { id, new, placed } => {
                let step = planned(id, new, placed, host);
                run_step(host, now, step, out);
            }
            Outcome::Balanced(changes) => control.plan(host, now, out, |planner, view, steps| {
                planner.on_balanced(view, changes, steps)
            }),
            Outcome::KeysStored => self.rotation.on_stored(host, Ok(()), out),
            Outcome::Surveyed(found) => self.on_surveyed(host, now, found, out),
            // The lane handles read results directly.
            Outcome::Nothing | Outcome::Queried(_) => {}
        }
        if was_full {
            report_free_space(&host.disk, out);
        }
    }

    /// Adds the groups that a key rotation is waiting for to the current round.
    fn on_surveyed(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        mut found: Findings,
        out: &mut Vec<Action>,
    ) {
        // A checkpoint deletes unused value chunks, and hands the rest to the scrubber.
        if !self.scrub.is_busy() {
            let can_move = |group: &&GroupId| {
                host.groups.get(**group).is_some_and(|it| !it.checkpoints.has_unreadable_values())
            };
            let groups = found.values.iter().filter(can_move);
            found.slots.extend(groups.flat_map(|group| Slot::ALL.map(|slot| (*group, slot))));
        }
        for (group, _) in &found.slots {
            if let Some(replica) = host.groups.get_mut(*group) {
                let applied = replica.machine().applied();
                out.extend(replica.checkpoints.maybe_discard(*group, applied).map(Action::job));
            }
        }
        let mut groups = self.rotation.on_surveyed(host, now, &found, out);
        self.round.iter().for_each(|group| _ = groups.remove(group));
        // Skip groups whose checkpoints would only fill up the disk. The next survey will find them
        // again.
        groups.retain(|group| {
            let bytes = host.groups.get(*group).map_or(0, |it| it.checkpoints.stored.last_bytes());
            host.disk.space.account.has_space_for(bytes)
        });
        if host.disk.space.may_checkpoint(now) {
            self.round.extend(groups);
        }
    }

    /// Handles a job that failed because the disk is full. The job is retried later, and this node
    /// tries to transfer its leaderships in the meantime.
    fn on_disk_full(
        &mut self,
        host: &mut ReplicaHost,
        control: &mut ControlPlane,
        now: Time,
        wanted: FailedWrite,
        why: DiskError,
        out: &mut Vec<Action>,
    ) {
        let was_full = host.disk.space.is_full();
        let timeout = host.election_timeout();
        if let FailedWrite::Checkpoint { group, bytes } = wanted {
            host.with_replica(now, out, group, |it, _| it.checkpoints.stored.on_no_space(bytes));
        }
        // The writes that are not listed here are small, and the node cannot make progress without
        // them.
        let frees_space = match wanted {
            FailedWrite::Checkpoint { .. } => {
                has_garbage(&host.groups, &host.disk) || host.disk.is_log_exhausted()
            }
            // A filesystem quota can reject a segment even though the space accounting shows enough
            // free space.
            FailedWrite::Maintenance => {
                let account = &host.disk.space.account;
                host.disk.is_log_exhausted()
                    || account.usage().is_some_and(|it| it.free < account.slack_bytes())
            }
            FailedWrite::ValueCopy => false,
            _ => true,
        };
        host.disk.space.account.on_no_space(frees_space);
        match wanted {
            FailedWrite::Maintenance => {
                host.disk.wal.on_maintenance(Err(why.clone()));
                host.disk.space.on_log_full(now, timeout);
            }
            FailedWrite::Keys => self.rotation.on_stored(host, Err(why.clone()), out),
            FailedWrite::ValueCopy => self.scrub.on_done(host, now, None, out),
            FailedWrite::Marker => control.repair.on_marked(false),
            FailedWrite::Eligibility => control.repair.on_eligibility_unwritten(host),
            FailedWrite::Checkpoint { group, .. } => {
                base::sometimes!(CheckpointNoSpace);
                if was_full {
                    // Report the error again, because it may mention that redundant copies of
                    // values were deleted.
                    out.push(Action::Note(Note::DiskFull { why: why.clone() }));
                }
                host.disk.space.on_checkpoint_full(group, now, timeout);
                control.shards.cancel_creation(group);
            }
            FailedWrite::Save(group) | FailedWrite::Install(group) => {
                let installing = matches!(wanted, FailedWrite::Install(_));
                host.with_replica(now, out, group, |replica, turn| {
                    turn.space.on_fetch_full(now, timeout);
                    replica.checkpoints.on_disk_full(replica.machine().applied(), installing);
                });
                if was_full || !host.disk.space.is_full() {
                    out.push(Action::Note(Note::DiskFull { why: why.clone() }));
                }
            }
        }
        if !was_full && host.disk.space.is_full() {
            report_full_disk(host, now, why, out);
        }
    }
}

fn awaits_milestone_checkpoint(replica: &Replica) -> bool {
    replica.checkpoints.stored.has_unsaved_milestone() && replica.checkpoints.is_idle()
}

fn fits_checkpoint(host: &ReplicaHost, replica: &Replica) -> bool {
    let space = &host.disk.space;
    !space.is_full()
        && space
            .account
            .has_space_for(checkpoint_bytes(replica) + replica.checkpoints.stored.since())
}

/// Postpones the checkpoints for milestones if they would fill the disk.
fn defer_unaffordable_milestones(host: &mut ReplicaHost) {
    let is_unaffordable =
        |it: &&Replica| awaits_milestone_checkpoint(it) && !fits_checkpoint(host, it);
    let groups = host.groups.touched().filter(is_unaffordable).map(|it| it.log.sender.group);
    set_deferred(host, groups.collect(), true);
}

/// Resumes the postponed checkpoints that fit by now. Returns true if there are any.
fn resume_affordable_milestones(host: &mut ReplicaHost) -> bool {
    let deferred = host.groups.iter().filter(|(_, it)| it.checkpoints.stored.is_milestone_deferred);
    let fitting = deferred.filter(|(_, it)| fits_checkpoint(host, it));
    let groups = Vec::from_iter(fitting.map(|(group, _)| group));
    let has_any = !groups.is_empty();
    set_deferred(host, groups, false);
    has_any
}

fn set_deferred(host: &mut ReplicaHost, groups: Vec<GroupId>, is_deferred: bool) {
    for group in groups {
        if let Some(replica) = host.groups.get_mut(group) {
            replica.checkpoints.stored.is_milestone_deferred = is_deferred;
        }
    }
}

/// Marks checkpoints that may not fit on the disk as failed until they have been written. The node
/// does not remember across restarts which ones actually failed.
fn resume_failed_checkpoints(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let may_not_fit = |it: &&Replica| {
        let bytes = it.checkpoints.stored.last_bytes() + it.checkpoints.stored.since();
        it.checkpoints.has_changed_size(it.machine())
            && !host.disk.space.account.has_space_for(bytes)
    };
    let groups = host.groups.awake().filter(may_not_fit).map(|it| it.log.sender.group);
    for group in Vec::from_iter(groups) {
        host.with_replica(now, out, group, |it, _| it.checkpoints.stored.request());
        host.disk.space.on_checkpoint_full(group, now, Duration::ZERO);
    }
}

/// Starts log maintenance, unless it would create a segment that there is no space for.
fn start_maintenance(host: &mut ReplicaHost, now: Time, ops: Vec<DiskOp>, out: &mut Vec<Action>) {
    if let [DiskOp::Create { file, size, .. }] = ops.as_slice()
        && (!host.disk.space.account.admits_segment(*size, host.disk.is_log_exhausted())
            || is_space_kept_for_checkpoint(host, *size))
    {
        let what = format!("create {file} of {size} bytes");
        let why =
            DiskError { what, why: "the remaining disk space is reserved".into(), full: true };
        let was_full = host.disk.space.is_full();
        host.disk.wal.on_maintenance(Err(why.clone()));
        host.disk.space.on_log_full(now, host.election_timeout());
        if !was_full {
            report_full_disk(host, now, why, out);
        }
        return;
    }
    if let [DiskOp::Create { size, .. }] = ops.as_slice() {
        host.disk.space.account.on_segment_created(*size);
    }
    out.push(Action::job(JobKind::Maintenance(ops.into())));
}

/// Returns true if a new segment of size `bytes` would use space that a previously failed
/// checkpoint needs. If only that checkpoint can truncate the log, the log must not take its space
/// first.
fn is_space_kept_for_checkpoint(host: &ReplicaHost, bytes: u64) -> bool {
    let Storage { space, wal, .. } = &host.disk;
    // No checkpoint can start while records are waiting for the segment.
    if !space.is_full() || wal.waits_for_segment() {
        return false;
    }
    let Some(usage) = space.account.usage() else { return false };
    let free = usage.free + usage.reserve;
    host.groups.iter().any(|(group, replica)| {
        let stored = &replica.checkpoints.stored;
        let needed = checkpoint_bytes(replica) + space.account.slack_bytes();
        // If the checkpoint does not fit even now, withholding the segment will not help. Only
        // further deletions can.
        let fits_only_without_segment = (needed..needed + bytes).contains(&free);
        (stored.is_missing_fallback() || wal.is_held_back_by(group))
            && space.has_failed(group)
            && (stored.is_writing() || fits_only_without_segment)
    })
}

fn on_measured(host: &mut ReplicaHost, now: Time, usage: Option<DiskUsage>, out: &mut Vec<Action>) {
    let was_full = host.disk.space.is_full();
    let pending = pending_writes(&host.groups, &host.disk);
    if host.disk.space.account.on_measured(now, usage, pending) {
        host.disk.space.on_reserve_removed();
    }
    if !was_full && host.disk.space.is_full() {
        report_full_disk(host, now, measured_as_full(&host.disk), out);
    }
}

fn measured_as_full(disk: &Storage) -> DiskError {
    let what = format!(
        "only {} bytes of disk space are free",
        disk.space.account.usage().map_or(0, |it| it.free)
    );
    DiskError {
        what,
        why: "not enough for the next checkpoint and the disk reserve".into(),
        full: true,
    }
}

/// Reports a full disk, notifies peers immediately, and transfers all leaderships. From now on, the
/// remaining log space is reserved for commands that free space.
fn report_full_disk(host: &mut ReplicaHost, now: Time, why: DiskError, out: &mut Vec<Action>) {
    out.push(Action::Note(Note::DiskFull { why }));
    send_heartbeats(host, now, out);
    host.disk.space.should_transfer_leadership(now, host.election_timeout());
    host.for_all_replicas(now, out, |it, turn| it.transfer_leadership(turn, None));
}

/// Returns true if the older checkpoint should be deleted to make space for a new one that does not
/// fit even without the reserve.
///
/// This temporarily leaves the node without a fallback checkpoint, so it is only done in two cases:
/// the state has shrunk and the new checkpoint will free space, or deletions have exhausted the
/// reserve and cannot continue until the log is truncated.
fn must_give_up_fallback(
    account: &DiskAccount,
    replica: &Replica,
    is_reserve_used_up: bool,
) -> bool {
    let Some(usage) = account.usage().filter(|it| it.reserve == 0) else { return false };
    let stored = &replica.checkpoints.stored;
    let older = stored.older().map_or(0, |it| it.contents.bytes());
    let needed = checkpoint_bytes(replica);
    let frees_space =
        is_clearly_less(stored.last_bytes(), stored.key_bytes()) && needed <= usage.free + older;
    // The slack covers the manifest and per-file overhead, which even an empty checkpoint needs.
    usage.free < needed + account.slack_bytes() && (frees_space || is_reserve_used_up)
}

/// Returns an upper bound on the size of a replica's next checkpoint, assuming that it moves no
/// values.
fn checkpoint_bytes(replica: &Replica) -> u64 {
    let new_values = unsaved_file_bytes(replica).min(2 * replica.machine().size().large);
    replica.checkpoints.stored.last_bytes() + new_values
}

/// Returns true if a replica should be checkpointed in this round. Writing a checkpoint requires
/// reading all of the one that it replaces. A large group that is not due therefore waits until it
/// pins a comparable amount of log, or until the disk is full.
fn belongs_in_round(disk: &Storage, replica: &Replica) -> bool {
    let Replica { checkpoints, log, .. } = replica;
    let group = log.sender.group;
    let is_useful = checkpoints.is_outdated(replica.machine()) || disk.wal.is_held_back_by(group);
    let is_worth_its_cost = || {
        checkpoints.cost(replica.machine())
            <= disk.wal.bytes_kept_by(group).max(disk.wal.segment_bytes())
    };
    is_useful
        && (checkpoints.is_due(replica.machine()) || disk.space.is_full() || is_worth_its_cost())
}

/// Returns true if the disk is full and checkpointing this group would remove garbage or release
/// log segments. Such a checkpoint would never become due on its own, because writes are blocked.
fn can_free_space(disk: &Storage, replica: &Replica) -> bool {
    // Only checkpoint to truncate the log if the log needs it. If an unnecessary checkpoint failed,
    // the disk would continue to count as full.
    let needs_log = disk.space.needs_shorter_log();
    disk.space.is_full()
        && replica.checkpoints.is_outdated(replica.machine())
        && (garbage_bytes(replica) > 0
            || replica.checkpoints.has_shrunk(replica.machine())
            || needs_log && disk.wal.is_held_back_by(replica.log.sender.group))
}

/// Reports that a previously full disk has free space again, if that is the case.
fn report_free_space(disk: &Storage, out: &mut Vec<Action>) {
    if !disk.space.is_full() {
        base::sometimes!(DiskSpaceFreed);
        out.push(Action::Note(Note::DiskHasSpace));
    }
}

/// Returns true if a shard has not finished moving to this node and there is another member that it
/// could be assigned to.
fn can_go_elsewhere(host: &ReplicaHost, group: GroupId) -> bool {
    let Some(metadata) = host.metadata() else { return false };
    metadata.keyspaces().shard(group).is_some_and(|shard| {
        !shard.is_complete_on(host.own.me)
            && metadata.members().all().any(|it| !shard.nodes.contains(&it.id))
    })
}
