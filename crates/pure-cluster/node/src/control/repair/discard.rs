//! Discards a replica that cannot catch up because its own files are in the way.
//!
//! A replica that is behind needs a copy of its group's state, and normally keeps its old state until the copy is complete. If the
//! disk has room for the copy only in place of the old state, the replica would stay behind forever. As a last resort, the node then
//! deletes the replica and repairs it from its peers, as it would after a damaged log ([`super`]).
//!
//! That forgets entries which the replica has acknowledged, so the steps are ordered:
//!
//! 1. The copy must cover more than the replica's whole log. A checkpoint holds only committed entries, so other voters have
//!    stored those durably.
//! 2. Every other voter must answer a poll. None may be under repair or polling itself, so a group discards one replica at a
//!    time. A quorum of them must still have the entries of the copy. The same goes for every node that shares any group with
//!    this one: after a restart the repair marker takes away all votes of a node, so two marked nodes could cost a group its quorum.
//! 3. The replica stops voting, and the repair marker becomes durable, so that a restart does not give it its vote back.
//! 4. A tombstone voids its log and keeps its promise. Once that is durable, its checkpoints are deleted.
//!
//! The replica votes again when the repair has brought it up to date. The node's other replicas keep their votes, unless it
//! restarts meanwhile.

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

/// The election timeouts for which the cheaper remedies go first: local checkpoints, and copies that fit beside their old state.
const WAIT_TIMEOUTS: u32 = 30;

/// A failed poll is repeated after a random delay of up to so many election timeouts, because two nodes may have polled at once.
const RETRY_TIMEOUTS: u32 = 10;

/// How far this node is with discarding a replica. It handles one at a time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Discard {
    #[default]
    Idle,
    /// A replica is discarded at this time, if that is still necessary.
    Waiting(Time),
    /// The replica has a [`VoterPoll`], which fails at `until`.
    Polling { target: Target, until: Time },
    /// The replica has stopped voting, and the repair marker is being written.
    Marking(Target),
    /// `default` has an empty replica. Its old checkpoints are deleted when the log is durable up to here. For a shard,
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
    /// Takes the next step towards discarding a replica, if one is due. Runs once per heartbeat interval.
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

    /// Begins the repair if the other voters permit it.
    fn conclude_poll(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        target: Target,
        until: Time,
        out: &mut Vec<Action>,
    ) -> Discard {
        let group = target.group;
        // A node that already has a marker risks nothing more by a restart.
        let is_alone = self.repair.damage().is_some() || is_only_node_in_repair(host);
        let is_safe = base::mutant!(DiscardWithoutQuorum, is_alone && is_safe(host, target), true);
        if !is_safe && now < until {
            return Discard::Polling { target, until };
        }
        let why = format!("its replica of {group} was discarded to make room for a current copy");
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

    /// Replaces the replica with an empty one, once the marker is durable and no job uses its files.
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
            |it: &&Replica| it.healing.is_some() && it.machine().applied() < target.copy_index;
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

/// Replaces the replica of `default` with an empty one under repair. Unlike a shard's, it must exist at all times, so the new
/// replica starts before the files of the old one are deleted.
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
    let healing = base::mutant!(DiscardedReplicaVotes, true, false);
    let new = NewReplica { group, state, stable, first, non_voting: false, healing, retained };
    match host.factory.replica(new, &mut host.prng, now) {
        Ok(mut replica) => {
            replica.is_dormant = true;
            replica.checkpoints.await_discard();
            host.groups.insert(group, replica);
        }
        Err(why) => base::invariant!(I148, false, "{group} is empty and cannot begin: {why}"),
    }
}

/// The replica to discard next, if the copies that this node needs would all fit without the replicas that they replace.
///
/// A node that restarts during a repair votes in no group until all its replicas have caught up. So nothing is discarded unless
/// they all can.
fn find_target(host: &ReplicaHost, now: Time) -> Option<Target> {
    // Release 0.2 cannot start from a log of `default` that ends in a tombstone.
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
        // Without this replica, the copy would still wait for a rebuild that has reserved the space.
        let waits = !copy.precedes_rebuild && account.rebuild().size.disk > 0;
        if group != GroupId::METADATA && !waits && replica.machine().applied() > Index::ZERO {
            freed_bytes += file_bytes + unsaved_file_bytes(replica);
            let target = Target { group, copy_index: copy.index };
            candidates.push((file_bytes <= copy.whole_bytes, target));
        }
    }
    // The replicas that have shrunk go first. All nodes then use the same order, so no two wait for each other.
    let (_, target) = candidates.into_iter().min_by_key(|(is_last, it)| (*is_last, it.group))?;
    let fits = needed_bytes <= account.recovery_bytes_after(freed_bytes);
    (fits && host.groups.iter().all(|(_, it)| it.can_be_repaired())).then_some(target)
}

/// The voters of a group according to the metadata. The replica's own configuration is as old as its log.
fn voters(host: &ReplicaHost, group: GroupId) -> Vec<NodeId> {
    let Some(metadata) = host.metadata() else { return Vec::new() };
    let roles = metadata.wanted(group).roles.into_iter();
    roles.filter(|(_, role)| matches!(role, MemberRole::Voter { .. })).map(|it| it.0).collect()
}

fn begin_poll(host: &mut ReplicaHost, now: Time, group: GroupId, out: &mut Vec<Action>) {
    let ctx = host.prng.next();
    // Every member has a replica of the metadata, so its poll stands for the whole node.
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

/// Ends the poll of the metadata replica. If a replica was discarded, that poll lasts until the end of the repair, so that other
/// nodes keep seeing this one as non-voting and discard nothing meanwhile.
pub(super) fn end_node_poll(host: &mut ReplicaHost) {
    if let Some(replica) = host.groups.get_mut(GroupId::METADATA) {
        replica.voter_poll = None;
    }
}

/// The other voters of all groups in which this node votes.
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

/// Whether every node that shares a group with this one has answered that it neither repairs nor discards anything.
fn is_only_node_in_repair(host: &ReplicaHost) -> bool {
    let poll = host.groups.get(GroupId::METADATA).and_then(|it| it.voter_poll.as_ref());
    let is_voting = |id| poll.and_then(|it| it.reports.get(&id)).is_some_and(|it| !it.non_voting);
    fellow_voters(host).into_iter().all(is_voting)
}

/// Checks steps 1 and 2 of the module's description.
fn is_safe(host: &ReplicaHost, Target { group, copy_index }: Target) -> bool {
    let Some(replica) = host.groups.get(group) else { return false };
    let Some(poll) = &replica.voter_poll else { return false };
    let protocol = replica.log.protocol();
    if protocol.last().index.max(protocol.status().last) >= copy_index || replica.log.leads() {
        return false;
    }
    // During a move, the metadata names other voters than the group has.
    let shard = host.metadata().and_then(|it| it.keyspaces().shard(group));
    let voters = voters(host, group);
    if voters.is_empty() || shard.is_some_and(|it| it.moving) {
        return false;
    }
    let me = host.own.me;
    let is_voting = |id| poll.reports.get(&id).is_some_and(|it| !it.non_voting);
    let has_entries = |id| poll.reports.get(&id).is_some_and(|it| it.last >= copy_index);
    // A replica that is already under repair costs the group no further vote.
    let is_only_one =
        replica.healing.is_some() || voters.iter().all(|id| *id == me || is_voting(*id));
    let is_intact =
        |id| id != me && is_voting(id) && has_entries(id) && !host.disk.stall.has(me, id);
    is_only_one && Members::new(Voters::majority(voters)).are_enough(is_intact)
}
