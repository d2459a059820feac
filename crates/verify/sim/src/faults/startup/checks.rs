//! Checks startup safety, based on the messages delivered to each node and on what the script has
//! done to its data directory.

use super::fleet::{Attempt, Fleet, Operation, Provenance, STORE_TIME_MAX};
use crate::faults::impatient::stores::{Store, is_acknowledgement, keys_in};
use crate::record::name;
use crate::workload::generate::keys_of;
use base::{ClusterId, ClusterIdentity, KeyspaceId, RequestId, Time};
use bytes::Bytes;
use node::event::Response;
use startup::End;

/// Records that a node has learned that the cluster `source` exists. An incoming call only reveals
/// a cluster ID, so it counts only for that `cluster`.
pub(super) fn on_cluster_discovered(
    fleet: &mut Fleet<'_>,
    node: usize,
    source: Option<ClusterIdentity>,
    cluster: Option<ClusterId>,
) {
    if source.is_some() && source == fleet.histories.identity {
        let now = fleet.world.now();
        fleet.at_mut(node).truth.discovered_at.entry(cluster).or_insert(now);
    }
}

/// Forgets what a stopped process learned too recently to persist, allowing for one write that was
/// already in progress.
pub(super) fn on_stopped(fleet: &mut Fleet<'_>, node: usize) {
    let now = fleet.world.now();
    fleet.at_mut(node).truth.discovered_at.retain(|_, at| now.since(*at) > STORE_TIME_MAX * 2);
}

pub(super) fn on_end(fleet: &mut Fleet<'_>, node: usize, end: &End) {
    let truth = &fleet.at(node).truth;
    let is_second = fleet.histories.identity.is_some_and(|it| fleet.identity(node) != Some(it));
    match end {
        // A supervisor will restart the node.
        End::NoCluster(_) => {}
        End::Rejected(_) if truth.provenance != Provenance::Original => {
            fleet.world.counts.rejected_copies += 1
        }
        End::Disputed(_) if is_second => fleet.world.counts.disputes += 1,
        _ => fleet.fail(
            "startup/refused",
            node,
            &format!(
                "exited although it has its member's original data directory: {}",
                describe_end(end)
            ),
        ),
    }
}

pub(super) fn check_fence(fleet: &mut Fleet<'_>, node: usize) {
    let machine = fleet.at(node);
    if machine.truth.provenance == Provenance::Copy
        && machine.process.as_ref().is_some_and(|it| !it.startup.is_fenced())
    {
        fleet.fail(
            "startup/copy",
            node,
            "was admitted although it runs on a copied data directory",
        );
    }
}

/// Checks that a disk only ever receives frames from one cluster, even before it has applied a
/// cluster identity.
pub(super) fn on_frame(fleet: &mut Fleet<'_>, from: usize, to: usize) {
    let Some(identity) = fleet.identity(from) else { return };
    let Some(disk) = fleet.process(to).and_then(|it| Some(it.origin.as_ref()?.incarnation)) else {
        return;
    };
    if *fleet.histories.disks.entry(disk).or_insert(identity) != identity {
        fleet.fail(
            "startup/mixed",
            to,
            &format!("received a frame from {}, which belongs to another cluster", name(from)),
        );
    }
}

