//! Tests clusters with more members than voters: which members vote, and which failures are
//! repaired automatically.

use crate::harness::{
    Cluster, NAMES, about, as_administrator, get, options, pair, plain, revision,
};
use base::{GroupId, KeyspaceId, NodeId};
use etcd::Command;
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use metadata::member::{Presence, Role};
use metadata::state::Metadata;
use node::event::{AutomaticStep, Body, Consistency, MemberChange, Note, Response};
use node::lane::Lane;
use node::lane::boot::{BootOptions, ReplacementPolicy, Site};
use std::collections::BTreeSet;
use std::time::Duration;

const REPLACE_AFTER: Duration = Duration::from_secs(3);
const REMOVE_AFTER: Duration = Duration::from_secs(4);

/// Returns options for three voters with round-robin zones, so that nodes 0, 3, 6 and so on share a
/// zone.
fn in_zones(name: &str, seed: u64) -> BootOptions {
    let zone = format!("z{}", NAMES.iter().position(|it| *it == name).unwrap() % 3);
    let repair = ReplacementPolicy {
        expected_voters: None,
        voters: Some(3),
        replace_after: Some(REPLACE_AFTER),
        remove_after: Some(REMOVE_AFTER),
    };
    BootOptions { site: Site { zone, weight: 1 }, repair, ..options(name, seed) }
}

pub(crate) fn lane(cluster: &Cluster, at: usize) -> &Lane {
    &cluster.nodes[at].as_ref().unwrap().lane
}

pub(crate) fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.nodes[at].as_ref().unwrap().me
}

/// Returns the most recent metadata on any node.
pub(crate) fn metadata(cluster: &Cluster) -> &Metadata {
    let all = cluster.nodes.iter().flatten().filter_map(|it| it.lane.metadata());
    all.max_by_key(|it| it.applied()).unwrap()
}

pub(crate) fn add(at: usize, learner: bool) -> node::event::Request {
    let peer_urls = vec![format!("http://{}:2380", NAMES[at])];
    as_administrator(Body::ChangeMembers(MemberChange::Add { peer_urls, learner }))
}

/// Adds nodes concurrently until there are `count`.
pub(crate) fn grow(cluster: &mut Cluster, count: usize, learner: bool) {
    let requested: Vec<_> =
        (cluster.nodes.len()..count).map(|at| cluster.submit(0, add(at, learner))).collect();
    cluster.run(|cluster| requested.iter().all(|id| cluster.responses.contains_key(id)));
    for id in requested {
        let Response::Joined { node, members } = cluster.responses[&id].clone() else {
            panic!("{:?}", cluster.responses[&id])
        };
        cluster.join(node, members);
    }
    let is_ready = |cluster: &Cluster, at| cluster.notes.contains(&(at, Note::Ready));
    cluster.run(|cluster| (0..count).all(|at| is_ready(cluster, at)));
}

pub(crate) fn create(cluster: &mut Cluster, at: usize, shards: usize, replicas: usize) -> Response {
    let name = "orders".into();
    let service = ServiceKind::Etcd;
    let partition = Partition::default();
    let new =
        NewKeyspace { name, service, shards, replicas: Some(replicas), partition, protocol: None };
    cluster.execute(at, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))))
}

/// Returns a cluster of `count` nodes in three zones, with a keyspace of six shards.
pub(crate) fn cluster_of(count: usize) -> Cluster {
    let mut cluster = Cluster::started(in_zones);
    cluster.run(Cluster::led);
    grow(&mut cluster, count, false);
    assert!(matches!(create(&mut cluster, count - 1, 6, 3), Response::Keyspaces(_)));
    write_everywhere(&mut cluster);
    cluster
}

/// Writes to `default` and to the shards through every running node.
fn write_everywhere(cluster: &mut Cluster) {
    for at in (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].is_some()).collect::<Vec<_>>()
    {
        revision(&cluster.put(at, "k", "v"));
        for key in 0..6 {
            let put = Body::Write(Command::Put(pair(&format!("{at}/{key}"), "v")).into());
            revision(&cluster.execute(at, about(KeyspaceId::named("orders"), put)));
        }
    }
}

pub(crate) fn wait(cluster: &mut Cluster, time: Duration) {
    let until = cluster.now + time;
    cluster.run(|cluster| cluster.now >= until);
}

