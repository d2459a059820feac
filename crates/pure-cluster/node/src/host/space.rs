//! Estimates the current and future disk usage of the replicas, for the disk space accounting.
//!
//! The free space reported by the file system is too optimistic. Data that is only in the log will
//! also need space in checkpoints, and running fetches and rebuilds have more to write. If client
//! writes used that space, the checkpoint that truncates the log might not fit. These future writes
//! are therefore estimated and accounted for in advance.

use super::ReplicaHost;
use crate::disk::account::{PendingWrites, RebuildReservation};
use crate::disk::space::DiskSpace;
use crate::event::Action;
use crate::host::groups::Groups;
use crate::host::quota::{headroom, with_checkpoint_due};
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

/// Measures the space used by the replicas, and triggers any compactions or checkpoints that are
/// needed. Called once per heartbeat interval.
pub(crate) fn measure_space(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    host.disk.space.renew_page_budget();
    host.disk
        .space
        .account
        .forget_caught_up(|group| Some(host.groups.get(group)?.machine().applied()));
    let compacting = host.quotas.find_compactions(&host.groups, &host.memory, &host.disk.space);
    // Wake these leaders, because a quiescent leader does not compact.
    for group in compacting {
        host.with_replica(now, out, group, |_, _| ());
    }
    let released = host
        .groups
        .iter()
        .find(|(_, it)| it.checkpoints.can_remove_values(it.machine()))
        .map(|(group, _)| group);
    let unsaved = with_checkpoint_due(&host.groups, &host.memory);
    if let Some(group) =
        unsaved.or(released).or_else(|| with_checkpoint_at_risk(&host.groups, &host.disk))
    {
        host.with_replica(now, out, group, |it, _| it.checkpoints.stored.request());
    }
    let is_heard = |peer| host.net.links.hears(now, peer);
    host.quotas.tick(&mut host.groups, &host.memory, host.version, is_heard, out);
    host.disk.space.account.free_memory = headroom(&host.memory);
    follow_rebuild(host, now);
    offer_states_to_full_followers(host, now, out);
    follow_default_while_full(host, now);
}

/// Offers checkpoints to followers that are dropping entries for lack of space. Otherwise the
/// leader would keep resending those entries for as long as they are in its log.
fn offer_states_to_full_followers(host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
    let rejections = host.disk.space.rejections_of_peers();
    for (peer, group) in Vec::from_iter(rejections.filter(|(_, group)| host.groups.leads(*group))) {
        host.with_replica(now, out, group, |it, turn| it.offer_state_to_full(turn, peer));
    }
}

/// Handles a peer's headroom report. If the peer accepts a group's entries again, the leader
/// resends the entries that it dropped.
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

/// Keeps a standby's replica of `default` up to date while the disk is full.
///
/// A voter whose disk stays full is demoted to a standby, and stops receiving entries for
/// `default`. It would then keep its files even after the data was deleted. To avoid that, it
/// requests to follow the log in the same way as a standby that is under repair.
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

/// Returns the minimum additional disk space that this node needs for its replicas to keep up, in
/// bytes. The node is not ready unless this is 0, because those replicas cannot contribute to a
/// quorum. A standby's replica of `default` is ignored, since it never does.
pub(crate) fn missing_bytes(host: &ReplicaHost, now: Time) -> u64 {
    let Storage { space, wal, .. } = &host.disk;
    let counts = |group| host.groups.has(group) && !(group == GroupId::DEFAULT && is_standby(host));
    space.account.missing_bytes(now, wal.is_disk_full() && wal.waits_for_segment(), counts)
}

/// Returns the members that are known to have too little space to keep up with a group in which
/// they vote.
pub(super) fn members_without_space(host: &ReplicaHost, now: Time) -> Vec<NodeId> {
    let mut members = Vec::new();
    for (peer, group) in host.disk.space.rejections_of_peers() {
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
        if stored.is_missing_fallback() {
            pending.fallbacks += stored.last_bytes();
        }
        pending.reserved += replica.checkpoints.reserved(replica.machine());
    }
    PendingWrites { worst_case: allowed.saturating_sub(used), ..pending }
}

