//! Creates and removes local replicas until this node holds the shards that the metadata assigns to it.
//!
//! A shard can leave a node and come back, and the node can crash at any step. The new replica must neither use the
//! entries of the old one nor forget its vote. So each replica belongs to one assignment, identified by the metadata
//! index at which the node became a holder. Its first log record voids the earlier records and repeats their vote. That
//! record is durable before the first checkpoint is written, and a removal deletes the checkpoints before it releases
//! the log, so no crash leaves a checkpoint without its log.
//!
//! A repaired log does not record its assignment (see [`LogState`]). Its removal therefore begins with a tombstone, a
//! record that voids the log and keeps the vote. A node that finds one at startup deletes the checkpoints.
//!
//! So a log without a checkpoint belongs to a removed replica, unless its assignment is still in the current metadata.
//! Then the checkpoints were lost. The replica resumes if its log starts at index 1, because its first checkpoint follows from the
//! metadata. Otherwise the node stops: an empty replica could help to elect a leader that lacks committed writes.

use crate::disk::restore::restored;
use crate::disk::stable::{base_of, with_log};
use crate::event::{Action, Halt, RequestError};
use crate::host::ReplicaHost;
use crate::host::factory::NewReplica;
use crate::host::groups::Groups;
use crate::host::storage::Storage;
use crate::job::{JobKind, StoredCheckpoint};
use crate::pipeline::watch_table::WatchTable;
use crate::replica::Replica;
use crate::replica::log::state::{LogState, RetainedVote};
use crate::state::FIRST_ERA;
use crate::state::machine::GroupMachine;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{Ballot, GroupId, Incarnation, Index, Lsn, NodeId, Time, invariant};
use bytes::Bytes;
use consensus::contract::{Input, Stable};
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use consensus::protocol::Protocol;
use consensus::quorum::Voters;
use journal::checkpoint::Contents;
use journal::history::GroupRecovered;
use journal::record::{Record, RecordKind};
use journal::wal::Wal;
use metadata::keyspace::{ServiceKind, Shard};
use metadata::state::Metadata;
use model::UnknownOutcome;

/// How many first checkpoints are written together, and how many replicas are removed at one time.
const AT_ONCE: usize = 32;

/// The replicas that are being created or removed, and what remains of removed ones.
#[derive(Debug, Default)]
pub(crate) struct ShardReconciler {
    /// The applied index of the metadata at which the local replicas last matched it.
    reconciled: Index,
    /// The applied index at which the metadata was first current since the start. No later shard has had a replica here.
    first_current: Option<Index>,
    /// The last entry of the metadata that was on the disk before the start; `None` if that is unknown.
    last_stored_metadata: Option<Index>,
    /// None of these runs or is being cleared, and each has taken its vote out of `retained_votes` (I243).
    creating: BTreeMap<GroupId, Creation>,
    /// Removed replicas whose checkpoints are being deleted. None runs, and each has its vote in `retained_votes` (I243).
    clearing: BTreeMap<GroupId, RemovalStep>,
    /// The votes of removed replicas. They bind the node if it holds the shard again.
    retained_votes: BTreeMap<GroupId, RetainedVote>,
    /// The logs that the start has found without a checkpoint, until it is known whether their replicas were removed.
    orphans: BTreeMap<GroupId, Orphan>,
    /// The replicas that have lost their checkpoints and their log. Each is created again as one under repair.
    lost: BTreeSet<GroupId>,
}

/// A shard's log that had no checkpoint at startup.
#[derive(Debug)]
struct Orphan {
    state: LogState,
    log: GroupRecovered,
}

/// How far the removal of a replica's files has progressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RemovalStep {
    /// The tombstone at this position must be durable before the checkpoints are deleted.
    AwaitingTombstone(Lsn),
    /// The checkpoints can be deleted.
    Ready,
    /// A job is deleting the checkpoints.
    Deleting,
}

/// How far the creation of a replica's files has progressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CreationStep {
    /// The log must be durable up to this position before the first checkpoint is written.
    AwaitingRecord(Lsn),
    /// A job is writing the first checkpoint.
    WritingCheckpoint,
}