/// Returns the voters of a group, according to its leader.
pub(crate) fn voters(cluster: &Cluster, group: GroupId) -> Option<Vec<NodeId>> {
    let leader = cluster.nodes.iter().flatten().find(|it| it.lane.leads(group))?;
    Some(leader.lane.members(group)?.voters())
}

/// Returns true if both groups have the voters listed in the metadata, and no shard is moving.
pub(crate) fn is_settled(cluster: &Cluster) -> bool {
    let wanted: Vec<NodeId> =
        metadata(cluster).members().with_role(Role::Voter).map(|it| it.id).collect();
    [GroupId::METADATA, GroupId::DEFAULT]
        .iter()
        .all(|group| voters(cluster, *group).as_ref() == Some(&wanted))
        && metadata(cluster).keyspaces().shards().all(|it| !it.moving)
}

fn steps(cluster: &Cluster) -> Vec<AutomaticStep> {
    let step =
        |(_, note): &(usize, Note)| if let Note::Repair(step) = note { Some(*step) } else { None };
    cluster.notes.iter().filter_map(step).collect()
}

fn zones(cluster: &Cluster, nodes: impl Iterator<Item = NodeId>) -> usize {
    nodes
        .map(|it| metadata(cluster).members().get(it).unwrap().site.zone.clone())
        .collect::<BTreeSet<_>>()
        .len()
}

#[test]
#[ignore = "long"]
fn twenty_nodes_join_at_once_and_seven_vote() {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    grow(&mut cluster, 23, false);
    cluster.run(is_settled);
    assert_eq!(voters(&cluster, GroupId::DEFAULT).unwrap().len(), 7);
    assert_eq!(
        create(&mut cluster, 22, 1, 8),
        Response::KeyspaceUnchanged(KeyspaceError::Replicas)
    );
    assert!(matches!(create(&mut cluster, 22, 2, 3), Response::Keyspaces(_)));
    write_everywhere(&mut cluster);
    wait(&mut cluster, Duration::from_secs(8));
    let standbys = (0..23).filter(|at| !lane(&cluster, *at).holds(GroupId::DEFAULT));
    let standbys: Vec<usize> = standbys.collect();
    assert_eq!(standbys.len(), 16);
    for at in standbys {
        // A node's neighbours are the two leaders and the other replicas of its shards.
        assert!(
            lane(&cluster, at).neighbours() <= 2 + 2 * lane(&cluster, at).local_shards().count(),
            "{at}"
        );
        assert_eq!(lane(&cluster, at).applied(GroupId::DEFAULT), Some(base::Index::ZERO));
        assert!(cluster.status(at).leader.is_some());
    }
}

#[test]
fn a_lost_zone_is_replaced_and_removed_without_reducing_the_voter_count() {
    let mut cluster = cluster_of(9);
    assert!(
        metadata(&cluster)
            .keyspaces()
            .shards()
            .all(|it| zones(&cluster, it.nodes.iter().copied()) == 3)
    );
    let lost = [0, 3, 6].map(|at| id(&cluster, at));
    [0, 3, 6].into_iter().for_each(|at| cluster.kill(at));
    write_everywhere(&mut cluster);
    cluster.run(|cluster| {
        for group in [GroupId::METADATA, GroupId::DEFAULT] {
            assert!(voters(cluster, group).is_none_or(|it| it.len() >= 3));
        }
        lost.iter().all(|it| !metadata(cluster).members().has(*it))
    });
    assert!(is_settled(&cluster));
    assert!(metadata(&cluster).keyspaces().shards().all(|it| it.nodes.len() == 3));
    let count = |is: fn(&AutomaticStep) -> bool| steps(&cluster).into_iter().filter(is).count();
    assert_eq!(count(|it| matches!(it, AutomaticStep::Dead { .. })), 3);
    assert_eq!(count(|it| matches!(it, AutomaticStep::Vote { .. })), 1);
    assert_eq!(count(|it| matches!(it, AutomaticStep::Removed { .. })), 3);
    // The remaining nodes now have the votes and shards, so another node can fail. Returning nodes
    // learn that they were removed.
    cluster.kill(1);
    write_everywhere(&mut cluster);
    [0, 3].into_iter().for_each(|at| cluster.start(at));
    cluster.run(|cluster| cluster.removed.len() == 2);
}

