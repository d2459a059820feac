//! Tests disks that hang temporarily. The stall must be reported, and the other nodes must
//! continue.

use crate::harness::links::Links;
use crate::harness::{Cluster, get, options, plain, put};
use base::GroupId;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Class, Consistency, Note, Response, ServiceResponse, ShardStatus};
use std::collections::BTreeSet;
use std::time::Duration;

/// A long stall. The election timeout in these tests is half a second.
const MINUTE: Duration = Duration::from_secs(60);

fn is_done(response: &Response) -> bool {
    matches!(response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok())
}

fn settled() -> (Cluster, usize) {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    assert!(is_done(&cluster.put(0, "a", "first")));
    let leader = cluster.leader();
    cluster.notes.clear();
    (cluster, leader)
}

fn wait(cluster: &mut Cluster, span: Duration) {
    let until = cluster.now + span;
    cluster.run(|cluster| cluster.now >= until);
}

/// Returns the disk stall reports, each with the node that made it.
fn disks(cluster: &Cluster) -> Vec<(usize, bool, u64)> {
    let said = |(at, note): &(usize, Note)| match note {
        Note::DiskStalled { unresponsive_for } => Some((*at, true, unresponsive_for.as_secs())),
        Note::DiskStallEnded { lasted } => Some((*at, false, lasted.as_secs())),
        _ => None,
    };
    cluster.notes.iter().filter_map(said).collect()
}

/// Returns the leader's status for the `default` keyspace.
fn shard(cluster: &mut Cluster, at: usize) -> ShardStatus {
    let Response::Shards(shards) =
        cluster.execute(at, plain(Body::Shards { scans_sessions: false }))
    else {
        panic!("no shards")
    };
    shards.into_iter().find(|it| it.group == GroupId::DEFAULT).unwrap()
}

/// Regression test: the stall was not reported, and the node was considered healthy.
#[test]
fn a_disk_stall_and_its_recovery_are_each_reported_once() {
    let (mut cluster, leader) = settled();
    let ill = (leader + 1) % 3;
    let id = cluster.nodes[ill].as_ref().unwrap().me;
    cluster.stalled.insert(ill);
    assert!(is_done(&cluster.put(leader, "a", "second")));
    wait(&mut cluster, Duration::from_secs(1));
    assert_eq!((disks(&cluster), cluster.status(ill).disk_stalled), (vec![], None), "it is slow");
    wait(&mut cluster, Duration::from_secs(11));
    assert_eq!(disks(&cluster), [(ill, true, 1)]);
    let status = cluster.status(ill);
    assert_eq!(status.disk_stalled, Some(status.disk_wait));
    assert!((11..=12).contains(&status.disk_wait.as_secs()), "{status:?}");
    assert_eq!(shard(&mut cluster, leader).stalled, [id]);
    assert_eq!(cluster.status(leader).stalled_disks, [], "writes do without it");
    assert!(is_done(&cluster.put(leader, "a", "third")));

    cluster.unstall();
    wait(&mut cluster, Duration::from_secs(1));
    let told = disks(&cluster);
    assert!(matches!(told[..], [_, (at, false, 12..)] if at == ill), "{told:?}");
    assert_eq!(
        (cluster.status(ill).disk_stalled, shard(&mut cluster, leader).stalled),
        (None, vec![])
    );
}

/// With two of three disks hung, no write can succeed, and every node must know why.
#[test]
fn every_node_reports_the_stalled_disks_that_block_writes() {
    let (mut cluster, leader) = settled();
    let ill = [(leader + 1) % 3, (leader + 2) % 3];
    let mut ids = ill.map(|at| cluster.nodes[at].as_ref().unwrap().me);
    ids.sort_unstable();
    cluster.stalled.extend(ill);
    assert!(!is_done(&cluster.put(leader, "a", "in vain")));
    for at in 0..3 {
        assert_eq!(cluster.status(at).stalled_disks, ids, "at {at}");
    }
    assert_eq!(shard(&mut cluster, leader).stalled, ids);
    cluster.unstall();
    assert!(is_done(&cluster.put(leader, "a", "after")));
}