/// What the local metadata says about one shard and this node.
#[derive(Clone, Copy, Debug)]
struct AssignmentView {
    /// The index of the entry that assigned the shard to this node, if it is assigned.
    assignment: Option<Index>,
    /// The applied index of the metadata.
    applied: Index,
    /// Whether a leader has confirmed that the metadata has everything this node applied before its restart.
    is_current: bool,
    /// See [`ShardReconciler::last_stored_metadata`].
    last_stored: Option<Index>,
}

impl AssignmentView {
    /// Whether a log without a checkpoint may belong to a replica that the shard still counts on.
    ///
    /// This avoids waiting for a leader where it can, because a node with a full disk may need the log's segments before
    /// it can follow one.
    fn may_need(self, state: LogState) -> bool {
        match state {
            LogState::Assigned(index) | LogState::Reassigned(index) => {
                self.assignment == Some(index) || !self.is_current && index > self.applied
            }
            LogState::Repaired => {
                // The log does not name its assignment, but no replica can have run for one that this disk never stored.
                let was_stored = |index| self.last_stored.is_none_or(|last| index <= last);
                let has_applied_all = self.last_stored.is_some_and(|last| last <= self.applied);
                !(self.is_current || has_applied_all) || self.assignment.is_some_and(was_stored)
            }
            LogState::Permanent => true,
            LogState::Removed => false,
        }
    }
}

/// A replica that is being created: first a log record, then an empty checkpoint.
#[derive(Debug)]
struct Creation {
    /// The first members of a new shard; empty if this node joins an existing one.
    founders: Vec<NodeId>,
    service: ServiceKind,
    protocol: ProtocolKind,
    /// The index of the metadata entry that assigned the shard to this node.
    assignment: Index,
    retained: RetainedVote,
    step: CreationStep,
}

impl Creation {
    const fn is_writing(&self) -> bool {
        matches!(self.step, CreationStep::WritingCheckpoint)
    }

    /// A checkpoint without chunks stands for the empty state.
    fn first_checkpoint(&self, group: GroupId) -> Contents {
        let members = match self.founders.as_slice() {
            [] => Bytes::new(),
            founders => {
                let voters = Voters::majority(founders.iter().copied());
                Members::new(voters).since(self.assignment.0).encode()
            }
        };
        Contents {
            group,
            index: Index::ZERO,
            ballot: Ballot::ZERO,
            log_time: 0,
            chunks: Vec::new(),
            values: Vec::new(),
            service: self.service as u8,
            protocol: self.protocol as u8,
            members,
        }
    }
}

impl ShardReconciler {
    /// `logs` are the logs in `wal` of the groups that have no checkpoint.
    pub(crate) fn new(
        retained_votes: BTreeMap<GroupId, RetainedVote>,
        logs: BTreeMap<GroupId, GroupRecovered>,
        lost: BTreeSet<GroupId>,
        last_stored_metadata: Option<Index>,
        wal: &mut Wal,
    ) -> Self {
        let mut orphans = BTreeMap::new();
        for (group, mut log) in logs {
            let retained = retained_votes.get(&group);
            let state = retained.map_or(LogState::without_records(group), |it| it.state);
            if state == LogState::Removed {
                wal.release(group, Index(u64::MAX));
            } else if base_of(&log) > Index::ZERO {
                // No replica can start from these entries. They stay on disk, because the checkpoints may be put back.
                log.entries.clear();
                orphans.insert(group, Orphan { state, log });
            } else if log.entries.is_empty() {
                wal.release_held(group);
            } else {
                orphans.insert(group, Orphan { state, log });
            }
        }
        Self { last_stored_metadata, retained_votes, orphans, lost, ..Self::default() }
    }

    /// Stops the process on a violation.
    pub(super) fn validate(&self, host: &ReplicaHost) {
        invariant!(I243, self.in_transition().all(|group| !host.groups.has(group)));
        invariant!(I243, self.creating.keys().all(|it| !self.retained_votes.contains_key(it)));
        invariant!(I243, self.clearing.keys().all(|it| self.retained_votes.contains_key(it)));
        invariant!(I243, self.creating.values().filter(|it| it.is_writing()).count() <= AT_ONCE);
    }

