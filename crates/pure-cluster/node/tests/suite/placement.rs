//! Tests placement edge cases: the largest groups, uneven zones, maintenance during a repair, and
//! blocked moves.

use crate::harness::{Cluster, NAMES, about, options, pair, plain, revision};
use crate::scaling::{create, grow, id, is_settled, lane, metadata, voters, wait};
use base::limits::MOVES_MAX;
use base::{GroupId, NodeId};
use metadata::keyspace::{KeyspaceChange, Shard};
use metadata::member::Presence;
use node::event::{Body, MoveObstacle, Note, Response};
use node::lane::boot::{BootOptions, ReplacementPolicy, Site};
use std::time::Duration;

const REPLACE_AFTER: Duration = Duration::from_secs(3);

fn quick_repair(name: &str, seed: u64) -> BootOptions {
    let repair =
        ReplacementPolicy { replace_after: Some(REPLACE_AFTER), ..ReplacementPolicy::default() };
    BootOptions { repair, ..options(name, seed) }
}

/// Returns options that put a node in the zone given by the character at its index in `zones`.
fn in_zone(zones: &str, name: &str, seed: u64) -> BootOptions {
    let at = NAMES.iter().position(|it| *it == name).unwrap();
    BootOptions {
        site: Site { zone: zones[at..=at].into(), weight: 1 },
        ..quick_repair(name, seed)
    }
}

fn started(count: usize, options: fn(&str, u64) -> BootOptions) -> Cluster {
    let mut cluster = Cluster::bootstrapped(count.min(7), options);
    cluster.run(Cluster::led);
    grow(&mut cluster, count, false);
    cluster
}

/// Creates a keyspace with one shard. Returns its group, the nodes that hold it, and the nodes that
/// do not.
fn one_shard(cluster: &mut Cluster, replicas: usize) -> (GroupId, Vec<usize>, Vec<usize>) {
    let Response::Keyspaces(all) = create(cluster, 0, 1, replicas) else { panic!("not created") };
    wait(cluster, Duration::from_secs(2));
    let shard = &all[0].shards[0];
    let (holders, others) =
        (0..cluster.nodes.len()).partition(|at| shard.nodes.contains(&id(cluster, *at)));
    (shard.group, holders, others)
}

fn ids(cluster: &Cluster, nodes: &[usize]) -> Vec<NodeId> {
    let mut ids: Vec<_> = nodes.iter().map(|at| id(cluster, *at)).collect();
    ids.sort_unstable();
    ids
}

#[test]
fn shard_with_the_maximum_replica_count_replaces_a_dead_replica() {
    let mut cluster = started(8, quick_repair);
    let (group, mut holders, others) = one_shard(&mut cluster, 7);
    cluster.kill(holders.remove(3));
    let wanted = ids(&cluster, &[holders, others].concat());
    cluster.run(|it| voters(it, group).as_ref() == Some(&wanted) && is_settled(it));
}

#[test]
fn shard_with_five_replicas_changes_three_at_once() {
    let mut cluster = started(8, quick_repair);
    let (group, holders, others) = one_shard(&mut cluster, 5);
    let nodes = ids(&cluster, &[&holders[..2], &others].concat());
    let place = KeyspaceChange::Place { group, nodes: nodes.clone() };
    let placed = cluster.execute(0, plain(Body::ChangeKeyspaces(place)));
    assert!(matches!(placed, Response::Keyspaces(_)), "{placed:?}");
    cluster.run(|it| voters(it, group).as_ref() == Some(&nodes) && is_settled(it));
}

#[test]
fn one_spare_member_replaces_one_of_two_dead_replicas() {
    let mut cluster = started(6, quick_repair);
    let (group, holders, others) = one_shard(&mut cluster, 5);
    holders[..2].iter().for_each(|at| cluster.kill(*at));
    let spare = id(&cluster, others[0]);
    cluster.run(|it| voters(it, group).is_some_and(|all| all.contains(&spare)) && is_settled(it));
    assert_eq!(voters(&cluster, group).unwrap().len(), 5);
}