pub(super) fn after_turn(fleet: &mut Fleet<'_>, node: usize) {
    let machine = fleet.at(node);
    let Some(origin) = machine.process.as_ref().and_then(|it| it.origin.as_ref()) else { return };
    let disk = origin.incarnation;
    if !origin.has_joined
        && !machine.truth.has_bootstrapped
        && fleet.lane(node).is_some_and(|it| it.may_vote())
    {
        // If there are several initial members, each decides to bootstrap one disk write before it
        // votes.
        let is_in_time =
            |at: &Time| origin.members.len() == 1 || fleet.world.now().since(*at) > STORE_TIME_MAX;
        let heard = [None, Some(origin.cluster)]
            .iter()
            .find_map(|it| machine.truth.discovered_at.get(it).copied().filter(is_in_time));
        if let Some(at) = heard {
            fleet.fail(
                "startup/founded",
                node,
                &format!(
                    "bootstrapped a new cluster, although it had learned of its existing \
                     cluster at {at}"
                ),
            );
        }
        fleet.at_mut(node).truth.has_bootstrapped = true;
        fleet.log(node, "votes as an initial member");
    }
    let Some(identity) = fleet.identity(node) else { return };
    if *fleet.histories.disks.entry(disk).or_insert(identity) != identity {
        fleet.fail("startup/mixed", node, "changed its cluster identity on the same disk");
    }
    // A fenced copy of a single-member cluster elects itself, but no client or peer can observe
    // that.
    if fleet.process(node).is_some_and(|it| it.startup.is_fenced()) {
        return;
    }
    let applied = &mut fleet.histories.clusters.entry(identity).or_default().applied;
    let mut conflict = None;
    fleet.world.hosts.at_mut(node).applied_entries(|group, entry| {
        let known =
            applied.entry(group).or_default().entry(entry.index).or_insert_with(|| entry.clone());
        if known != entry {
            conflict = Some(format!("applied entry {entry} instead of {known} in {group}"));
        }
    });
    if let Some(what) = conflict {
        fleet.fail("applied", node, &what);
    }
    if fleet.histories.identity.is_none() && fleet.histories.clusters.len() > 1 {
        fleet.fail(
            "startup/founded",
            node,
            "belongs to a second cluster, although no member was wiped",
        );
    }
}

/// Sends either a write of a new key or a read of all keys to a node.
pub(super) fn request(fleet: &mut Fleet<'_>, node: usize, is_write: bool) {
    let Some(identity) = fleet.identity(node) else { return };
    let keys = fleet.histories.clusters.entry(identity).or_default().acknowledged.len();
    let operation = if is_write {
        Operation::Write { key: fleet.world.number() }
    } else {
        Operation::Read { keys }
    };
    let request = match operation {
        Operation::Write { key } => {
            Store::Default.write(fleet.world.hosts.at(node).id, key, Bytes::from_static(b"v"))
        }
        Operation::Read { .. } => keys_of(KeyspaceId::DEFAULT),
    };
    if let Some(id) = fleet.world.request(node, request) {
        fleet
            .histories
            .attempts
            .insert(id, Attempt { node, identity, began: fleet.world.now(), operation });
    }
}

pub(super) fn on_response(fleet: &mut Fleet<'_>, id: RequestId, response: &Response) {
    let Some(Attempt { node, identity, began, operation }) = fleet.histories.attempts.remove(&id)
    else {
        return;
    };
    if !is_acknowledgement(response) {
        fleet.world.counts.unknown += 1;
        return;
    }
    fleet.world.counts.ok += 1;
    let acknowledged = &mut fleet.histories.clusters.entry(identity).or_default().acknowledged;
    match operation {
        Operation::Write { key } => {
            acknowledged.push(key);
            fleet.at_mut(node).truth.written_at = began;
        }
        Operation::Read { keys } => {
            let found = keys_in(response).unwrap_or_default();
            if let Some(key) =
                acknowledged.iter().take(keys).find(|it| !found.contains(it)).copied()
            {
                fleet.fail("durable", node, &format!("is missing acknowledged key {key}"));
            }
            fleet.at_mut(node).truth.read_at = began;
        }
    }
}

/// Describes why a process exited on its own.
pub(super) fn describe_end(end: &End) -> String {
    match end {
        End::NoCluster(why) => format!("it cannot join or bootstrap a cluster: {why}"),
        End::Disputed(address) => format!("a member of its earlier cluster called from {address}"),
        End::Rejected(why) => format!("its data directory is a copy: {why}"),
        End::Removed { .. } => "it was removed from the cluster".to_owned(),
    }
}