    pub(super) fn reconcile(
        &mut self,
        host: &mut ReplicaHost,
        watches: &mut WatchTable,
        is_damaged: bool,
        out: &mut Vec<Action>,
    ) {
        let applied = host.metadata().map_or(Index::ZERO, Metadata::applied);
        if self.reconciled < applied {
            // After a start the metadata may still assign a shard that this node has given up since. A replica
            // created for it would get the incarnation of the removed one.
            let is_current =
                host.groups.get(GroupId::METADATA).is_some_and(|it| it.reads.has_recovered());
            let is_current = base::mutant!(BootstrapFromStaleMetadata, is_current, true);
            let obsolete = obsolete_replicas(host, is_current);
            self.forget_deleted(host);
            host.groups.forget_deleted();
            self.release_removed(host, is_current);
            if is_current {
                self.first_current.get_or_insert(applied);
                self.clear_unassigned_lost(host);
                self.create_missing(host, is_damaged);
            }
            // A node under repair replays old metadata, which may name an earlier replica of a shard that has returned.
            if is_current || !is_damaged {
                reassign_repaired_logs(host);
            }
            if is_current && obsolete.is_empty() && self.in_transition().next().is_none() {
                self.reconciled = applied;
            }
            for group in obsolete {
                self.maybe_remove(host, watches, group, out);
            }
        }
        self.delete_checkpoints(host, out);
        self.write_first_checkpoints(host, out);
    }

    /// The groups that have files on this node but no running replica.
    pub(super) fn in_transition(&self) -> impl Iterator<Item = GroupId> {
        self.clearing.keys().chain(self.creating.keys()).copied()
    }

    /// Whether an earlier process of this node may have had a replica of the shard.
    pub(super) fn may_have_held(&self, shard: &Shard) -> bool {
        self.first_current.is_none_or(|current| shard.made <= current)
    }

    fn is_creating(&self, group: GroupId) -> bool {
        self.creating.contains_key(&group)
    }

    /// Whether every shard that the current metadata assigns to this node has a running replica.
    pub(super) fn has_all(host: &ReplicaHost) -> bool {
        let is_current =
            host.groups.get(GroupId::METADATA).is_some_and(|it| it.reads.has_recovered());
        let is_missing =
            |shard: &Shard| shard.since(host.own.me).is_some() && !host.groups.has(shard.group);
        is_current && host.metadata().is_some_and(|it| !it.keyspaces().shards().any(is_missing))
    }

    /// Drops the votes and log records of deleted shards, once their checkpoints, which need the records, are gone.
    fn forget_deleted(&mut self, host: &mut ReplicaHost) {
        self.retained_votes.retain(|group, _| {
            let deleted = host.groups.is_gone(*group);
            let forget = deleted && !self.clearing.contains_key(group);
            if forget {
                host.disk.wal.delete(*group);
            }
            !forget
        });
    }

    /// Releases the logs without a checkpoint whose replicas the metadata does not assign to this node any more.
    fn release_removed(&mut self, host: &mut ReplicaHost, is_current: bool) {
        self.orphans.retain(|group, Orphan { state, log }| {
            let Some(metadata) = host.metadata() else { return true };
            let view = AssignmentView {
                assignment: metadata.keyspaces().shard(*group).and_then(|it| it.since(host.own.me)),
                applied: metadata.applied(),
                is_current,
                last_stored: self.last_stored_metadata,
            };
            let is_needed = view.may_need(*state) || self.creating.contains_key(group);
            if !is_needed {
                let retained = RetainedVote { state: *state, promise: log.vote.take() };
                match maybe_write_tombstone(host, *group, &retained) {
                    Some(lsn) => {
                        self.clearing.insert(*group, RemovalStep::AwaitingTombstone(lsn));
                    }
                    None => host.disk.wal.release_held(*group),
                }
            }
            is_needed
        });
    }

