//! Discards a replica that cannot catch up because its own files take up the space that it needs.
//!
//! A replica that has fallen far behind needs a full copy of its group's state, and normally keeps
//! its old state until the copy is complete. If the disk can hold either the old state or the copy
//! but not both, the replica would stay behind forever. As a last resort, the node deletes the
//! replica and repairs it from its peers, as it would after log damage ([`super`]).
//!
//! This deletes entries that the replica has acknowledged, so the steps must happen in this order:
//!
//! 1. The copy must extend past the end of the replica's log. A checkpoint contains only committed
//!    entries, so other voters have stored all of them durably.
//! 2. Every other voter must respond to a poll, and none may be under repair or running its own
//!    poll. This ensures that a group discards only one replica at a time. A quorum of those voters
//!    must still have the entries in the copy. Every node that shares any other group with this
//!    node must not be under repair or polling either. After a restart, the repair marker suspends
//!    all of a node's votes, so two marked nodes could cost a group its quorum.
//! 3. The replica stops voting, and the repair marker is synced so that a restart does not restore
//!    its vote.
//! 4. A tombstone invalidates the replica's log while preserving its promise. Once the tombstone is
//!    durable, the checkpoints are deleted.
//!
//! The replica votes again when the repair has brought it up to date. The node's other replicas
//! keep their votes unless the node restarts in the meantime.

use crate::control::ControlPlane;
use crate::control::shards::{append_first_record, void_log};
use crate::disk::restore::Restored;
use crate::event::{Action, Note, RequestError};
use crate::host::ReplicaHost;
use crate::host::factory::NewReplica;
use crate::host::space::unsaved_file_bytes;
use crate::job::JobKind;
use crate::peer::wire::PeerMessage;
use crate::pipeline::watch_table::WatchTable;
use crate::replica::Replica;
use crate::replica::rollback::VoterPoll;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use base::{GroupId, Index, Lsn, NodeId, Time};
use consensus::contract::Stable;
use consensus::members::Members;
use consensus::protocol::Protocol;
use consensus::quorum::Voters;
use metadata::state::MemberRole;
use model::{UnknownOutcome, Version};

/// The number of election timeouts to wait for less drastic fixes, such as a local checkpoint or a
/// copy that fits alongside the old state.
const WAIT_TIMEOUTS: u32 = 30;

/// The maximum delay before retrying a failed poll, in election timeouts. The delay is randomized
/// because two nodes may have polled at the same time.
const RETRY_TIMEOUTS: u32 = 10;

/// The progress of discarding a replica. A node discards only one replica at a time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Discard {
    #[default]
    Idle,
    /// A replica will be discarded at this time, if that is still necessary.
    Waiting(Time),
    /// The replica is running a [`VoterPoll`], which times out at `until`.
    Polling { target: Target, until: Time },
    /// The replica has stopped voting, and the repair marker is being written.
    Marking(Target),
    /// The `default` group's replica has been replaced with an empty one. Its old checkpoints will
    /// be deleted once the log is durable up to this LSN. For other shards,
    /// [`crate::control::shards`] performs this step.
    Voiding(Lsn),
}

/// A replica to discard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    group: GroupId,
    /// The log index of the copy that did not fit.
    copy_index: Index,
}

impl ControlPlane {
    /// Takes the next step toward discarding a replica, if one is due. Runs once per heartbeat
    /// interval.
    pub(crate) fn advance_discard(
        &mut self,
        host: &mut ReplicaHost,
        watches: &mut WatchTable,
        now: Time,
        out: &mut Vec<Action>,
    ) {
        let timeout = host.election_timeout();
        self.discard = match self.discard {
            Discard::Idle => match find_target(host, now) {
                Some(_) => Discard::Waiting(now + timeout * WAIT_TIMEOUTS),
                None => Discard::Idle,
            },
            Discard::Waiting(due) if due <= now => match find_target(host, now) {
                Some(target) => {
                    begin_poll(host, now, target.group, out);
                    Discard::Polling { target, until: now + timeout }
                }
                None => Discard::Idle,
            },
            Discard::Polling { target, until } => self.conclude_poll(host, now, target, until, out),
            Discard::Marking(target) => self.maybe_discard(host, watches, now, target, out),
            Discard::Voiding(lsn) if lsn <= host.disk.durable() => {
                out.push(Action::job(JobKind::Erase(GroupId::DEFAULT, None)));
                Discard::Idle
            }
            waiting @ (Discard::Waiting(_) | Discard::Voiding(_)) => waiting,
        };
    }

