//! Creates and removes local replicas until this node holds exactly the shards that the metadata
//! assigns to it.
//!
//! # Assignments
//!
//! A shard can move off a node and later move back, and the node can crash at any point in between.
//! The new replica must not reuse the old replica's log entries, but it must still honour the old
//! replica's vote. Each replica therefore belongs to a single *assignment*, identified by the index
//! of the metadata entry that assigned the shard to this node. A replica's first log record
//! invalidates all earlier records for the group, and carries their vote forward.
//!
//! # Crash safety
//!
//! Creation and removal are ordered so that a crash never leaves a checkpoint without its log:
//!
//! ```text
//!   create:  sync the first log record --> write an empty checkpoint --> start the replica
//!   remove:  stop the replica --> delete its checkpoints --> release its log
//! ```
//!
//! If a rebuild has replaced the shard, its files stay until a quorum has a checkpoint of each new
//! shard, and so does this node if it is a holder. Until then, they may be all that
//! `recover quorum` can use.
//!
//! A repaired log does not record its assignment (see [`LogState`]). Its removal therefore starts
//! with a *tombstone*, a record that invalidates the log but preserves the vote. A node that finds
//! a tombstone at startup deletes the checkpoints.
//!
//! It follows that a log without a checkpoint belongs to a removed replica, unless its assignment
//! is still in the current metadata. In that case the checkpoints have been lost. If the log starts
//! at index 1, the replica can resume, because its initial checkpoint can be derived from the
//! metadata. Otherwise the node stops, because an empty replica could help elect a leader that is
//! missing committed writes.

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
use base::{Ballot, GroupId, Incarnation, Index, KeyspaceId, Lsn, NodeId, Time, invariant};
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
use metadata::keyspace::{Keyspace, ServiceKind, Shard};
use metadata::state::Metadata;
use model::UnknownOutcome;

/// The maximum number of replicas that are created or removed in one batch.
const BATCH_MAX: usize = 32;

/// Tracks the replicas that are being created or removed, and the state left behind by removed
/// ones.
#[derive(Debug, Default)]
pub(crate) struct ShardReconciler {
    /// The applied index of the metadata when the local replicas last matched the metadata.
    reconciled: Index,
    /// The applied index at which the metadata was first confirmed to be current after startup.
    /// Shards created after this index cannot have had a replica here before.
    first_current: Option<Index>,
    /// The index of the last metadata entry that was on disk at startup, or `None` if it is
    /// unknown.
    last_stored_metadata: Option<Index>,
    /// The replicas being created. None of them is running or in `clearing`, and their votes have
    /// been moved out of `retained_votes` (I243).
    creating: BTreeMap<GroupId, Creation>,
    /// Removed replicas whose checkpoints are being deleted. None of them is running, and their
    /// votes are in `retained_votes` (I243).
    clearing: BTreeMap<GroupId, RemovalStep>,
    /// The votes of removed replicas. The node must honour them if the shard is assigned to it
    /// again.
    retained_votes: BTreeMap<GroupId, RetainedVote>,
    /// Logs that were found without a checkpoint at startup. They are kept until it is known
    /// whether their replicas were removed.
    orphans: BTreeMap<GroupId, Orphan>,
    /// Replicas that have lost both their checkpoints and their log. They are recreated empty and
    /// then repaired from peers.
    lost: BTreeSet<GroupId>,
}

/// A shard's log that had no checkpoint at startup.
#[derive(Debug)]
struct Orphan {
    state: LogState,
    log: GroupRecovered,
}

/// The progress of deleting a replica's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RemovalStep {
    /// The tombstone at this position must be durable before the checkpoints are deleted.
    AwaitingTombstone(Lsn),
    /// The files are kept until the shards that replace them in this keyspace are durable.
    AwaitingReplacement(KeyspaceId),
    /// The checkpoints can be deleted.
    Ready,
    /// A job is deleting the checkpoints.
    Deleting,
}

/// The progress of creating a replica's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CreationStep {
    /// The log must be durable up to this position before the first checkpoint is written.
    AwaitingRecord(Lsn),
    /// A job is writing the first checkpoint.
    WritingCheckpoint,
}

/// The state of one shard's assignment to this node, according to the local metadata.
#[derive(Clone, Copy, Debug)]
struct AssignmentView {
    /// The index of the entry that assigned the shard to this node, if it is assigned.
    assignment: Option<Index>,
    /// The applied index of the metadata.
    applied: Index,
    /// Whether a leader has confirmed that the local metadata includes everything that this node
    /// had applied before it restarted.
    is_current: bool,
    /// See [`ShardReconciler::last_stored_metadata`].
    last_stored: Option<Index>,
}