    /// Deletes the damaged checkpoints of lost replicas whose shards have left this node. No new replica will replace those
    /// files, and a key rotation would wait for them.
    fn clear_unassigned_lost(&mut self, host: &mut ReplicaHost) {
        for group in self.lost.clone() {
            let Some(keyspaces) = host.metadata().map(Metadata::keyspaces) else { return };
            let is_assigned =
                keyspaces.shard(group).is_some_and(|it| it.since(host.own.me).is_some());
            if !is_assigned && !self.is_creating(group) {
                self.lost.remove(&group);
                if !self.clearing.contains_key(&group) {
                    let retained = RetainedVote::without_records(group);
                    let retained = self.retained_votes.entry(group).or_insert(retained);
                    self.clearing.insert(group, begin_removal(host, group, retained));
                }
            }
        }
    }

    /// Begins to create the assigned replicas that are missing. That includes a shard which is already moving
    /// away: only its first members can start it.
    fn create_missing(&mut self, host: &mut ReplicaHost, is_damaged: bool) {
        let Some(keyspaces) = host.metadata().map(Metadata::keyspaces) else { return };
        let exists = |group| {
            host.groups.has(group) || self.is_creating(group) || self.clearing.contains_key(&group)
        };
        let missing = |shard: &Shard| {
            let since = shard.since(host.own.me).filter(|_| !exists(shard.group))?;
            let has_log = self.orphans.contains_key(&shard.group) && !is_damaged;
            let may_be_lost = is_damaged && Some(shard.made) <= self.first_current;
            let founds = since == shard.made && (has_log || !may_have_founded(shard, may_be_lost));
            let founders = if founds { shard.founders.clone() } else { Vec::new() };
            let keyspace = keyspaces.of_shard(shard.group)?;
            Some((shard.group, keyspace.service, keyspace.protocol, founders, since))
        };
        let missing: Vec<_> = keyspaces.shards().filter_map(missing).collect();
        for (group, service, protocol, founders, assignment) in missing {
            let orphan = self.orphans.get(&group);
            if orphan.is_some_and(|it| base_of(&it.log) > Index::ZERO) {
                host.halt.get_or_insert(Halt::LostReplica(group));
                return;
            }
            let retained = self.retained_votes.remove(&group);
            let RetainedVote { state: last_state, mut promise } =
                retained.unwrap_or_else(|| RetainedVote::without_records(group));
            let state = orphan.map_or(LogState::Assigned(assignment), |it| it.state);
            // A log of this very assignment is resumed even if it has no entries: under Zab its vote also records the
            // epoch whose empty history it has acknowledged.
            if orphan.is_none() && last_state != state {
                // A vote that this version cannot decode is kept as it is.
                promise =
                    base::mutant!(OldReplicaVoteForgotten, promise, None).map(|(ballot, body)| {
                        (ballot, Protocol::without_log(protocol, &body).unwrap_or(body))
                    });
                append_first_record(host, group, state, promise.clone());
            }
            let retained = RetainedVote { state, promise };
            let step = CreationStep::AwaitingRecord(host.disk.wal.last_lsn());
            self.creating.insert(
                group,
                Creation { founders, service, protocol, assignment, retained, step },
            );
        }
    }

    /// A new replica begins with an empty checkpoint, so that its members are known after a crash. One batch is
    /// written at a time, so the files of the log never wait for more than one.
    pub(super) fn write_first_checkpoints(&mut self, host: &ReplicaHost, out: &mut Vec<Action>) {
        if self.creating.values().any(Creation::is_writing) {
            return;
        }
        let mut batch = Vec::new();
        for (group, creation) in &mut self.creating {
            if let CreationStep::AwaitingRecord(lsn) = creation.step
                && lsn <= host.disk.durable()
                && batch.len() < AT_ONCE
            {
                creation.step = CreationStep::WritingCheckpoint;
                batch.push(creation.first_checkpoint(*group));
            }
        }
        if !batch.is_empty() {
            out.push(Action::job(JobKind::create(&host.own.owner, host.disk.wal.key(), batch)));
        }
    }