    /// Starts the repair if the poll shows that it is safe.
    fn conclude_poll(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        target: Target,
        until: Time,
        out: &mut Vec<Action>,
    ) -> Discard {
        let group = target.group;
        // If this node already has a repair marker, a restart poses no additional risk.
        let is_alone = self.repair.damage().is_some() || is_only_node_in_repair(host);
        let is_safe = base::mutant!(DiscardWithoutQuorum, is_alone && is_safe(host, target), true);
        if !is_safe && now < until {
            return Discard::Polling { target, until };
        }
        let why = format!("its replica of {group} was discarded to free up space for a new copy");
        let begins = is_safe && self.repair.begin_for_discard(why, out);
        let ctx = host.prng.next();
        host.with_replica(now, out, group, |replica, turn| {
            replica.voter_poll = None;
            if begins {
                replica.lose_vote(turn, ctx, group);
            }
        });
        if self.repair.damage().is_none() {
            end_node_poll(host);
        }
        if begins {
            return Discard::Marking(target);
        }
        let timeout = host.election_timeout();
        Discard::Waiting(now + host.prng.span(timeout, timeout * RETRY_TIMEOUTS))
    }

    /// Replaces the replica with an empty one, once the marker is durable and no job is using its
    /// files.
    fn maybe_discard(
        &mut self,
        host: &mut ReplicaHost,
        watches: &mut WatchTable,
        now: Time,
        target: Target,
        out: &mut Vec<Action>,
    ) -> Discard {
        let group = target.group;
        let is_behind =
            |it: &&Replica| it.repairing.is_some() && it.machine().applied() < target.copy_index;
        let Some(replica) = host.groups.get(group).filter(is_behind) else { return Discard::Idle };
        if !self.repair.is_marked()
            || !replica.checkpoints.is_idle()
            || replica.checkpoints.is_being_scrubbed
        {
            return Discard::Marking(target);
        }
        base::invariant!(I250, replica.non_voting && !replica.log.leads());
        base::sometimes!(ReplicaDiscarded);
        out.push(Action::Note(Note::ReplicaDiscarded { group }));
        host.disk.space.on_checkpoint(group);
        if group != GroupId::DEFAULT {
            self.shards.discard(host, watches, now, group, out);
            return Discard::Idle;
        }
        discard_default(host, watches, now, out);
        self.membership.on_new_replica();
        Discard::Voiding(host.disk.wal.last_lsn())
    }
}

/// Replaces the `default` group's replica with an empty one under repair. Unlike other replicas,
/// this one must exist at all times, so the new replica starts before the old files are deleted.
fn discard_default(
    host: &mut ReplicaHost,
    watches: &mut WatchTable,
    now: Time,
    out: &mut Vec<Action>,
) {
    let group = GroupId::DEFAULT;
    let Some(mut old) = host.groups.remove(group) else { return };
    for id in host.requests.of(group) {
        host.requests.fail(id, RequestError::Unknown(UnknownOutcome::LeaderChanged));
    }
    watches.relay(group, &mut old.watches);
    host.groups.on_shown(group, old.machine().applied());
    old.checkpoints.stored.value_chunks.in_use().for_each(|it| it.mark_deleted());
    let protocol = old.log.protocol().kind();
    let first = old.initial_members.clone();
    let (mut retained, machine) = old.into_parts();
    out.push(Action::job(JobKind::drop_state(machine)));

    if let Some((_, body)) = &mut retained.promise
        && let Ok(without_log) = Protocol::without_log(protocol, body)
    {
        *body = without_log;
    }
    void_log(host, now, group, retained.promise.clone());
    append_first_record(host, group, retained.state, retained.promise.clone());

    let vote = retained.promise.as_ref().map(|(_, body)| body.clone());
    let stable = Stable { vote, durable: host.disk.durable(), ..Stable::default() };
    let state = Restored::empty(group, Vec::new());
    let repairing = base::mutant!(DiscardedReplicaVotes, true, false);
    let new = NewReplica { group, state, stable, first, non_voting: false, repairing, retained };
    match host.factory.replica(new, &mut host.prng, now) {
        Ok(mut replica) => {
            replica.is_dormant = true;
            replica.checkpoints.await_discard();
            host.groups.insert(group, replica);
        }
        Err(why) => {
            base::invariant!(I148, false, "failed to start the empty replica of {group}: {why}")
        }
    }
}