/// The leader's disk is only one of three votes.
#[test]
fn a_leader_whose_disk_hangs_for_a_minute_keeps_serving_and_leading() {
    let (mut cluster, leader) = settled();
    cluster.stalled.insert(leader);
    for _ in 0..30 {
        wait(&mut cluster, MINUTE / 30);
        for at in 0..3 {
            assert!(is_done(&cluster.put(at, "a", "meanwhile")), "at {at}");
            assert!(is_done(&cluster.execute(at, get("a", Consistency::LINEARIZABLE))), "at {at}");
        }
    }
    cluster.unstall();
    wait(&mut cluster, MINUTE / 2);
    let changes = cluster.notes.iter().filter(|(_, note)| matches!(note, Note::Lead { .. }));
    assert_eq!((changes.count(), cluster.leader()), (0, leader));
}

/// A follower buffers a limited amount of data in memory while its disk is stalled.
#[test]
fn clients_of_a_follower_whose_disk_hangs_are_served() {
    let mut cluster = Cluster::started(options);
    cluster.run(Cluster::led);
    let leader = cluster.leader();
    let ill = (leader + 1) % 3;
    cluster.stalled.insert(ill);
    wait(&mut cluster, Duration::from_secs(5));
    let value: &'static str = Box::leak("x".repeat(1 << 20).into_boxed_str());
    for count in 0..12 {
        assert!(is_done(&cluster.execute(leader, put("large", value))), "{count}");
        assert!(is_done(&cluster.put(ill, "a", "small")), "{count}");
        assert!(is_done(&cluster.execute(ill, get("a", Consistency::LINEARIZABLE))), "{count}");
    }
}

/// Regression test: each failed leadership transfer blocked writes to the shard for an election
/// timeout.
#[test]
fn shard_leadership_is_not_transferred_to_a_node_whose_disk_hangs() {
    let (mut cluster, _) = settled();
    let partition = Partition { delimiter: b'/', depth: 0, skips_leading_delimiter: false };
    let name = "orders".into();
    let shards = 3;
    let replicas = None;
    let protocol = None;
    let new =
        NewKeyspace { name, service: ServiceKind::Etcd, shards, replicas, partition, protocol };
    let create = plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new)));
    let Response::Keyspaces(all) = cluster.execute(0, create) else { panic!("it is made") };
    let group = all[0].shards[0].group;
    let wanted = all[0].shards[0].leader;
    let ill = cluster.nodes.iter().position(|it| it.as_ref().unwrap().me == wanted).unwrap();
    cluster.run(|cluster| cluster.nodes[ill].as_ref().unwrap().lane.leads(group));
    cluster.kill(ill);
    cluster.stalled.insert(ill);
    cluster.start(ill);
    wait(&mut cluster, Duration::from_secs(15));
    assert!(cluster.status(ill).disk_stalled.is_some());
    cluster.notes.clear();
    wait(&mut cluster, Duration::from_secs(30));
    let of_it = |note: &Note| matches!(note, Note::Lead { group: of, .. } if *of == group);
    assert_eq!(cluster.notes.iter().filter(|(_, note)| of_it(note)).count(), 0);
    assert!((0..3).any(|at| cluster.nodes[at].as_ref().unwrap().lane.leads(group)));
}

/// Regression test: a follower counted as up to date for five seconds after each acknowledgement,
/// no matter how old the entry was.
#[test]
fn a_lagging_follower_is_reported_once_and_stays_reported_until_it_catches_up() {
    let (mut cluster, leader) = settled();
    cluster.links = Some(Links::new(Duration::from_millis(1), 10_000));
    let value = "v".repeat(10_000);
    for second in 0..20 {
        // Write at twice the bandwidth of the links.
        for _ in 0..2 {
            cluster.submit(leader, put("a", &value));
            wait(&mut cluster, Duration::from_millis(500));
        }
        assert!(second < 15 || cluster.status(leader).lagging == 2, "after {second} s");
    }
    wait(&mut cluster, MINUTE);
    assert_eq!(cluster.status(leader).lagging, 0);
    let reports = cluster.notes.iter().filter(|(_, note)| matches!(note, Note::Lagging { .. }));
    assert_eq!(reports.count(), 2, "one for each follower");
}