    /// The disk has no space for a checkpoint of `group`. If that was its first one, the replicas of its batch are
    /// created again later, with the same votes.
    pub(crate) fn cancel_creation(&mut self, group: GroupId) {
        if self.is_creating(group) {
            let batch: BTreeMap<_, _>;
            (batch, self.creating) = core::mem::take(&mut self.creating)
                .into_iter()
                .partition(|(_, it)| it.is_writing());
            self.retained_votes.extend(batch.into_iter().map(|(group, it)| (group, it.retained)));
        }
    }

    /// Starts a replica whose first checkpoint is on disk.
    pub(super) fn start_replica(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        kept: StoredCheckpoint,
        non_voting: bool,
        is_damaged: bool,
        out: &mut Vec<Action>,
    ) {
        let group = kept.contents.group;
        let Some(Creation { retained, service, founders, protocol, .. }) =
            self.creating.remove(&group)
        else {
            return;
        };
        invariant!(I243, !host.groups.has(group));
        let first = Members::new(Voters::majority([]));
        let state = restored(GroupMachine::new(group, service), kept, None, Vec::new());
        let vote = retained.promise.as_ref().map(|(_, body)| body.clone());
        let mut stable = Stable { vote, durable: host.disk.durable(), ..Stable::default() };
        let orphan = self.orphans.remove(&group);
        let is_new = orphan.is_none();
        if let Some(Orphan { log, .. }) = orphan {
            let Ok(resumed) = with_log(stable, protocol, log) else {
                host.halt.get_or_insert(Halt::LostReplica(group));
                return;
            };
            stable = resumed;
        }
        let healing = self.lost.remove(&group) && is_damaged;
        let new = NewReplica { group, state, stable, first, non_voting, healing, retained };
        match host.factory.replica(new, &mut host.prng, now) {
            Ok(replica) => host.groups.insert(group, replica),
            Err(why) => invariant!(I148, false, "{group} is new and cannot begin: {why}"),
        }
        // The preferred leader campaigns before the timers of the others expire, which saves a transfer.
        let shard = host.metadata().and_then(|it| it.keyspaces().shard(group));
        if is_new && !founders.is_empty() && shard.is_some_and(|it| it.leader == host.own.me) {
            host.with_replica(now, out, group, |it, turn| it.step(turn, Input::Campaign));
        }
    }

    /// Removes a replica unless it is busy with a checkpoint. Its requests get an error that makes clients retry:
    /// the shard has moved, or a new keyspace may have the same name. Its watches follow a shard that has moved.
    fn maybe_remove(
        &mut self,
        host: &mut ReplicaHost,
        watches: &mut WatchTable,
        group: GroupId,
        out: &mut Vec<Action>,
    ) {
        if host
            .groups
            .get(group)
            .is_none_or(|it| !it.checkpoints.is_idle() || it.checkpoints.is_being_scrubbed)
        {
            return;
        }
        let Some(mut replica) = host.groups.remove(group) else { return };
        let why = RequestError::Unknown(UnknownOutcome::LeaderChanged);
        for id in host.requests.of(group) {
            host.requests.fail(id, why);
        }
        if host.groups.is_gone(group) {
            watches.on_gone(&host.groups, |it| it == group, replica.log.term(), out);
        } else {
            watches.relay(group, &mut replica.watches);
            host.groups.on_shown(group, replica.machine().applied());
        }
        replica.checkpoints.stored.value_chunks.in_use().for_each(|it| it.mark_deleted());
        let (retained, machine) = replica.into_parts();
        self.clearing.insert(group, begin_removal(host, group, &retained));
        self.retained_votes.insert(group, retained);
        out.push(Action::job(JobKind::drop_state(machine)));
    }

    /// Removes an idle replica of a shard that stays assigned to this node. It is then created again as one under repair. The
    /// tombstone is needed because the new replica has the same assignment, so its records would not void the old ones.
    pub(super) fn discard(
        &mut self,
        host: &mut ReplicaHost,
        watches: &mut WatchTable,
        now: Time,
        group: GroupId,
        out: &mut Vec<Action>,
    ) {
        self.maybe_remove(host, watches, group, out);
        invariant!(I250, !host.groups.has(group));
        let Some(retained) = self.retained_votes.get_mut(&group) else { return };
        // The new replica keeps only the part of the vote that does not describe the voided log.
        retained.state = LogState::Removed;
        let tombstone = void_log(host, now, group, retained.promise.clone());
        self.clearing.insert(group, RemovalStep::AwaitingTombstone(tombstone));
        self.lost.insert(group);
        self.reconciled = Index::ZERO;
    }