#[test]
fn offline_member_keeps_its_shards_while_another_zone_is_repaired() {
    let mut cluster = started(6, |name, seed| in_zone("abcabc", name, seed));
    assert!(matches!(create(&mut cluster, 0, 6, 3), Response::Keyspaces(_)));
    wait(&mut cluster, Duration::from_secs(2));
    let held = |cluster: &Cluster, node| -> Vec<GroupId> {
        let shards = metadata(cluster).keyspaces().shards();
        shards.filter(|it| it.nodes.contains(&node)).map(|it| it.group).collect()
    };
    let offline = id(&cluster, 0);
    let before = held(&cluster, offline);
    // Find a member that has shards in common with it.
    let shares =
        |at: &usize| held(&cluster, id(&cluster, *at)).iter().any(|it| before.contains(it));
    let victim = (1..6).find(shares).unwrap();
    let dead = id(&cluster, victim);
    cluster.execute(
        0,
        plain(Body::ChangeKeyspaces(KeyspaceChange::Offline { node: offline, on: true })),
    );
    cluster.kill(victim);
    cluster.run(|it| held(it, dead).is_empty() && is_settled(it));
    assert_eq!(metadata(&cluster).members().get(offline).unwrap().presence, Presence::Offline);
    assert_eq!(held(&cluster, offline), before);
}

#[test]
fn no_zone_has_half_of_the_votes_if_fewer_voters_avoid_it() {
    let mut cluster = started(7, |name, seed| in_zone("aaaabbc", name, seed));
    wait(&mut cluster, Duration::from_secs(5));
    cluster.run(is_settled);
    let zone = |node: &NodeId| metadata(&cluster).members().get(*node).unwrap().site.zone.clone();
    let mut zones: Vec<_> = voters(&cluster, GroupId::DEFAULT).unwrap().iter().map(zone).collect();
    zones.sort();
    assert_eq!(zones.concat(), "aabbc");
}

/// The target node may be the metadata leader, in which case the shard's leader does not even learn
/// of the move.
#[test]
fn move_to_a_node_that_the_leader_cannot_reach_is_reported_with_the_reason() {
    for has_metadata in [true, false] {
        let mut cluster = started(5, options);
        let (group, holders, others) = one_shard(&mut cluster, 3);
        let leader_of = |group| (0..5).find(|at| lane(&cluster, *at).leads(group)).unwrap();
        let leader = leader_of(group);
        let new = others[0];
        let metadata_leader = if has_metadata { others[1] } else { new };
        let hand_over = plain(Body::MoveLeader(id(&cluster, metadata_leader)));
        cluster.execute(leader_of(GroupId::DEFAULT), hand_over);
        cluster.run(|it| lane(it, metadata_leader).leads(GroupId::METADATA));

        let follower = *holders.iter().find(|at| **at != leader).unwrap();
        let nodes = ids(&cluster, &[leader, follower, new]);
        cluster.sever(leader, new);
        cluster.execute(
            follower,
            plain(Body::ChangeKeyspaces(KeyspaceChange::Place { group, nodes })),
        );
        let (reporter, obstacle) = match has_metadata {
            true => (leader, MoveObstacle::Unreachable(id(&cluster, new))),
            false => (follower, MoveObstacle::LeaderUninformed(id(&cluster, leader))),
        };
        cluster.run(|it| it.notes.contains(&(reporter, Note::MoveStalled { group, obstacle })));
        let Response::Shards(held) =
            cluster.execute(reporter, plain(Body::Shards { scans_sessions: false }))
        else {
            panic!("no shards")
        };
        let stalled = held.iter().find(|it| it.group == group).unwrap().stalled_move;
        assert_eq!(stalled.map(|it| it.obstacle), Some(obstacle));
        cluster.heal();
        cluster.run(is_settled);
    }
}

#[test]
fn move_is_cancelled_if_its_target_dies_and_there_is_no_spare() {
    let mut cluster = started(4, quick_repair);
    let (group, holders, others) = one_shard(&mut cluster, 3);
    let keyspace = metadata(&cluster).keyspaces().of_shard(group).unwrap().id;
    let is_moving = |it: &Cluster| metadata(it).keyspaces().shard(group).unwrap().moving;
    let more = KeyspaceChange::Replicate { keyspace, replicas: 4 };
    cluster.submit(holders[0], plain(Body::ChangeKeyspaces(more)));
    cluster.run(is_moving);
    cluster.kill(others[0]);
    cluster.run(|it| !is_moving(it));
    assert_eq!(
        metadata(&cluster).members().all().count(),
        4,
        "it ends before the member is removed"
    );
    assert_eq!(voters(&cluster, group), Some(ids(&cluster, &holders)));
}

/// Regression test: the shard stayed under-replicated as long as that disk hung, although a healthy
/// spare was available.
#[test]
fn repair_switches_to_another_member_if_the_target_disk_stalls() {
    let mut cluster = started(6, quick_repair);
    let (group, holders, others) = one_shard(&mut cluster, 3);
    let shard = |it: &Cluster| metadata(it).keyspaces().shard(group).unwrap().clone();
    let dead = id(&cluster, holders[0]);
    cluster.kill(holders[0]);
    cluster.run(|it| shard(it).moving);
    let assigned = shard(&cluster).nodes;
    let slow = others.into_iter().find(|at| assigned.contains(&id(&cluster, *at))).unwrap();
    cluster.stalled.insert(slow);
    cluster.run(|it| !shard(it).moving);
    let nodes = shard(&cluster).nodes;
    assert_eq!(nodes.len(), 3);
    assert!(!nodes.contains(&dead) && !nodes.contains(&id(&cluster, slow)), "{nodes:?}");
}