#[test]
fn a_voter_that_returns_after_its_replacement_serves_nothing_from_its_old_state() {
    let mut cluster = cluster_of(4);
    let old = id(&cluster, 0);
    cluster.kill(0);
    cluster.run(|cluster| {
        metadata(cluster).members().has_role(old, Role::Standby) && is_settled(cluster)
    });
    let newest = revision(&cluster.put(1, "k", "new"));
    cluster.start(0);
    cluster.run(|cluster| metadata(cluster).members().get(old).unwrap().presence == Presence::Up);
    wait(&mut cluster, Duration::from_secs(5));
    assert!(!lane(&cluster, 0).holds(GroupId::DEFAULT));
    assert_eq!(revision(&cluster.execute(0, get("k", Consistency::EVENTUAL))), newest);
    // The returned node gets the next free vote.
    cluster.kill(3);
    cluster.run(|cluster| {
        metadata(cluster).members().has_role(old, Role::Voter) && is_settled(cluster)
    });
    cluster.kill(1);
    assert_eq!(cluster.get(0, "k").as_deref(), Some(&b"new"[..]));
}

#[test]
fn a_replacement_voter_that_dies_is_replaced_in_turn() {
    let mut cluster = cluster_of(7);
    let old = id(&cluster, 0);
    cluster.kill(0);
    cluster.run(|cluster| metadata(cluster).members().has_role(old, Role::Standby));
    let first = (3..7)
        .find(|at| metadata(&cluster).members().has_role(id(&cluster, *at), Role::Voter))
        .unwrap();
    let successor = id(&cluster, first);
    cluster.kill(first);
    revision(&cluster.put(1, "k", "meanwhile"));
    cluster.run(|cluster| {
        !metadata(cluster).members().has_role(successor, Role::Voter) && is_settled(cluster)
    });
    cluster.kill(1);
    assert_eq!(cluster.get(2, "k").as_deref(), Some(&b"meanwhile"[..]));
}

#[test]
fn without_a_standby_a_dead_voter_stays_and_a_learner_is_not_promoted() {
    let mut cluster = cluster_of(3);
    grow(&mut cluster, 4, true);
    let dead = id(&cluster, 2);
    let learner = id(&cluster, 3);
    cluster.kill(2);
    wait(&mut cluster, (REPLACE_AFTER + REMOVE_AFTER) * 2);
    assert!(matches!(steps(&cluster)[..], [AutomaticStep::Dead { .. }]), "{:?}", steps(&cluster));
    assert!(
        metadata(&cluster).members().has_role(dead, Role::Voter)
            && metadata(&cluster).members().has_role(learner, Role::Learner)
    );
}

#[test]
fn automatic_repair_pauses_while_half_of_the_members_are_unresponsive() {
    let mut cluster = cluster_of(8);
    let before: Vec<_> = metadata(&cluster).keyspaces().shards().cloned().collect();
    (4..8).for_each(|at| cluster.kill(at));
    wait(&mut cluster, (REPLACE_AFTER + REMOVE_AFTER) * 2);
    // The nodes return one by one, and their earlier downtime does not count.
    for at in 4..8 {
        cluster.start(at);
        wait(&mut cluster, REPLACE_AFTER / 6);
    }
    wait(&mut cluster, REPLACE_AFTER);
    assert_eq!(
        steps(&cluster),
        [AutomaticStep::Paused { unresponsive: 4, members: 8 }, AutomaticStep::Resumed]
    );
    assert!(metadata(&cluster).keyspaces().shards().eq(&before));
}

/// Regression test: the member waited for a replica that the paused planner never assigned, so a
/// script waiting for readiness added no further members.
#[test]
fn a_new_member_becomes_ready_while_automatic_repair_is_paused() {
    let mut cluster = Cluster::bootstrapped(3, in_zones);
    cluster.run(Cluster::led);
    grow(&mut cluster, 16, false);
    create(&mut cluster, 0, 1, 3);
    cluster.run(is_settled);
    wait(&mut cluster, Duration::from_secs(2));
    let before = metadata(&cluster).clone();
    let lost = before.keyspaces().shards().next().unwrap().nodes.iter();
    let lost = *lost.min_by_key(|it| before.members().has_role(**it, Role::Voter)).unwrap();
    for at in 0..16 {
        let node = id(&cluster, at);
        let is_idle =
            before.members().has_role(node, Role::Standby) && !before.keyspaces().has_holder(node);
        if node == lost || is_idle {
            cluster.kill(at);
        }
    }
    wait(&mut cluster, Duration::from_secs(4));
    let leader = cluster.leader();
    cluster.execute(leader, plain(Body::ChangeMembers(MemberChange::Remove(lost))));
    assert!(!metadata(&cluster).members().has(lost));
    let Response::Joined { node, members } = cluster.execute(leader, add(16, false)) else {
        panic!("it was not added")
    };
    let at = cluster.join(node, members);
    cluster.run(|it| crate::wiped::is_ready(it, at));
    assert!(!metadata(&cluster).keyspaces().has_holder(node), "the repair still pauses");
}

