//! Tells the account of the disk what the replicas hold, and what they have yet to write.
//!
//! The free space that the file system reports is too high: data that only the log has will also need room in
//! checkpoints, and fetches and rebuilds have more to write. If clients got that space, the checkpoint that trims the
//! log might not fit. So these future writes are estimated here and counted in advance.

use super::ReplicaHost;
use crate::disk::account::{PendingWrites, RebuildReservation};
use crate::disk::space::DiskSpace;
use crate::event::Action;
use crate::host::groups::Groups;
use crate::host::storage::Storage;
use crate::job::FillCost;
use crate::job::values::Copies;
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, Index, NodeId, Time};
use consensus::contract::Input;
use metadata::member::Role;
use metadata::rebuild::RebuildStage;
use metadata::state::Metadata;
use model::AlarmKind;
use placement::sizing::{CopySize, DataSize, FIXED_SEGMENTS, Headroom};

/// Measures what the replicas hold. Runs once per heartbeat interval.
pub(crate) fn measure_space(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    host.disk.space.renew_page_budget();
    host.disk
        .space
        .account
        .forget_caught_up(|group| Some(host.groups.get(group)?.machine().applied()));
    let compacting = host.quotas.find_compactions(&host.groups, &host.disk.space);
    // A quiescent leader would not compact.
    for group in compacting {
        host.with_replica(now, out, group, |_, _| ());
    }
    let released = host
        .groups
        .iter()
        .find(|(_, it)| it.checkpoints.can_remove_values(it.machine()))
        .map(|(group, _)| group);
    let unsaved = host.quotas.with_too_many_unsaved_values(&host.groups);
    if let Some(group) =
        unsaved.or(released).or_else(|| with_checkpoint_at_risk(&host.groups, &host.disk))
    {
        host.with_replica(now, out, group, |it, _| it.checkpoints.stored.request());
    }
    let is_heard = |peer| host.net.links.hears(now, peer);
    host.quotas.tick(&mut host.groups, host.requests.all_growth(), is_heard, out);
    host.disk.space.account.free_memory = host.quotas.headroom();
    follow_rebuild(host, now);
    offer_states_to_full_followers(host, now, out);
    follow_default_while_full(host, now);
}

/// A leader keeps resending entries that a full follower drops, and would offer no checkpoint as long as it has them.
fn offer_states_to_full_followers(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let refusals = host.disk.space.refusals_of_peers();
    for (peer, group) in Vec::from_iter(refusals.filter(|(_, group)| host.groups.leads(*group))) {
        host.with_replica(now, out, group, |it, turn| it.offer_state_to_full(turn, peer));
    }
}

/// Takes a peer's report of its space. If it accepts a group's entries again, the leader resends those that it has dropped.
pub(crate) fn on_headroom(
    host: &mut ReplicaHost,
    now: Time,
    peer: NodeId,
    headroom: Headroom,
    out: &mut Vec<Action>,
) {
    for group in host.disk.space.on_headroom(peer, headroom) {
        if host.groups.leads(group) {
            let lost = Input::Lost { peer, bulk: true };
            host.with_replica(now, out, group, |it, turn| it.step(turn, lost));
        }
    }
}

/// A voter that stays full becomes a standby, and its replica of `default` gets no more entries. It would keep its files after the
/// data is deleted. So it asks to follow the log while the disk is full, as a standby does that repairs its log.
fn follow_default_while_full(host: &mut ReplicaHost, now: Time) {
    if !host.disk.space.is_full() || !is_standby(host) {
        return;
    }
    let Some(Replica { checkpoints, log, .. }) = host.groups.get(GroupId::DEFAULT) else { return };
    let bytes = checkpoints.stored.file_bytes() + checkpoints.stored.since();
    if bytes > host.disk.space.account.slack_bytes()
        && let Some((leader, _)) = host.net.links.default_lead(now)
    {
        host.net.outgoing.send(log.sender, leader, PeerMessage::PositionQuery { ctx: 0 });
    }
}