/// Regression test: moves to a member with a stalled disk used up the whole move budget.
#[test]
#[ignore = "long"]
fn moves_blocked_on_one_member_do_not_delay_the_repair_of_other_shards() {
    const SLOW: usize = 5;
    const VICTIM: usize = 4;
    let mut cluster = started(6, quick_repair);
    let drain = |cluster: &mut Cluster, on| {
        let node = id(cluster, SLOW);
        cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on })));
    };
    drain(&mut cluster, true);
    let Response::Keyspaces(all) = create(&mut cluster, 0, 12, 3) else { panic!("not created") };
    wait(&mut cluster, Duration::from_secs(2));
    // Write enough that no shard counts as small.
    for number in 0..150 {
        let put = etcd::Command::Put(pair(&format!("{number}"), &"v".repeat(60_000)));
        revision(&cluster.execute(0, about(all[0].id, Body::Write(put.into()))));
    }
    let shards = |it: &Cluster| metadata(it).keyspaces().shards().cloned().collect::<Vec<_>>();
    drain(&mut cluster, false);
    cluster.run(|it| shards(it).iter().filter(|shard| shard.moving).count() == MOVES_MAX);
    cluster.stalled.insert(SLOW);
    // Until the stall is detected, the planner may start more moves to that member.
    wait(&mut cluster, Duration::from_secs(10));
    let slow = id(&cluster, SLOW);
    let dead = id(&cluster, VICTIM);
    let needs_repair = |it: &Shard| it.since(dead).is_some() && it.since(slow).is_none();
    let missing: Vec<_> = shards(&cluster).into_iter().filter(needs_repair).collect();
    assert!(!missing.is_empty());
    cluster.kill(VICTIM);
    cluster.run(|it| {
        let keyspaces = metadata(it).keyspaces();
        missing.iter().all(|old| keyspaces.shard(old.group).unwrap().since(dead).is_none())
    });
}

/// Regression test: the vote went to the largest zone, which then had four of seven votes.
#[test]
#[ignore = "long"]
fn no_zone_has_half_of_the_votes_after_a_member_is_drained_or_dead() {
    for is_drained in [true, false] {
        let mut cluster = started(9, |name, seed| in_zone("abcababaa", name, seed));
        let node = id(&cluster, 1);
        if is_drained {
            cluster
                .execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on: true })));
        } else {
            cluster.kill(1);
        }
        wait(&mut cluster, 4 * REPLACE_AFTER);
        let zone =
            |node: &NodeId| metadata(&cluster).members().get(*node).unwrap().site.zone.clone();
        let voters = voters(&cluster, GroupId::DEFAULT).unwrap();
        let mut zones: Vec<_> = voters.iter().map(zone).collect();
        zones.sort();
        assert_eq!(zones.concat(), "aabbc");
        assert!(!voters.contains(&node));
    }
}

#[test]
#[ignore = "long"]
fn surplus_votes_are_removed_without_a_standby_and_do_not_return_to_drained_members() {
    let mut cluster = started(7, |name, seed| in_zone("abcabca", name, seed));
    let zones = |cluster: &mut Cluster| {
        wait(cluster, 4 * REPLACE_AFTER);
        let zone =
            |node: &NodeId| metadata(cluster).members().get(*node).unwrap().site.zone.clone();
        let mut zones: Vec<_> =
            voters(cluster, GroupId::DEFAULT).unwrap().iter().map(zone).collect();
        zones.sort();
        zones.concat()
    };
    cluster.kill(1);
    assert_eq!(zones(&mut cluster), "aabcc");
    let node = id(&cluster, 6);
    cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on: true })));
    assert_eq!(zones(&mut cluster), "aabcc");
}

#[test]
fn drained_member_keeps_its_vote_if_no_zone_can_get_half_of_the_votes() {
    let mut cluster = started(5, |name, seed| in_zone("abcde", name, seed));
    wait(&mut cluster, Duration::from_secs(1));
    let node = id(&cluster, 1);
    cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on: true })));
    wait(&mut cluster, REPLACE_AFTER);
    assert_eq!(voters(&cluster, GroupId::DEFAULT).unwrap().len(), 5);
}