#[test]
fn an_offline_member_keeps_its_vote_and_its_shards() {
    let mut cluster = cluster_of(6);
    let node = id(&cluster, 0);
    let before = metadata(&cluster).keyspaces().shards().cloned().collect::<Vec<_>>();
    let offline = |on| plain(Body::ChangeKeyspaces(KeyspaceChange::Offline { node, on }));
    assert!(matches!(cluster.execute(1, offline(true)), Response::Keyspaces(_)));
    cluster.kill(0);
    wait(&mut cluster, (REPLACE_AFTER + REMOVE_AFTER) * 2);
    assert_eq!(steps(&cluster), []);
    assert!(metadata(&cluster).keyspaces().shards().eq(&before));
    assert!(matches!(cluster.execute(1, offline(false)), Response::Keyspaces(_)));
    wait(&mut cluster, REPLACE_AFTER / 2);
    assert_eq!(steps(&cluster), [], "it has its time to start");
    cluster.run(|cluster| !metadata(cluster).members().has(node));
}

fn is_dead(cluster: &Cluster, node: NodeId) -> bool {
    metadata(cluster).members().get(node).unwrap().presence == Presence::Dead
}

/// Regression test: a node that was drained for a long absence was removed after `remove_after`,
/// and could not return.
#[test]
fn a_drained_member_is_never_removed_automatically() {
    for is_drained_first in [true, false] {
        let mut cluster = cluster_of(6);
        let node = id(&cluster, 0);
        let drain = |on| plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on }));
        if !is_drained_first {
            cluster.kill(0);
            cluster.run(|it| is_dead(it, node) && is_settled(it));
        }
        assert!(matches!(cluster.execute(1, drain(true)), Response::Keyspaces(_)));
        if is_drained_first {
            cluster.run(|it| !metadata(it).keyspaces().has_holder(node) && is_settled(it));
            cluster.kill(0);
        }
        wait(&mut cluster, (REPLACE_AFTER + REMOVE_AFTER) * 3);
        assert!(metadata(&cluster).members().has(node), "{:?}", steps(&cluster));

        cluster.start(0);
        cluster.run(|it| !is_dead(it, node));
        assert!(matches!(cluster.execute(1, drain(false)), Response::Keyspaces(_)));
        cluster.run(|it| metadata(it).keyspaces().has_holder(node) && is_settled(it));
        assert_eq!(id(&cluster, 0), node);
        // Wait for balancing to finish, because a write during a leader change has an unknown
        // outcome.
        wait(&mut cluster, (REPLACE_AFTER + REMOVE_AFTER) * 3);
        cluster.run(is_settled);
        write_everywhere(&mut cluster);
    }
}

/// The time spent drained must not count, or `member activate` would remove a member that is still
/// starting.
#[test]
fn a_member_undrained_while_down_gets_the_full_grace_period_to_return() {
    let mut cluster = cluster_of(6);
    let node = id(&cluster, 0);
    let drain = |on| plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on }));
    cluster.execute(1, drain(true));
    cluster.kill(0);
    wait(&mut cluster, (REPLACE_AFTER + REMOVE_AFTER) * 3);
    assert!(matches!(cluster.execute(1, drain(false)), Response::Keyspaces(_)));
    wait(&mut cluster, REMOVE_AFTER / 2);
    assert!(metadata(&cluster).members().has(node));
    cluster.run(|it| !metadata(it).members().has(node));
}

/// Regression test: moves were started in group order, so balancing used up the budget that the
/// drain needed.
#[test]
fn drain_moves_are_scheduled_before_balancing_moves() {
    let mut cluster = cluster_of(4);
    let change = |change| plain(Body::ChangeKeyspaces(change));
    // Balancing is suspended during maintenance, so the next plan contains both kinds of moves.
    let node = id(&cluster, 1);
    let drained = id(&cluster, 3);
    cluster.execute(0, change(KeyspaceChange::Offline { node, on: true }));
    grow(&mut cluster, 6, false);
    cluster.notes.clear();
    cluster.submit(0, change(KeyspaceChange::Offline { node, on: false }));
    cluster.execute(0, change(KeyspaceChange::Drain { node: drained, on: true }));
    let is_balance = |(_, note): &(usize, Note)| match note {
        Note::Assigned { why, .. } => Some(*why == node::event::Reason::Balance),
        _ => None,
    };
    cluster.run(|cluster| cluster.notes.iter().any(|it| is_balance(it).is_some()));
    let order: Vec<bool> = cluster.notes.iter().filter_map(is_balance).collect();
    assert!(order.is_sorted() && order.first() != order.last(), "{order:?}");
}