impl AssignmentView {
    /// Returns true if a log without a checkpoint may belong to a replica that the shard still
    /// depends on.
    ///
    /// Where possible, this decides without waiting for a metadata leader. A node with a full disk
    /// may have to reclaim the log's segments before it can follow a leader at all.
    fn may_need(self, state: LogState) -> bool {
        match state {
            LogState::Assigned(index) | LogState::Reassigned(index) => {
                self.assignment == Some(index) || !self.is_current && index > self.applied
            }
            LogState::Unassigned => {
                // The log does not record its assignment. However, a replica cannot have run under
                // an assignment that never reached this disk.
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
    /// The initial members of a new shard, or empty if this node is joining an existing shard.
    initial_members: Vec<NodeId>,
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

    /// Returns the replica's initial checkpoint, which has no chunks and represents the empty
    /// state.
    fn first_checkpoint(&self, group: GroupId) -> Contents {
        let members = match self.initial_members.as_slice() {
            [] => Bytes::new(),
            initial_members => {
                let voters = Voters::majority(initial_members.iter().copied());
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
    /// Creates the reconciler at startup. `logs` contains the logs in `wal` of all groups that have
    /// no checkpoint.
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
                // A replica cannot start from these entries alone. Keep them on disk in case the
                // checkpoints are restored.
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

    /// Panics if an invariant is violated.
    pub(super) fn validate(&self, host: &ReplicaHost) {
        invariant!(I243, self.in_transition().all(|group| !host.groups.has(group)));
        invariant!(I243, self.creating.keys().all(|it| !self.retained_votes.contains_key(it)));
        invariant!(I243, self.clearing.keys().all(|it| self.retained_votes.contains_key(it)));
        invariant!(I243, self.creating.values().filter(|it| it.is_writing()).count() <= BATCH_MAX);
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
            // Right after startup, the metadata may still show an assignment that this node has
            // since given up. A replica created for it would reuse the incarnation of the removed
            // replica.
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
            // A node under repair replays old metadata. If a shard has moved away and back, that
            // metadata may refer to an earlier replica.
            if is_current || !is_damaged {
                reassign_repaired_logs(host);
            }
            if is_current && obsolete.is_empty() && self.in_transition().next().is_none() {
                self.reconciled = applied;
            }
            for group in obsolete {
                if !watches.is_handing_over(group) {
                    self.maybe_remove(host, watches, group, out);
                }
            }
        }
        self.delete_checkpoints(host, out);
        self.write_first_checkpoints(host, out);
    }

    /// Returns the groups that have files on this node but no running replica.
    pub(super) fn in_transition(&self) -> impl Iterator<Item = GroupId> {
        self.clearing.keys().chain(self.creating.keys()).copied()
    }

    /// Like [`Self::in_transition`], but without the replaced shards that are being kept.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = GroupId> {
        let is_kept = |it: &GroupId| {
            matches!(self.clearing.get(it), Some(RemovalStep::AwaitingReplacement(_)))
        };
        self.in_transition().filter(move |it| !is_kept(it))
    }

    /// Returns true if this node may have had a replica of the shard before its last restart.
    pub(super) fn may_have_held(&self, shard: &Shard) -> bool {
        self.first_current.is_none_or(|current| shard.made <= current)
    }

    fn is_creating(&self, group: GroupId) -> bool {
        self.creating.contains_key(&group)
    }

    /// Returns true if the metadata is current and every shard that it assigns to this node has a
    /// running replica.
    pub(super) fn has_all(host: &ReplicaHost) -> bool {
        let is_current =
            host.groups.get(GroupId::METADATA).is_some_and(|it| it.reads.has_recovered());
        let is_missing =
            |shard: &Shard| shard.since(host.own.me).is_some() && !host.groups.has(shard.group);
        is_current && host.metadata().is_some_and(|it| !it.keyspaces().shards().any(is_missing))
    }

    /// Drops the votes and log records of deleted shards. This waits until their checkpoints are
    /// gone, because the checkpoints depend on those records.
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

    /// Releases orphaned logs whose shards are no longer assigned to this node.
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

    /// Deletes the damaged checkpoints of lost replicas whose shards have moved off this node. No
    /// new replica will overwrite these files, so they would otherwise block key rotation.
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

    /// Starts creating the replicas that are assigned to this node but do not exist yet. This
    /// includes shards that are already moving away, because only a shard's initial members can
    /// bootstrap it.
    fn create_missing(&mut self, host: &mut ReplicaHost, is_damaged: bool) {
        let Some(keyspaces) = host.metadata().map(Metadata::keyspaces) else { return };
        let exists = |group| {
            host.groups.has(group) || self.is_creating(group) || self.clearing.contains_key(&group)
        };
        let missing = |shard: &Shard| {
            let since = shard.since(host.own.me).filter(|_| !exists(shard.group))?;
            let has_log = self.orphans.contains_key(&shard.group) && !is_damaged;
            let may_be_lost = is_damaged && Some(shard.made) <= self.first_current;
            let bootstraps =
                since == shard.made && (has_log || !may_have_bootstrapped(shard, may_be_lost));
            let initial_members =
                if bootstraps { shard.initial_members.clone() } else { Vec::new() };
            let keyspace = keyspaces.of_shard(shard.group)?;
            Some((shard.group, keyspace.service, keyspace.protocol, initial_members, since))
        };
        let missing: Vec<_> = keyspaces.shards().filter_map(missing).collect();
        for (group, service, protocol, initial_members, assignment) in missing {
            let orphan = self.orphans.get(&group);
            if orphan.is_some_and(|it| base_of(&it.log) > Index::ZERO) {
                host.halt.get_or_insert(Halt::MissingCheckpoints(group));
                return;
            }
            let retained = self.retained_votes.remove(&group);
            let RetainedVote { state: last_state, mut promise } =
                retained.unwrap_or_else(|| RetainedVote::without_records(group));
            let state = orphan.map_or(LogState::Assigned(assignment), |it| it.state);
            // A log from the same assignment is resumed even if it has no entries. Under Zab, its
            // vote also records the epoch whose empty history the replica acknowledged.
            if orphan.is_none() && last_state != state {
                // A vote that this version cannot decode is preserved unchanged.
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
                Creation { initial_members, service, protocol, assignment, retained, step },
            );
        }
    }

    /// Writes the empty initial checkpoints of new replicas, so that their membership survives a
    /// crash. Only one batch is written at a time, so log maintenance never waits behind more than
    /// one.
    pub(super) fn write_first_checkpoints(&mut self, host: &ReplicaHost, out: &mut Vec<Action>) {
        if self.creating.values().any(Creation::is_writing) {
            return;
        }
        // No other node could supply the entry that created the shard if its record were damaged.
        let sole =
            host.groups.get(GroupId::METADATA).filter(|it| it.log.members().is_alone(it.log.me));
        let is_saved =
            |entry| sole.is_none_or(|it| !it.checkpoints.stored.has_unsaved_milestone_up_to(entry));
        let mut batch = Vec::new();
        for (group, creation) in &mut self.creating {
            if let CreationStep::AwaitingRecord(lsn) = creation.step
                && is_saved(creation.assignment)
                && lsn <= host.disk.durable()
                && batch.len() < BATCH_MAX
            {
                creation.step = CreationStep::WritingCheckpoint;
                batch.push(creation.first_checkpoint(*group));
            }
        }
        if !batch.is_empty() {
            out.push(Action::job(JobKind::create(&host.own.owner, host.disk.wal.key(), batch)));
        }
    }

    /// Handles a checkpoint of `group` that failed because the disk is full. If it was the initial
    /// checkpoint, all replicas in its batch are created again later with the same votes.
    pub(crate) fn cancel_creation(&mut self, group: GroupId) {
        if self.is_creating(group) {
            let batch: BTreeMap<_, _>;
            (batch, self.creating) = core::mem::take(&mut self.creating)
                .into_iter()
                .partition(|(_, it)| it.is_writing());
            self.retained_votes.extend(batch.into_iter().map(|(group, it)| (group, it.retained)));
        }
    }

    /// Starts a replica whose initial checkpoint has been written.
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
        let Some(Creation { retained, service, initial_members, protocol, .. }) =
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
                host.halt.get_or_insert(Halt::MissingCheckpoints(group));
                return;
            };
            stable = resumed;
        }
        let repairing = self.lost.remove(&group) && is_damaged;
        let new = NewReplica { group, state, stable, first, non_voting, repairing, retained };
        match host.factory.replica(new, &mut host.prng, now) {
            Ok(replica) => host.groups.insert(group, replica),
            Err(why) => {
                invariant!(I148, false, "failed to start the new replica of {group}: {why}")
            }
        }
        // The preferred leader campaigns before the other replicas time out, which avoids a
        // leadership transfer later.
        let shard = host.metadata().and_then(|it| it.keyspaces().shard(group));
        if is_new && !initial_members.is_empty() && shard.is_some_and(|it| it.leader == host.own.me)
        {
            host.with_replica(now, out, group, |it, turn| it.step(turn, Input::Campaign));
        }
    }

    /// Removes a replica unless a job is using its checkpoints.
    ///
    /// Its pending requests fail with an error that makes clients retry, since the shard may have
    /// moved or a new keyspace may have the same name. If the shard has moved, its watches continue
    /// through a relay.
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
        let replaced =
            host.metadata().and_then(|it| it.rebuilds().replaced().find(|it| it.contains(group)));
        let step = match base::mutant!(OldShardsDeletedAtSwitch, replaced, None) {
            Some(old) => RemovalStep::AwaitingReplacement(old.keyspace),
            None => begin_removal(host, group, &retained),
        };
        self.clearing.insert(group, step);
        self.retained_votes.insert(group, retained);
        out.push(Action::job(JobKind::drop_state(machine)));
    }