    /// Begins to delete the checkpoints of the removed replicas that wait for no tombstone.
    fn delete_checkpoints(&mut self, host: &ReplicaHost, out: &mut Vec<Action>) {
        let mut groups = BTreeSet::new();
        for (group, step) in &mut self.clearing {
            let is_ready = match *step {
                RemovalStep::AwaitingTombstone(lsn) => lsn <= host.disk.durable(),
                RemovalStep::Ready => true,
                RemovalStep::Deleting => false,
            };
            if is_ready {
                *step = RemovalStep::Deleting;
                groups.insert(*group);
            }
        }
        if !groups.is_empty() {
            out.push(Action::job(JobKind::Clear(groups, None)));
        }
    }

    /// The checkpoints of these groups are deleted, so their log can be released. In the opposite order a crash
    /// would leave checkpoints that seem to have lost their log.
    pub(crate) fn on_cleared(&mut self, disk: &mut Storage, groups: BTreeSet<GroupId>) {
        for group in groups {
            let step = self.clearing.remove(&group);
            invariant!(I243, step == Some(RemovalStep::Deleting) && !self.is_creating(group));
            disk.wal.release(group, Index(u64::MAX));
        }
    }
}

/// The first step of removing a replica's files.
///
/// The removal ends by releasing the group's whole log, and only a change of incarnation cancels that release. So a repaired
/// log needs its tombstone even if it has no records, or the entries of the next replica would count as released.
fn begin_removal(host: &mut ReplicaHost, group: GroupId, retained: &RetainedVote) -> RemovalStep {
    maybe_write_tombstone(host, group, retained)
        .map_or(RemovalStep::Ready, RemovalStep::AwaitingTombstone)
}

/// Voids the log of a removed replica if it is a repaired one and the shard can return. Returns the record's position.
fn maybe_write_tombstone(
    host: &mut ReplicaHost,
    group: GroupId,
    retained: &RetainedVote,
) -> Option<Lsn> {
    if !retained.state.needs_tombstone() || host.groups.is_gone(group) {
        return None;
    }
    Some(append_first_record(host, group, LogState::Removed, retained.promise.clone()))
}

/// Voids the log of a discarded replica, and returns the position of the tombstone.
pub(super) fn void_log(
    host: &mut ReplicaHost,
    now: Time,
    group: GroupId,
    promise: Option<(Ballot, Bytes)>,
) -> Lsn {
    // This replaces a commit index that the log has not written yet, which would be attributed to the next replica.
    let tombstone = LogState::Removed.in_records(host.own.owner.incarnation);
    host.disk.wal.committed(now, group, tombstone, Index::ZERO);
    append_first_record(host, group, LogState::Removed, promise)
}

/// Begins a log in the given state. The record voids the group's earlier ones, so it must repeat their vote.
pub(super) fn append_first_record(
    host: &mut ReplicaHost,
    group: GroupId,
    state: LogState,
    promise: Option<(Ballot, Bytes)>,
) -> Lsn {
    let incarnation = state.in_records(host.own.owner.incarnation);
    let empty = RecordKind::Restore { index: Index::ZERO, ballot: Ballot::ZERO, keep: false };
    let (kind, body) = match promise {
        Some((ballot, body)) => (RecordKind::Vote { ballot }, body),
        None => (empty, Bytes::new()),
    };
    host.disk.wal.append(Record { group, incarnation, era: FIRST_ERA, kind, body })
}

/// Whether a founder without a replica must assume that it has lost one, and would found a second, empty shard.
fn may_have_founded(shard: &Shard, may_be_lost: bool) -> bool {
    let has_moved_with_all = shard.founders.len() <= 2 && shard.settled > shard.made;
    // A lone founder would ask no other node, and serve the empty shard at once.
    has_moved_with_all || may_be_lost && shard.founders.len() == 1
}