fn is_standby(host: &ReplicaHost) -> bool {
    host.metadata().is_some_and(|it| it.members().has_role(host.own.me, Role::Standby))
}

/// The least number of bytes that this node's disk lacks for its replicas to keep up. Unless that is 0, the node is not ready: its
/// replicas count for no quorum. A standby's replica of `default` counts for none anyway.
pub(crate) fn missing_bytes(host: &ReplicaHost, now: Time) -> u64 {
    let Storage { space, wal, .. } = &host.disk;
    let counts = |group| host.groups.has(group) && !(group == GroupId::DEFAULT && is_standby(host));
    space.account.missing_bytes(now, wal.is_disk_full() && wal.waits_for_segment(), counts)
}

/// The members that are known to have no space to keep up with a group in which they vote.
pub(super) fn members_without_space(host: &ReplicaHost, now: Time) -> Vec<NodeId> {
    let mut members = Vec::new();
    for (peer, group) in host.disk.space.refusals_of_peers() {
        if host.groups.holds(group)
            && host.groups.get(group).is_some_and(|it| it.log.members().votes(peer))
        {
            members.push(peer);
        }
    }
    if base::mutant!(ReadyWithoutSpace, missing_bytes(host, now) > 0, false) {
        members.push(host.own.me);
    }
    members
}

pub(crate) fn pending_writes(groups: &Groups, disk: &Storage) -> PendingWrites {
    let mut pending = PendingWrites::default();
    let mut allowed = FIXED_SEGMENTS * disk.wal.segment_bytes();
    let mut used = disk.wal.stored_bytes();
    for (_, replica) in groups.iter() {
        let stored = &replica.checkpoints.stored;
        let copies = replica.checkpoints.copies.count() as u64;
        allowed += replica.machine().size().disk_bytes(copies, 0);
        used +=
            DataSize { small: stored.key_bytes(), large: stored.value_bytes() }.file_bytes(copies);
        pending.checkpoints += unsaved_file_bytes(replica);
        pending.largest_checkpoint = pending.largest_checkpoint.max(stored.last_bytes());
        if stored.lacks_fallback() {
            pending.fallbacks += stored.last_bytes();
        }
        pending.reserved += replica.checkpoints.reserved(replica.machine());
    }
    PendingWrites { worst_case: allowed.saturating_sub(used), ..pending }
}

/// Whether checkpoints would remove enough to be worth the reserve. Another program may take that while it is removed.
pub(crate) fn has_garbage(groups: &Groups, disk: &Storage) -> bool {
    let bytes: u64 = groups.iter().map(|(_, it)| garbage_bytes(it)).sum();
    bytes > disk.space.account.slack_bytes() / 8
}

/// A group that should not wait until its checkpoint is worth its cost, because that may soon not fit. A large state would grow
/// by half before a failure showed that the disk is full, and all of that would have to be deleted again.
fn with_checkpoint_at_risk(groups: &Groups, disk: &Storage) -> Option<GroupId> {
    // A running fetch has reserved the space that the checkpoint would take.
    if disk.space.is_full() || !groups.awake().all(|it| it.checkpoints.is_idle()) {
        return None;
    }
    let is_at_risk = |it: &&Replica| {
        it.checkpoints.stored.last_bytes() > disk.space.account.recovery_bytes()
            && it.checkpoints.has_changed_size(it.machine())
    };
    groups.awake().find(is_at_risk).map(|it| it.log.sender.group)
}

/// The most severe alarm of a shard. Full disks count as a lack of space.
pub(crate) fn alarm(space: &DiskSpace, replica: &Replica) -> Option<AlarmKind> {
    let full = blocking_full_disks(space, replica);
    replica.machine().summary().alarms_with_disks(&full).iter().map(|it| it.kind).max()
}