/// Returns the next replica to discard, provided that all the copies this node needs would fit once
/// the replicas they replace are deleted.
///
/// A node that restarts during a repair cannot vote in any group until all of its replicas have
/// caught up. So nothing is discarded unless all of them can catch up.
fn find_target(host: &ReplicaHost, now: Time) -> Option<Target> {
    // Release 0.2 cannot start if the `default` group's log ends in a tombstone.
    if base::mutant!(FullReplicaNeverDiscarded, host.version < Version::V3, true) {
        return None;
    }
    let account = &host.disk.space.account;
    let mut needed_bytes = 0;
    let mut freed_bytes = 0;
    let mut candidates = Vec::new();
    for (group, copy) in account.needed_copies(now) {
        let Some(replica) = host.groups.get(group) else { continue };
        needed_bytes += copy.whole_bytes;
        let file_bytes = replica.checkpoints.stored.file_bytes();
        // Discarding this replica would not help if a rebuild has reserved the space that its copy
        // needs.
        let waits = !copy.precedes_rebuild && account.rebuild().size.disk > 0;
        if group != GroupId::METADATA && !waits && replica.machine().applied() > Index::ZERO {
            freed_bytes += file_bytes + unsaved_file_bytes(replica);
            let target = Target { group, copy_index: copy.index };
            candidates.push((file_bytes <= copy.whole_bytes, target));
        }
    }
    // Discard replicas whose state has shrunk first. All nodes use the same order, so two nodes
    // never wait for each other.
    let (_, target) = candidates.into_iter().min_by_key(|(is_last, it)| (*is_last, it.group))?;
    let fits = needed_bytes <= account.recovery_bytes_after(freed_bytes);
    (fits && host.groups.iter().all(|(_, it)| it.can_be_repaired())).then_some(target)
}

/// Returns a group's voters according to the metadata. The replica's own configuration is as
/// outdated as its log.
fn voters(host: &ReplicaHost, group: GroupId) -> Vec<NodeId> {
    let Some(metadata) = host.metadata() else { return Vec::new() };
    let roles = metadata.wanted(group).roles.into_iter();
    roles.filter(|(_, role)| matches!(role, MemberRole::Voter { .. })).map(|it| it.0).collect()
}

fn begin_poll(host: &mut ReplicaHost, now: Time, group: GroupId, out: &mut Vec<Action>) {
    let ctx = host.prng.next();
    // Every member has a replica of the metadata group, so its poll is used to check the node as a
    // whole.
    for (group, voters) in [(group, voters(host, group)), (GroupId::METADATA, fellow_voters(host))]
    {
        host.with_replica(now, out, group, |replica, turn| {
            replica.voter_poll = Some(VoterPoll::new(ctx));
            for voter in voters.into_iter().filter(|it| *it != replica.log.me) {
                replica.log.send(turn, voter, PeerMessage::PositionQuery { ctx });
            }
        });
    }
}

/// Ends the poll on the metadata replica. After a replica is discarded, this poll stays open until
/// the repair completes, so that other nodes see this node as non-voting and do not discard their
/// own replicas.
pub(super) fn end_node_poll(host: &mut ReplicaHost) {
    if let Some(replica) = host.groups.get_mut(GroupId::METADATA) {
        replica.voter_poll = None;
    }
}

/// Returns the other voters of all groups in which this node votes.
fn fellow_voters(host: &ReplicaHost) -> Vec<NodeId> {
    let mut all = BTreeSet::new();
    for (group, _) in host.groups.iter() {
        let voters = voters(host, group);
        if voters.contains(&host.own.me) {
            all.extend(voters);
        }
    }
    all.remove(&host.own.me);
    all.into_iter().collect()
}

/// Returns true if every node that shares a group with this one has confirmed that it is not
/// repairing or discarding a replica.
fn is_only_node_in_repair(host: &ReplicaHost) -> bool {
    let poll = host.groups.get(GroupId::METADATA).and_then(|it| it.voter_poll.as_ref());
    let is_voting = |id| poll.and_then(|it| it.reports.get(&id)).is_some_and(|it| !it.non_voting);
    fellow_voters(host).into_iter().all(is_voting)
}

/// Checks steps 1 and 2 from the module documentation.
fn is_safe(host: &ReplicaHost, Target { group, copy_index }: Target) -> bool {
    let Some(replica) = host.groups.get(group) else { return false };
    let Some(poll) = &replica.voter_poll else { return false };
    let protocol = replica.log.protocol();
    if protocol.last().index.max(protocol.status().last) >= copy_index || replica.log.leads() {
        return false;
    }
    // During a move, the voters in the metadata differ from the group's actual voters.
    let shard = host.metadata().and_then(|it| it.keyspaces().shard(group));
    let voters = voters(host, group);
    if voters.is_empty() || shard.is_some_and(|it| it.moving) {
        return false;
    }
    let me = host.own.me;
    let is_voting = |id| poll.reports.get(&id).is_some_and(|it| !it.non_voting);
    let has_entries = |id| poll.reports.get(&id).is_some_and(|it| it.last >= copy_index);
    // Discarding a replica that is already under repair does not cost the group another vote.
    let is_only_one =
        replica.repairing.is_some() || voters.iter().all(|id| *id == me || is_voting(*id));
    let is_intact =
        |id| id != me && is_voting(id) && has_entries(id) && !host.disk.stall.has(me, id);
    is_only_one && Members::new(Voters::majority(voters)).is_quorum(is_intact)
}
