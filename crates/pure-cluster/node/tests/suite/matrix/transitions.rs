//! Tests that a successful response or a ready member means that every group has applied the
//! change, and that a new member replaces a missing voter.

use super::site::{REPLACE_AFTER, site_options};
use super::{Client, Keyspace, Site, rows};
use crate::harness::{Cluster, NAMES, plain};
use crate::scaling::{id, lane, metadata, voters};
use crate::wiped::is_ready;
use base::{GroupId, NodeId};
use metadata::keyspace::KeyspaceChange;
use metadata::member::Role;
use model::servers::{Leaving, Reconfiguration};
use node::event::{Body, ChangeObstacle, Member, MemberChange, MemberError, Response, StateQuery};
use std::time::Duration;

rows!(
    no_group_depends_on_a_member_whose_removal_has_succeeded,
    a_new_member_takes_the_votes_of_a_stopped_member,
);

const UNDER_WAY: Response = Response::Unchanged(MemberError::UnderWay);

fn submit(site: &mut Site, at: usize, change: MemberChange) -> Response {
    site.cluster.execute(at, plain(Body::ChangeMembers(change)))
}

fn complete(site: &mut Site, at: usize, change: &MemberChange) {
    for _ in 0..10 {
        match submit(site, at, change.clone()) {
            Response::Members(_) => return,
            Response::Unchanged(MemberError::UnderWay | MemberError::HoldsShards)
            | Response::Blocked(_) => {}
            other => panic!("{other:?}"),
        }
    }
    panic!("{change:?} does not end:{}", site.cluster.summary());
}

/// Adds a node at a peer URL with `change`, starts it, and waits until it is ready.
pub(super) fn start(site: &mut Site, via: usize, change: fn(Vec<String>) -> MemberChange) -> usize {
    let peer_urls = vec![format!("http://{}:2380", NAMES[site.cluster.nodes.len()])];
    let Response::Joined { node, members } = submit(site, via, change(peer_urls)) else {
        panic!("it was not added")
    };
    let at = site.cluster.join(node, members);
    site.cluster.run(|it| is_ready(it, at));
    at
}

pub(super) const fn join(peer_urls: Vec<String>) -> MemberChange {
    MemberChange::Join { peer_urls }
}

/// Returns the groups in which a node is a voter, according to their leaders.
fn votes_of(site: &Site, node: NodeId) -> Vec<GroupId> {
    let shards = metadata(&site.cluster).keyspaces().shards().map(|it| it.group);
    let groups = [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards);
    groups.filter(|it| voters(&site.cluster, *it).is_some_and(|all| all.contains(&node))).collect()
}

fn listed(site: &mut Site, at: usize, node: NodeId) -> Option<Member> {
    let response = site.cluster.execute(at, plain(Body::Read(StateQuery::Members)));
    let Response::Members(members) = response else { panic!("{response:?}") };
    members.into_iter().find(|it| it.id == node)
}

/// The removal request is sent to the member that is being removed.
fn no_group_depends_on_a_member_whose_removal_has_succeeded(site: &mut Site) {
    let node = id(&site.cluster, 0);
    complete(site, 0, &MemberChange::Remove(node));
    assert_eq!(votes_of(site, node), []);
    site.cluster.run(|it| it.removed.contains(&0));
    site.assert_serves();
}

fn a_new_member_takes_the_votes_of_a_stopped_member(site: &mut Site) {
    let before = Keyspace::ALL.map(|keyspace| site.voters(keyspace));
    let stopped = id(&site.cluster, 0);
    site.cluster.kill(0);
    site.wait(REPLACE_AFTER / 10);
    let began = site.cluster.now;
    start(site, 1, join);
    assert!(site.cluster.now.since(began) < REPLACE_AFTER * 8 / 10);
    assert!(!votes_of(site, stopped).contains(&GroupId::METADATA));
    site.settle();
    assert_eq!(votes_of(site, stopped), []);
    assert_eq!(Keyspace::ALL.map(|keyspace| site.voters(keyspace)), before);
    assert_eq!(listed(site, 1, stopped).unwrap().role, Role::Standby, "only its vote has moved");
    site.assert_serves();
}

/// Kills a group's leader and `count - 1` other voters as soon as `permits` reports that the leader
/// would tolerate losing them. The group must then elect a new leader.
fn lose_at_once(
    site: &mut Site,
    group: GroupId,
    count: usize,
    permits: impl Fn(&mut Site, usize, &[NodeId]) -> bool,
) {
    let first = voters(&site.cluster, group).expect("it has a leader");
    let deadline = site.cluster.now + Duration::from_secs(60);
    let victims = loop {
        assert!(site.cluster.now < deadline, "{}", site.cluster.summary());
        site.cluster.advance();
        let mut victims = site.running();
        victims.retain(|at| first.contains(&id(&site.cluster, *at)));
        victims.sort_by_key(|at| !lane(&site.cluster, *at).leads(group));
        victims.truncate(count);
        let lost: Vec<NodeId> = victims.iter().map(|at| id(&site.cluster, *at)).collect();
        if lane(&site.cluster, victims[0]).leads(group) && permits(site, victims[0], &lost) {
            break victims;
        }
    };
    victims.iter().for_each(|at| site.cluster.kill(*at));
    let survivors = site.running();
    site.cluster.run(|it| survivors.iter().any(|at| lane(it, *at).leads(group)));
}