/// The members whose full disks stop the writes of a group; empty if a quorum has space.
pub(crate) fn blocking_full_disks(space: &DiskSpace, replica: &Replica) -> Vec<NodeId> {
    let members = replica.log.members();
    let group = replica.log.sender.group;
    if replica.is_dormant || space.is_enough(replica.log.me, group, members) {
        Vec::new()
    } else {
        space.full_of(replica.log.me, group, members)
    }
}

/// What it takes to fill shards with so many replicas.
pub(crate) fn fill_cost(host: &ReplicaHost, replicas: usize) -> FillCost {
    FillCost {
        copies: Copies::for_voters(replicas).count() as u64,
        checkpoint_bytes: host.factory.limits.checkpoint_bytes,
        segment_bytes: host.disk.wal.segment_bytes(),
    }
}

/// Updates the reservation of the rebuild. When it ends, requests the checkpoints that resume the second copies of values.
pub(super) fn follow_rebuild(host: &mut ReplicaHost, now: Time) {
    let as_of = host.metadata().map_or(Index::ZERO, Metadata::applied);
    let none = RebuildReservation { as_of, ..Default::default() };
    let reservation = rebuild_reservation(host).unwrap_or(none);
    if !host.disk.space.account.reserve_rebuild(now, reservation) {
        return;
    }
    let waiting = host.groups.iter().filter(|(_, it)| it.checkpoints.may_lack_second_copies());
    for group in Vec::from_iter(waiting.map(|(group, _)| group)) {
        if let Some(replica) = host.wake(now, group) {
            replica.checkpoints.stored.request();
        }
    }
}

/// What the planner has counted on for the running rebuild, less what its shards have taken on this node.
fn rebuild_reservation(host: &ReplicaHost) -> Option<RebuildReservation> {
    let metadata = host.metadata()?;
    let rebuild = metadata.rebuilds().newest().filter(|it| it.can_be_cancelled())?;
    let sizes = metadata.rebuilds().sizes()?;
    let keyspace = metadata.keyspaces().get(rebuild.target())?;
    let shards = keyspace.shards.iter().filter(|it| it.nodes.contains(&host.own.me));
    let groups: BTreeSet<GroupId> = shards.map(|it| it.group).collect();
    let cost = fill_cost(host, keyspace.replicas);
    let mut size = cost.of_member(sizes, keyspace.shards.len(), groups.len() as u64);
    for replica in groups.iter().filter_map(|it| host.groups.get(*it)) {
        let data = replica.machine().size();
        size = size.less(CopySize { disk: data.file_bytes(cost.copies), memory: data.small });
    }
    let may_expire = rebuild.stage == RebuildStage::Uploading && rebuild.plan.removed.is_empty();
    Some(RebuildReservation { as_of: metadata.applied(), groups, size, may_expire })
}

/// What another replica of this shard takes at least: two checkpoints, the files of values with their garbage, and the log after them.
pub(crate) fn copy_size(replica: &Replica) -> CopySize {
    let stored = &replica.checkpoints.stored;
    let size = replica.machine().size();
    let files = stored.newest().map_or(0, |it| 2 * it.contents.bytes() + it.value_bytes);
    CopySize { disk: files + stored.since().min(size.small + size.large), memory: size.small }
}

/// At most the bytes of files that a replica's data will take which only the log has so far.
pub(crate) fn unsaved_file_bytes(replica: &Replica) -> u64 {
    let since = replica.checkpoints.stored.since();
    let size = replica.machine().size();
    let unsaved = DataSize { small: size.small.min(since), large: size.large.min(since) };
    unsaved.file_bytes(replica.checkpoints.copies.count() as u64)
}

/// The bytes in a replica's checkpoints that its state is known not to have any more.
pub(crate) fn garbage_bytes(replica: &Replica) -> u64 {
    if replica.machine().service().is_none() {
        return 0;
    }
    let stored = &replica.checkpoints.stored;
    let of_values = stored.value_bytes().saturating_sub(replica.machine().size().large);
    of_values + stored.key_bytes().saturating_sub(stored.last_bytes())
}