/// Regression test: a quiescent group's clock is paused, but its timestamps were compared with the
/// node's clock.
#[test]
fn followers_of_a_group_that_was_idle_are_not_reported_as_lagging() {
    let (mut cluster, leader) = settled();
    wait(&mut cluster, MINUTE);
    cluster.links = Some(Links::new(Duration::from_millis(50), 1_000_000));
    cluster.submit(leader, put("a", "second"));
    assert_eq!(shard(&mut cluster, leader).behind, []);
}

/// Regression test: the leader kept its leadership while the follower waited for its checkpoint, so
/// two healthy nodes could not commit any write.
#[test]
fn writes_continue_when_a_follower_needs_a_checkpoint_from_a_hung_disk() {
    let (mut cluster, leader) = settled();
    let behind = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.kill(behind);
    wait(&mut cluster, Duration::from_secs(2));
    for _ in 0..40 {
        cluster.execute(leader, put("a", &"v".repeat(10_000)));
    }
    // The backlog is dropped on a tick.
    wait(&mut cluster, Duration::from_millis(200));
    // The leader can neither write its log nor read its chunks.
    cluster.stalled.insert(leader);
    cluster.start(behind);
    let mut links = Links::new(Duration::from_millis(1), 10_000_000);
    links.occupy((leader, behind, Class::Checkpoints), cluster.now + MINUTE);
    cluster.links = Some(links);
    assert!(is_done(&cluster.put(other, "a", "second")));
    assert!(
        cluster
            .notes
            .iter()
            .any(|(at, note)| *at == behind && matches!(note, Note::Installed { .. }))
    );
}

/// Regression test: the leader accepted no writes for four times as long as the transferee's lag.
#[test]
fn a_leadership_transfer_to_a_node_whose_disk_hangs_does_not_block_writes() {
    let (mut cluster, leader) = settled();
    let hung = (leader + 1) % 3;
    cluster.stalled.insert(hung);
    assert!(is_done(&cluster.put(leader, "a", "second")));
    wait(&mut cluster, Duration::from_secs(4));
    let id = cluster.nodes[hung].as_ref().unwrap().me;
    cluster.submit(leader, plain(Body::MoveLeader(id)));
    assert!(is_done(&cluster.put(leader, "a", "third")));
}

/// Regression test: while one candidate was persisting its vote, the other two nodes agreed on a
/// higher ballot.
#[test]
#[ignore = "long"]
fn a_candidate_waiting_for_its_slow_disk_is_not_preempted() {
    let (mut cluster, _) = settled();
    let sync = |cluster: &mut Cluster| {
        cluster.stalled.extend(0..3);
        wait(cluster, Duration::from_millis(1_400));
        cluster.unstall();
    };
    for failover in 0..20 {
        let leader = cluster.leader();
        cluster.submit(leader, put("a", "the nodes learn how slow their disks are"));
        (0..3).for_each(|_| sync(&mut cluster));
        cluster.kill(leader);
        cluster.start(leader);
        cluster.notes.clear();
        (0..10).for_each(|_| sync(&mut cluster));
        let term = |(_, note): &(usize, Note)| match note {
            Note::Lead { group: GroupId::DEFAULT, term, .. } => Some(*term),
            _ => None,
        };
        let terms: BTreeSet<u64> = cluster.notes.iter().filter_map(term).collect();
        assert!(cluster.led() && terms.len() <= 2, "failover {failover}: {terms:?}");
    }
}