/// Regression test: `status` computes fault tolerance from these voter sets. The leader reported
/// the new set while the other replicas still needed the old one.
#[test]
fn a_growing_group_survives_a_failure_as_soon_as_its_leader_reports_that_it_can() {
    for initial_members in [2, 4] {
        for group in [GroupId::METADATA, GroupId::DEFAULT] {
            let mut site = Site { cluster: Cluster::bootstrapped(initial_members, site_options) };
            site.cluster.run(Cluster::led);
            site.settle();
            let peer_urls = vec![format!("http://{}:2380", NAMES[initial_members])];
            let addition = MemberChange::Add { peer_urls, learner: false };
            let Response::Joined { node, members } = submit(&mut site, 0, addition) else {
                panic!("it was not added")
            };
            site.cluster.join(node, members);
            lose_at_once(&mut site, group, initial_members / 2, |site, at, lost| {
                let request = plain(Body::Shards { scans_sessions: false });
                let response = site.cluster.execute(at, request);
                let Response::Shards(shards) = response else { panic!("{response:?}") };
                let shard = shards.iter().find(|it| it.group == group).expect("it leads");
                let remains = |node| !lost.contains(&node);
                shard.voter_sets.iter().all(|it| it.is_quorum(remains))
            });
        }
    }
}

/// Regression test: Consul's `FailureTolerance` and ZooKeeper's `synced_followers` counted a voter
/// as soon as its promotion had started.
#[test]
fn a_keyspace_survives_a_failure_as_soon_as_its_status_counts_a_third_replica() {
    let mut site = Site::bootstrapped(3);
    let keyspace = Keyspace::OneShard;
    let replicate = |site: &mut Site, replicas| {
        let change = KeyspaceChange::Replicate { keyspace: keyspace.id(), replicas };
        let response = site.cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
        assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
    };
    replicate(&mut site, 2);
    site.settle();
    assert_eq!(site.voters(keyspace), 2);
    let group = site.group(keyspace);
    replicate(&mut site, 3);
    lose_at_once(&mut site, group, 1, |site, at, _| {
        let request = Client { keyspace, at }.request(Body::KeyspaceStatus);
        let response = site.cluster.execute(at, request);
        let Response::KeyspaceStatus(status) = response else { panic!("{response:?}") };
        status.voters.len() == 3 || status.followers.is_some_and(|it| it.synced == 2)
    });
}

/// Regression test: Consul's `FailureTolerance` and `leave` counted the outgoing voters until the
/// shrink was committed.
#[test]
fn a_keyspace_reports_no_fault_tolerance_as_soon_as_a_shrink_is_requested() {
    let mut site = Site::bootstrapped(3);
    let keyspace = Keyspace::OneShard;
    let spare = |site: &mut Site| {
        let response =
            site.cluster.execute(0, Client { keyspace, at: 0 }.request(Body::KeyspaceStatus));
        let Response::KeyspaceStatus(status) = response else { panic!("{response:?}") };
        status.groups.iter().map(|it| it.spare()).min()
    };
    assert_eq!(spare(&mut site), Some(1));
    let change = KeyspaceChange::Replicate { keyspace: keyspace.id(), replicas: 2 };
    site.cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
    assert_eq!(site.voters(keyspace), 3, "the group has not begun the change");
    while site.voters(keyspace) == 3 {
        assert_eq!(spare(&mut site), Some(0));
        site.cluster.advance();
    }
}

/// Retries a change until the response names a member with this obstacle, and returns that member.
fn blocker_of(site: &mut Site, change: &MemberChange, obstacle: ChangeObstacle) -> NodeId {
    let mut responses = Vec::new();
    for _ in 0..4 {
        match submit(site, 0, change.clone()) {
            Response::Blocked(it) if it.obstacle == obstacle => return it.member.id,
            other => responses.push(other),
        }
    }
    panic!("{change:?}: {responses:?}");
}

