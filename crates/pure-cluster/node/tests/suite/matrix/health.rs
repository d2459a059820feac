//! Tests that health is computed in one place and reported correctly by every member.

use super::driver::KEY;
use super::{Client, EntryPoint, Keyspace, Site, rows};
use crate::harness::plain;
use crate::scaling::{id, voters};
use base::NodeId;
use node::event::{Body, Consistency, KeyspaceStatus, Note, Response, StateQuery};
use std::time::Duration;

rows!(
    every_entry_point_reports_the_real_leader_and_voters,
    every_survivor_knows_that_the_quorum_is_lost,
    every_member_reports_a_killed_member_as_unresponsive,
    a_partitioned_member_with_a_watch_never_reports_a_leader,
);

fn status(site: &mut Site, client: Client) -> KeyspaceStatus {
    match site.cluster.execute(client.at, client.request(Body::KeyspaceStatus)) {
        Response::KeyspaceStatus(status) => *status,
        other => panic!("{client:?}: {other:?}"),
    }
}

/// The groups are quiescent by now, so their leaders have sent nothing for several seconds.
fn every_entry_point_reports_the_real_leader_and_voters(site: &mut Site) {
    for client in site.clients() {
        let status = status(site, client);
        assert_eq!(
            (status.leader.is_some(), status.cannot_vote, status.alarm),
            (true, false, None)
        );
        assert!(status.last_contact < Duration::from_millis(500), "{client:?}: {status:?}");
        if client.keyspace == Keyspace::ManyShards {
            continue;
        }
        let leader = site.nodes(client.keyspace, EntryPoint::Leader)[0];
        assert_eq!(status.leader, Some(id(&site.cluster, leader)), "{client:?}");
        assert_eq!(
            Some(&status.voters),
            voters(&site.cluster, site.group(client.keyspace)).as_ref()
        );
        let synced = status.followers.map(|it| it.synced);
        assert_eq!(synced, (client.at == leader).then_some(status.voters.len() - 1), "{client:?}");
    }
}

/// Each keyspace loses all but one replica, while other keyspaces may keep their quorums.
fn every_survivor_knows_that_the_quorum_is_lost(site: &mut Site) {
    const WAIT: Duration = Duration::from_secs(3);
    for keyspace in Keyspace::ALL {
        let mut killed = site.nodes(keyspace, EntryPoint::Follower).split_off(1);
        killed.extend(site.nodes(keyspace, EntryPoint::Leader));
        killed.iter().for_each(|at| site.cluster.kill(*at));
        site.cluster.notes.clear();
        site.wait(WAIT);
        for at in site.running() {
            let status = status(site, Client { keyspace, at });
            assert_eq!(status.leader, None, "{keyspace:?} at {at}");
            assert!(status.last_contact > WAIT / 2, "{keyspace:?} at {at}: {status:?}");
            if ![Keyspace::Default, Keyspace::ManyShards].contains(&keyspace) {
                let lost =
                    (at, Note::KeyspaceLeader { keyspace: keyspace.id(), has_leader: false });
                site.cluster.run(|it| it.notes.contains(&lost));
            }
        }
        killed.iter().for_each(|at| site.cluster.start(*at));
        site.settle();
    }
}

fn every_member_reports_a_killed_member_as_unresponsive(site: &mut Site) {
    let unresponsive = |site: &mut Site, at: usize| -> Vec<NodeId> {
        let request = plain(Body::Read(StateQuery::Members)).with(Consistency::EVENTUAL);
        let Response::Members(members) = site.cluster.execute(at, request) else {
            panic!("no members")
        };
        members.iter().filter(|it| it.is_unresponsive).map(|it| it.id).collect()
    };
    let killed = id(&site.cluster, 1);
    site.cluster.kill(1);
    site.wait(Duration::from_secs(4));
    site.running()
        .into_iter()
        .for_each(|at| assert_eq!(unresponsive(site, at), [killed], "at {at}"));
    site.cluster.start(1);
    site.wait(Duration::from_secs(2));
    site.running().into_iter().for_each(|at| assert_eq!(unresponsive(site, at), [], "at {at}"));
}

/// The watch's poll stays pending for longer than the node tracks a leader after the poll starts.
fn a_partitioned_member_with_a_watch_never_reports_a_leader(site: &mut Site) {
    let keyspace = Keyspace::OneShard;
    let client = site.client(keyspace, EntryPoint::WithoutReplica).unwrap();
    client.watch(site, KEY);
    site.wait(Duration::from_secs(1));
    site.cluster.notes.clear();
    site.cluster.cut = Some(client.at);
    site.wait(Duration::from_secs(9));
    let note =
        |has_leader| (client.at, Note::KeyspaceLeader { keyspace: keyspace.id(), has_leader });
    assert!(site.cluster.notes.contains(&note(false)));
    assert!(!site.cluster.notes.contains(&note(true)));
}