    /// Removes an idle replica whose shard is still assigned to this node, so that it can be
    /// recreated and repaired from peers. This needs a tombstone, because the new replica has the
    /// same assignment and its records would not invalidate the old ones.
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
        // The new replica keeps the vote, except for any part that describes the invalidated log.
        retained.state = LogState::Removed;
        let tombstone = void_log(host, now, group, retained.promise.clone());
        self.clearing.insert(group, RemovalStep::AwaitingTombstone(tombstone));
        self.lost.insert(group);
        self.reconciled = Index::ZERO;
    }

    /// Starts deleting the checkpoints of removed replicas, except those whose tombstones are not
    /// durable yet.
    fn delete_checkpoints(&mut self, host: &ReplicaHost, out: &mut Vec<Action>) {
        let mut groups = BTreeSet::new();
        let mut verdicts = BTreeMap::new();
        for (group, step) in &mut self.clearing {
            let is_ready = match *step {
                RemovalStep::AwaitingTombstone(lsn) => lsn <= host.disk.durable(),
                RemovalStep::AwaitingReplacement(id) => {
                    // The shard's log keeps all later segments, which must not fill the disk.
                    !host.disk.space.account.has_space_for(host.disk.wal.bytes_kept_by(*group))
                        || *verdicts
                            .entry(id)
                            .or_insert_with(|| may_delete_replaced_shards(host, id))
                }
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

    /// Releases the logs of groups whose checkpoints have been deleted. If the order were reversed,
    /// a crash could leave checkpoints that appear to have lost their log.
    pub(crate) fn on_cleared(&mut self, disk: &mut Storage, groups: BTreeSet<GroupId>) {
        for group in groups {
            let step = self.clearing.remove(&group);
            invariant!(I243, step == Some(RemovalStep::Deleting) && !self.is_creating(group));
            disk.wal.release(group, Index(u64::MAX));
        }
    }
}

/// Returns true if this node has checkpoints of all of a keyspace's shards that it is to hold.
pub(super) fn has_stored(host: &ReplicaHost, keyspace: &Keyspace) -> bool {
    let is_stored =
        |it: &Replica| host.groups.is_filled(it) && it.checkpoints.stored.has_milestone();
    let mut own = keyspace.shards.iter().filter(|it| it.since(host.own.me).is_some());
    own.all(|shard| host.groups.get(shard.group).is_some_and(is_stored))
}

/// Returns true if a quorum and this node have checkpoints of the keyspace's current shards, or if
/// this node needs the space of the replaced ones.
fn may_delete_replaced_shards(host: &ReplicaHost, id: KeyspaceId) -> bool {
    let Some(keyspace) = host.groups.keyspace(id) else { return true };
    let space = &host.disk.space;
    let is_released = host.groups.get(GroupId::METADATA).is_some_and(|it| {
        let rebuilds = it.machine().metadata().map(|it| it.rebuilds());
        rebuilds.is_none_or(|it| it.unreleased().all(|(it, _)| it != id))
            && !it.checkpoints.stored.has_unsaved_milestone()
    });
    let lacks_space = |group| {
        let stored = host.groups.get(group).map(|it| &it.checkpoints.stored);
        space.account.has_rejected(group)
            || stored.is_some_and(|it| it.is_milestone_deferred && !it.has_milestone())
    };
    space.is_full()
        || keyspace.shards.iter().any(|it| lacks_space(it.group))
        || is_released && has_stored(host, keyspace)
}

/// Starts removing a replica's files, and returns the first step.
///
/// A removal ends by releasing the group's entire log, and that release stays in effect until the
/// incarnation changes. A repaired log therefore needs a tombstone even if it has no records.
/// Otherwise the next replica's entries would be treated as released.
fn begin_removal(host: &mut ReplicaHost, group: GroupId, retained: &RetainedVote) -> RemovalStep {
    maybe_write_tombstone(host, group, retained)
        .map_or(RemovalStep::Ready, RemovalStep::AwaitingTombstone)
}

/// Writes a tombstone if the removed replica has a repaired log and its shard could move back to
/// this node. Returns the tombstone's LSN.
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

/// Invalidates the log of a discarded replica, and returns the tombstone's LSN.
pub(super) fn void_log(
    host: &mut ReplicaHost,
    now: Time,
    group: GroupId,
    promise: Option<(Ballot, Bytes)>,
) -> Lsn {
    // Overwrite any commit index that has not been written yet. It would otherwise be attributed to
    // the next replica.
    let tombstone = LogState::Removed.in_records(host.own.owner.incarnation);
    host.disk.wal.committed(now, group, tombstone, Index::ZERO);
    append_first_record(host, group, LogState::Removed, promise)
}

/// Starts a new log in the given state. The first record invalidates all earlier records for the
/// group, so it must carry their vote forward.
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

/// Returns true if an initial member without a replica must assume that it has already bootstrapped
/// the shard and lost its copy. Bootstrapping again would create a second, empty shard.
fn may_have_bootstrapped(shard: &Shard, may_be_lost: bool) -> bool {
    let has_moved_with_all = shard.initial_members.len() <= 2 && shard.settled > shard.made;
    // A sole initial member would start serving the empty shard immediately, without consulting any
    // other node.
    has_moved_with_all || may_be_lost && shard.initial_members.len() == 1
}

/// Returns the next batch of local replicas whose shards have moved away or been deleted.
fn obsolete_replicas(host: &ReplicaHost, is_current: bool) -> Vec<GroupId> {
    let Some(metadata) = host.metadata() else { return Vec::new() };
    let me = host.own.me;
    let keyspaces = metadata.keyspaces();
    let has_moved = |(group, replica): &(GroupId, &Replica)| {
        // A node that is leaving the cluster keeps its replicas until every group has sent it a
        // removal notice.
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
    let moved = host.groups.range(GroupId::DEFAULT.next()..).filter(has_moved).take(BATCH_MAX);
    let deleted = host.groups.iter().filter(|(group, _)| keyspaces.is_gone(*group)).take(BATCH_MAX);
    moved.chain(deleted).map(|(group, _)| group).collect()
}

/// Updates each replica that has a repaired log with its current assignment.
fn reassign_repaired_logs(host: &mut ReplicaHost) {
    let shards = host.groups.range(GroupId::DEFAULT.next()..);
    let lost = shards.filter(|(_, it)| it.log.state() == LogState::Unassigned);
    let assigned = |group| host.metadata()?.keyspaces().shard(group)?.since(host.own.me);
    let lost: Vec<_> = lost.filter_map(|(group, _)| Some((group, assigned(group)?))).collect();
    for (group, since) in lost {
        if let Some(replica) = host.groups.get_mut(group) {
            replica.log.reassign(since);
        }
    }
}

/// Returns true if a message comes from a replica that has been removed from its shard, or from one
/// that does not know its incarnation yet.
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

    /// Returns the view of a leaderless node that has applied the metadata up to `applied`, and had
    /// entries up to index 10 on disk.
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
        assert!(!without_leader(Some(9), 9).may_need(state), "the shard moved away and back");
    }

    /// Regression test: such a log used to be released only once there was a leader, but a node
    /// with a full disk may need to reclaim those segments before it can follow one.
    #[test]
    fn a_repaired_log_is_released_without_a_leader_once_all_stored_metadata_is_applied() {
        let state = LogState::Unassigned;
        assert!(!without_leader(None, 10).may_need(state));
        assert!(
            !without_leader(Some(11), 11).may_need(state),
            "no replica has run here under this assignment"
        );
        assert!(without_leader(Some(7), 10).may_need(state));
        assert!(without_leader(None, 9).may_need(state), "entry 10 may assign the shard");
        let under_repair = AssignmentView { last_stored: None, ..without_leader(None, 10) };
        assert!(under_repair.may_need(state));
        assert!(!AssignmentView { is_current: true, ..under_repair }.may_need(state));
    }
}