/// Regression test: votes move one at a time, so each of these changes waited indefinitely, and no
/// response named the blocking member.
#[test]
fn blocked_changes_name_the_new_member_that_died_before_it_got_its_vote() {
    let options = |name: &str, seed| {
        let mut options = site_options(name, seed);
        options.repair.replace_after = None;
        options
    };
    let mut site = Site { cluster: Cluster::bootstrapped(4, options) };
    site.cluster.run(Cluster::led);
    let learner = start(&mut site, 0, |peer_urls| MemberChange::Add { peer_urls, learner: true });
    let peer_urls = vec![format!("http://{}:2380", NAMES[5])];
    let Response::Joined { node, members } =
        submit(&mut site, 0, MemberChange::Add { peer_urls, learner: false })
    else {
        panic!("it was not added")
    };
    let newcomer = site.cluster.join(node, members);
    site.cluster.run(|it| metadata(it).members().has_role(node, Role::Voter));
    site.cluster.kill(newcomer);

    let leaving = id(&site.cluster, 3);
    let Response::Servers(list) = site.cluster.execute(0, plain(Body::Read(StateQuery::Servers)))
    else {
        panic!("it lists no servers")
    };
    let number = list.servers.iter().find(|it| it.peer_url.contains(NAMES[3])).unwrap().number;
    let reconfig = MemberChange::Reconfigure(Reconfiguration {
        version: None,
        joining: Vec::new(),
        leaving: Leaving::These(vec![number]),
    });
    for change in [
        MemberChange::Remove(leaving),
        MemberChange::Promote(id(&site.cluster, learner)),
        reconfig.clone(),
        // The first reconfiguration has been recorded, so this one is rejected.
        reconfig,
        MemberChange::Retire { node: leaving, kept: 1 },
    ] {
        assert_eq!(blocker_of(&mut site, &change, ChangeObstacle::NewMemberDown), node);
    }
    complete(&mut site, 0, &MemberChange::Remove(node));
    site.cluster.run(|it| it.removed.contains(&3));
}

#[test]
fn a_drain_and_a_removal_name_the_stopped_member_that_must_take_the_shards() {
    let mut site = Site::bootstrapped(4);
    let stopped = id(&site.cluster, 3);
    // An offline member is never replaced.
    let offline = KeyspaceChange::Offline { node: stopped, on: true };
    site.cluster.execute(0, plain(Body::ChangeKeyspaces(offline)));
    site.cluster.kill(3);
    let leaving = id(&site.cluster, 2);
    for change in [MemberChange::Drain(leaving), MemberChange::Remove(leaving)] {
        assert_eq!(blocker_of(&mut site, &change, ChangeObstacle::Down), stopped);
    }
}

/// The replaced members soon outnumber the live ones, which must not be mistaken for an outage.
#[test]
#[ignore = "long"]
fn every_member_is_replaced_in_turn_as_soon_as_the_previous_replacement_is_ready() {
    let mut site = Site::bootstrapped(3);
    for at in 0..5 {
        site.cluster.kill(at);
        site.wait(REPLACE_AFTER / 10);
        start(&mut site, at + 1, join);
    }
    site.assert_serves();
}

#[test]
fn an_offline_voter_keeps_its_vote_and_an_added_member_takes_no_vote() {
    for is_offline in [true, false] {
        let mut site = Site::bootstrapped(3);
        let node = id(&site.cluster, 0);
        let offline = KeyspaceChange::Offline { node, on: is_offline };
        site.cluster.execute(1, plain(Body::ChangeKeyspaces(offline)));
        site.cluster.kill(0);
        site.wait(REPLACE_AFTER / 10);
        let add = |peer_urls| MemberChange::Add { peer_urls, learner: false };
        start(&mut site, 1, if is_offline { join } else { add });
        assert_eq!(site.voters(Keyspace::Default), 4);
    }
}

#[test]
fn a_change_that_misses_its_deadline_is_not_listed_and_can_be_repeated() {
    let mut site = Site::bootstrapped(1);
    let at = start(&mut site, 0, |peer_urls| MemberChange::Add { peer_urls, learner: true });
    site.wait(REPLACE_AFTER / 10);
    let node = id(&site.cluster, at);
    let mut hasty = plain(Body::ChangeMembers(MemberChange::Promote(node)));
    hasty.deadline = site.cluster.now + std::time::Duration::from_millis(100);
    assert_eq!(site.cluster.execute(0, hasty), UNDER_WAY);
    assert_eq!(listed(&mut site, 0, node).unwrap().role, Role::Learner);
    assert!(site.cluster.status(at).cannot_vote);

    complete(&mut site, 0, &MemberChange::Promote(node));
    assert_eq!(Keyspace::ALL.map(|keyspace| site.voters(keyspace)), [2; 5]);
    assert_eq!(listed(&mut site, 0, node).unwrap().role, Role::Voter);

    let first = id(&site.cluster, 0);
    complete(&mut site, at, &MemberChange::Remove(first));
    site.cluster.kill(0);
    site.assert_serves();
}

#[test]
#[ignore = "long"]
fn a_voter_that_is_stopped_after_its_successor_has_joined_loses_its_votes_too() {
    let mut site = Site::bootstrapped(3);
    site.cluster.options = |name, seed| {
        let mut options = super::site::site_options(name, seed);
        options.repair.expected_voters = Some(3);
        options
    };
    for at in 0..3 {
        site.cluster.kill(at);
        site.cluster.start(at);
    }
    site.settle();
    start(&mut site, 0, join);
    for at in 0..2 {
        site.cluster.kill(at);
        site.wait(REPLACE_AFTER);
        assert_eq!(Keyspace::ALL.map(|keyspace| site.voters(keyspace)), [3; 5], "never fewer");
        site.assert_serves();
    }
}