/// Returns true if checkpoints would free enough space to justify releasing the reserve. Releasing
/// it is a risk, because another program could take the space.
pub(crate) fn has_garbage(groups: &Groups, disk: &Storage) -> bool {
    let bytes: u64 = groups.iter().map(|(_, it)| garbage_bytes(it)).sum();
    bytes > disk.space.account.slack_bytes() / 8
}

/// Returns a group that should write a checkpoint early, because a later one might not fit.
/// Otherwise a large state could grow by half before a failed checkpoint revealed the full disk,
/// and all of that data would have to be deleted again.
fn with_checkpoint_at_risk(groups: &Groups, disk: &Storage) -> Option<GroupId> {
    // A running fetch has reserved the space that the checkpoint would use.
    if disk.space.is_full() || !groups.awake().all(|it| it.checkpoints.is_idle()) {
        return None;
    }
    let is_at_risk = |it: &&Replica| {
        it.checkpoints.stored.last_bytes() > disk.space.account.recovery_bytes()
            && it.checkpoints.has_changed_size(it.machine())
    };
    groups.awake().find(is_at_risk).map(|it| it.log.sender.group)
}

/// Returns the most severe alarm of a shard. Full disks that block writes count as a space alarm.
pub(crate) fn alarm(space: &DiskSpace, replica: &Replica) -> Option<AlarmKind> {
    let full = blocking_full_disks(space, replica);
    replica.machine().summary().alarms_with_disks(&full).iter().map(|it| it.kind).max()
}

/// Returns the members whose full disks are blocking a group's writes, or an empty list if a quorum
/// has free space.
pub(crate) fn blocking_full_disks(space: &DiskSpace, replica: &Replica) -> Vec<NodeId> {
    let members = replica.log.members();
    let group = replica.log.sender.group;
    if replica.is_dormant || space.is_enough(replica.log.me, group, members) {
        Vec::new()
    } else {
        space.full_of(replica.log.me, group, members)
    }
}

/// Returns the parameters for estimating the space needed by shards with this replication factor.
pub(crate) fn fill_cost(host: &ReplicaHost, replicas: usize) -> FillCost {
    FillCost {
        copies: Copies::for_voters(replicas).count() as u64,
        checkpoint_bytes: host.factory.limits.checkpoint_bytes,
        segment_bytes: host.disk.wal.segment_bytes(),
    }
}

/// Updates the space reserved for the running rebuild. When the reservation ends, requests
/// checkpoints to write any postponed second copies of values.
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

/// Returns the space that the planner allocated to the running rebuild on this node, minus the
/// space that its shards already use.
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

/// Returns the minimum space that a new replica of this shard needs: two checkpoints, the value
/// files including their garbage, and the log since the last checkpoint.
pub(crate) fn copy_size(replica: &Replica) -> CopySize {
    let stored = &replica.checkpoints.stored;
    let size = replica.machine().size();
    let files = stored.newest().map_or(0, |it| 2 * it.contents.bytes() + it.value_bytes);
    CopySize { disk: files + stored.since().min(size.small + size.large), memory: size.small }
}

/// Returns an upper bound on the checkpoint space needed for a replica's data that is only in the
/// log so far.
pub(crate) fn unsaved_file_bytes(replica: &Replica) -> u64 {
    let since = replica.checkpoints.stored.since();
    let size = replica.machine().size();
    let unsaved = DataSize { small: size.small.min(since), large: size.large.min(since) };
    unsaved.file_bytes(replica.checkpoints.copies.count() as u64)
}

/// Returns the number of bytes in a replica's checkpoints that are known to be obsolete.
pub(crate) fn garbage_bytes(replica: &Replica) -> u64 {
    if replica.machine().service().is_none() {
        return 0;
    }
    let stored = &replica.checkpoints.stored;
    let of_values = stored.value_bytes().saturating_sub(replica.machine().size().large);
    of_values + stored.key_bytes().saturating_sub(stored.last_bytes())
}