/// The next local replicas of shards that have moved away or were deleted.
fn obsolete_replicas(host: &ReplicaHost, is_current: bool) -> Vec<GroupId> {
    let Some(metadata) = host.metadata() else { return Vec::new() };
    let me = host.own.me;
    let keyspaces = metadata.keyspaces();
    let has_moved = |(group, replica): &(GroupId, &Replica)| {
        // A node that leaves the cluster is needed until every group has notified it.
        let Some(shard) = keyspaces.shard(*group).filter(|_| metadata.members().has(me)) else {
            return false;
        };
        let (LogState::Assigned(created) | LogState::Reassigned(created)) = replica.log.state()
        else {
            // A repaired log may belong to any assignment of this shard.
            return is_current && shard.since(me).is_none();
        };
        let moved = shard.since(me) != Some(created) && created <= metadata.applied();
        base::mutant!(ReplicaRemovedBeforeMove, moved, !shard.nodes.contains(&me))
    };
    let moved = host.groups.range(GroupId::DEFAULT.next()..).filter(has_moved).take(AT_ONCE);
    let deleted = host.groups.iter().filter(|(group, _)| keyspaces.is_gone(*group)).take(AT_ONCE);
    moved.chain(deleted).map(|(group, _)| group).collect()
}

/// Tells each replica with a repaired log which assignment it serves.
fn reassign_repaired_logs(host: &mut ReplicaHost) {
    let shards = host.groups.range(GroupId::DEFAULT.next()..);
    let lost = shards.filter(|(_, it)| it.log.state() == LogState::Repaired);
    let assigned = |group| host.metadata()?.keyspaces().shard(group)?.since(host.own.me);
    let lost: Vec<_> = lost.filter_map(|(group, _)| Some((group, assigned(group)?))).collect();
    for (group, since) in lost {
        if let Some(replica) = host.groups.get_mut(group) {
            replica.log.reassign(since);
        }
    }
}

/// Whether a message comes from a replica that its shard has removed, or that does not know its incarnation yet.
pub(crate) fn is_stale_sender(
    groups: &Groups,
    group: GroupId,
    from: NodeId,
    incarnation: Incarnation,
) -> bool {
    let Some(metadata) = groups.metadata() else { return false };
    let shard = metadata.keyspaces().shard(group);
    let assigned = shard.and_then(|shard| shard.since(from)).map_or(0, |since| since.0);
    // Either the local metadata or the group's log may be behind.
    let named = groups.get(group).map_or(0, |replica| replica.log.members().incarnation(from));
    incarnation.0 < assigned.max(named) || metadata.members().incarnation(from) == Some(incarnation)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that has no leader, and has applied the metadata up to `applied`. Its disk had the entries up to 10.
    fn without_leader(assignment: Option<u64>, applied: u64) -> AssignmentView {
        AssignmentView {
            assignment: assignment.map(Index),
            applied: Index(applied),
            is_current: false,
            last_stored: Some(Index(10)),
        }
    }

    #[test]
    fn an_assigned_log_is_needed_until_the_metadata_shows_the_end_of_its_assignment() {
        let state = LogState::Assigned(Index(7));
        assert!(without_leader(None, 6).may_need(state), "the assignment is not applied yet");
        assert!(without_leader(Some(7), 10).may_need(state));
        assert!(!without_leader(None, 8).may_need(state));
        assert!(!without_leader(Some(9), 9).may_need(state), "the shard has left and returned");
    }

    /// Such a log was released only with a leader, which a node with a full disk may need those segments to follow.
    #[test]
    fn a_repaired_log_is_released_without_a_leader_once_all_stored_metadata_is_applied() {
        let state = LogState::Repaired;
        assert!(!without_leader(None, 10).may_need(state));
        assert!(!without_leader(Some(11), 11).may_need(state), "a replica that has never run here");
        assert!(without_leader(Some(7), 10).may_need(state));
        assert!(without_leader(None, 9).may_need(state), "entry 10 may assign the shard");
        let under_repair = AssignmentView { last_stored: None, ..without_leader(None, 10) };
        assert!(under_repair.may_need(state));
        assert!(!AssignmentView { is_current: true, ..under_repair }.may_need(state));
    }
}