/// The first three nodes share a zone, as if the other zones had been added later.
#[test]
fn votes_and_replicas_spread_when_zones_appear() {
    let mut cluster = Cluster::started(|name, seed| {
        let mut options = in_zones(name, seed);
        if name <= "c" {
            options.site.zone = "z0".into();
        }
        options
    });
    assert!(matches!(create(&mut cluster, 0, 6, 3), Response::Keyspaces(_)));
    grow(&mut cluster, 6, false);
    cluster.run(|cluster| {
        let voters = metadata(cluster).members().with_role(Role::Voter).map(|it| it.id);
        let mut shards = metadata(cluster).keyspaces().shards();
        zones(cluster, voters) == 3
            && shards.all(|it| zones(cluster, it.nodes.iter().copied()) == 3)
            && is_settled(cluster)
    });
    (0..4).for_each(|at| cluster.kill(at));
    write_everywhere(&mut cluster);
}

#[test]
fn the_vote_of_a_removed_member_goes_to_a_standby() {
    let mut cluster = cluster_of(5);
    let remove = plain(Body::ChangeMembers(MemberChange::Remove(id(&cluster, 0))));
    while !matches!(cluster.execute(4, remove.clone()), Response::Members(_)) {}
    cluster.run(|cluster| cluster.removed == [0] && is_settled(cluster));
    assert_eq!(voters(&cluster, GroupId::DEFAULT).unwrap().len(), 3);
}

/// Regression test: the standby waited forever for confirmation from a voter of `default`, which it
/// may not know or be able to reach.
#[test]
fn a_removed_standby_stops_when_another_standby_confirms_the_removal() {
    let mut cluster = cluster_of(5);
    let gone = id(&cluster, 4);
    cluster.kill(4);
    cluster.run(|cluster| !metadata(cluster).members().has(gone));
    wait(&mut cluster, Duration::from_secs(1));
    assert!(!lane(&cluster, 3).holds(GroupId::DEFAULT));
    (0..3).for_each(|voter| cluster.kill(voter));
    cluster.start(4);
    cluster.run(|cluster| cluster.removed == [4]);
}

/// Regression test: a former voter's copy was listed like any other, and a standby's empty replica
/// was listed as a copy without keys.
#[test]
fn a_rescue_distinguishes_voters_former_voters_and_standbys() {
    let mut cluster = cluster_of(5);
    let old = id(&cluster, 0);
    cluster.kill(0);
    cluster.run(|cluster| {
        metadata(cluster).members().has_role(old, Role::Standby) && is_settled(cluster)
    });
    wait(&mut cluster, Duration::from_secs(1));
    let standby = (3..5).find(|at| !lane(&cluster, *at).holds(GroupId::DEFAULT)).unwrap();
    let default_of = |left: &[usize]| {
        let look = |at: &usize| {
            recovery::rescue::look(Box::new(cluster.disks[*at].clone()), None, 1 << 15).unwrap()
        };
        let chosen =
            recovery::rescue::choose(&left.iter().map(look).collect::<Vec<_>>()).unwrap().shards;
        (chosen[0].held.is_some(), chosen[0].is_outdated)
    };
    assert_eq!(default_of(&[standby]), (false, false));
    assert_eq!(default_of(&[0, standby]), (true, true));
    assert_eq!(default_of(&[0, 1]), (true, false));
}

/// Regression test: the leader's replica of `default` never settled, so it did not know which votes
/// were moving and rejected all removals.
#[test]
fn a_metadata_leader_that_was_dropped_from_default_removes_its_dead_successor() {
    const SUCCESSOR: usize = 3;
    const PAUSE: Duration = Duration::from_secs(3);
    let mut cluster = Cluster::started(|name, seed| {
        let repair = ReplacementPolicy { voters: Some(3), ..ReplacementPolicy::default() };
        BootOptions { repair, ..options(name, seed) }
    });
    cluster.run(Cluster::led);
    wait(&mut cluster, PAUSE);
    grow(&mut cluster, 4, false);
    let leader = cluster.leader();
    let leaving = (leader + 1) % 3;
    let old = id(&cluster, leaving);
    let new = id(&cluster, SUCCESSOR);
    // `default` keeps its leader, because the target does not acknowledge its last entry.
    cluster.severed.insert((leaving, leader));
    cluster.put(leader, "k", "v");
    cluster.submit(leader, plain(Body::MoveLeader(old)));
    wait(&mut cluster, PAUSE);
    cluster.heal();
    wait(&mut cluster, PAUSE);
    assert!(lane(&cluster, leaving).leads(GroupId::METADATA));
    assert!(lane(&cluster, leader).leads(GroupId::DEFAULT));

    // The successor falls behind in the metadata group, so it only becomes a voter in `default`.
    cluster.submit(
        leader,
        plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node: old, on: true })),
    );
    cluster.run(|it| lane(it, SUCCESSOR).metadata().unwrap().members().has_role(new, Role::Voter));
    cluster.sever(leaving, SUCCESSOR);
    cluster.sever(leader, SUCCESSOR);
    cluster.execute(leader, add(4, true));
    wait(&mut cluster, PAUSE);
    cluster.heal();
    cluster.sever(leaving, SUCCESSOR);
    cluster.run(|it| voters(it, GroupId::DEFAULT).is_some_and(|all| !all.contains(&old)));
    cluster.kill(SUCCESSOR);
    wait(&mut cluster, PAUSE);

    // Another role change invalidates the state that the leader saw before it was dropped.
    cluster.execute(leader, add(5, true));
    cluster.execute(leader, plain(Body::ChangeMembers(MemberChange::Remove(new))));
    assert!(!metadata(&cluster).members().has(new));
}

/// The stages in which a member can be missing without having been declared dead.
#[derive(Clone, Copy, Debug)]
enum Outage {
    JustCrashed,
    Unresponsive,
    Maintenance,
}

const OUTAGES: [Outage; 3] = [Outage::JustCrashed, Outage::Unresponsive, Outage::Maintenance];

/// Returns a cluster of three in which a follower is down, that member's ID, and the leader.
fn with_member_down(
    outage: Outage,
    prepare: impl FnOnce(&mut Cluster),
) -> (Cluster, NodeId, usize) {
    let mut cluster = Cluster::started(|name, seed| {
        let usual = options(name, seed);
        BootOptions { repair: ReplacementPolicy { replace_after: None, ..usual.repair }, ..usual }
    });
    cluster.run(Cluster::led);
    prepare(&mut cluster);
    wait(&mut cluster, Duration::from_secs(5));
    let leader = cluster.leader();
    let follower = if leader == 2 { 1 } else { 2 };
    let down = id(&cluster, follower);
    if let Outage::Maintenance = outage {
        let offline = KeyspaceChange::Offline { node: down, on: true };
        cluster.execute(leader, plain(Body::ChangeKeyspaces(offline)));
    }
    cluster.kill(follower);
    if let Outage::Unresponsive = outage {
        wait(&mut cluster, Duration::from_secs(15));
    }
    (cluster, down, leader)
}

/// Regression test: some shards were assigned to that member alone, which then could not be removed.
#[test]
fn lowering_the_replica_count_leaves_no_shard_to_a_member_that_is_down() {
    for outage in OUTAGES {
        let (mut cluster, down, at) = with_member_down(outage, |it| drop(create(it, 0, 6, 3)));
        let keyspace = KeyspaceId::named("orders");
        let change = KeyspaceChange::Replicate { keyspace, replicas: 1 };
        cluster.execute(at, plain(Body::ChangeKeyspaces(change)));
        wait(&mut cluster, Duration::from_secs(20));
        for shard in metadata(&cluster).keyspaces().shards() {
            let is_done = shard.nodes.len() == 1 && !shard.moving;
            assert!(is_done && shard.nodes != [down], "{outage:?}: {shard:?}");
        }
    }
}

/// Regression test: the new keyspace had shards without a quorum.
#[test]
fn a_new_keyspace_with_two_replicas_avoids_a_member_that_is_down() {
    for outage in OUTAGES {
        let (mut cluster, down, at) = with_member_down(outage, |_| {});
        assert!(matches!(create(&mut cluster, at, 6, 2), Response::Keyspaces(_)));
        let avoids = metadata(&cluster).keyspaces().shards().all(|it| !it.nodes.contains(&down));
        assert!(avoids, "{outage:?}");
    }
}
