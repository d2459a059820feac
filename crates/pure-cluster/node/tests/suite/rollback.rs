//! Tests disks that lose data without visible damage: a truncated log, and a data directory that is
//! rolled back to an older copy.
//!
//! The three nodes are called `leader`, `victim` and `other`. The victim is the node that loses
//! data.

use crate::harness::{Cluster, KEYSPACE, get, options, plain, put, revision};
use base::{GroupId, Lsn, WatchKey};
use etcd::WatchFilter;
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use journal::quarantine::DIVERGED_FILE;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::Unavailable;
use node::event::{
    Body, Caller, Consistency, Event, Filter, KeyRange, MemberChange, Note, RequestError, Response,
    WatchEvent, WatchOpen,
};
use node::lane::boot::{BootOptions, ProtocolKind, boot};
use recovery::rescue;
use std::time::Duration;

const GROUPS: [GroupId; 2] = [GroupId::METADATA, GroupId::DEFAULT];

fn with(protocol: ProtocolKind, name: &str, seed: u64) -> BootOptions {
    BootOptions { protocol: Some(protocol), ..options(name, seed) }
}

/// Returns a cluster for each protocol, with the indexes of its leader, victim and other node.
fn clusters() -> impl Iterator<Item = (Cluster, [usize; 3])> {
    let all: [fn(&str, u64) -> BootOptions; 3] = [
        |name, seed| with(ProtocolKind::Raft, name, seed),
        |name, seed| with(ProtocolKind::Paxos, name, seed),
        |name, seed| with(ProtocolKind::Zab, name, seed),
    ];
    all.into_iter().map(|options| {
        let mut cluster = Cluster::started(options);
        revision(&cluster.put(0, "owner", "nobody"));
        wait(&mut cluster, 1);
        let leader = cluster.leader();
        println!("{:?}", cluster.status(leader).protocol);
        (cluster, [leader, (leader + 1) % 3, (leader + 2) % 3])
    })
}

fn wait(cluster: &mut Cluster, seconds: u64) {
    let end = cluster.now + Duration::from_secs(seconds);
    cluster.run(|cluster| cluster.now > end);
}

fn fill(cluster: &mut Cluster, at: usize, puts: usize) {
    for number in 0..puts {
        revision(&cluster.execute(at, put(&format!("key{}", number % 20), "value")));
    }
}

fn is_whole(cluster: &Cluster) -> bool {
    let lanes = || cluster.nodes.iter().flatten().map(|it| &it.lane);
    let agree = |group| {
        lanes().all(|it| lanes().all(|other| it.state_hash(group) == other.state_hash(group)))
    };
    GROUPS.into_iter().all(agree) && lanes().all(|it| !it.is_under_repair())
}

fn owner(cluster: &mut Cluster, at: usize) -> String {
    String::from_utf8(cluster.get(at, "owner").unwrap().to_vec()).unwrap()
}

/// Returns the segment that contains this value, and the offset of its record.
fn record_of(disk: &MemoryDisk, value: &[u8]) -> (String, usize) {
    let piece = disk.pieces(0).into_iter().find(|piece| {
        let record = &disk.content(&piece.file).unwrap()[piece.begin..piece.end];
        record.windows(value.len()).any(|it| it == value)
    });
    piece.map(|piece| (piece.file, piece.begin)).unwrap()
}

/// Regression test: the truncation was mistaken for a torn write, so the node voted and the writes
/// were lost.
#[test]
#[ignore = "long"]
fn a_node_whose_log_lost_its_tail_does_not_vote_until_repaired() {
    let losses: [fn(&mut MemoryDisk, &str, usize); 3] = [
        |disk, file, at| disk.put(file, &disk.content(file).unwrap().to_vec()[..at]),
        |disk, file, at| {
            let mut content = disk.content(file).unwrap().to_vec();
            content[at..].fill(0);
            disk.put(file, &content);
        },
        |disk, file, _| disk.sync(DiskOp::remove(file)).unwrap(),
    ];
    for lose in losses {
        for (mut cluster, [leader, victim, other]) in clusters() {
            cluster.kill(other);
            fill(&mut cluster, leader, 300);
            revision(&cluster.put(leader, "owner", "alice"));
            wait(&mut cluster, 1);
            cluster.kill(victim);
            cluster.kill(leader);
            let (file, at) = record_of(&cluster.disks[victim], b"alice");
            lose(&mut cluster.disks[victim], &file, at);
            cluster.start(victim);
            cluster.start(other);
            wait(&mut cluster, 10);
            assert!(cluster.status(victim).repairing.is_some());
            assert_eq!(cluster.status(other).leader, None);
            cluster.start(leader);
            cluster.run(is_whole);
            assert_eq!(owner(&mut cluster, victim), "alice");
        }
    }
}

/// Returns the highest LSN in a disk's log.
fn end(disk: &MemoryDisk) -> Lsn {
    disk.pieces(0).iter().map(|it| it.lsn).max().unwrap()
}

#[test]
fn the_durable_position_advances_under_constant_writes_and_at_shutdown() {
    let mut cluster = Cluster::started(|name, seed| BootOptions {
        segment_bytes: 1 << 20,
        ..options(name, seed)
    });
    let mut ends = Vec::new();
    for count in 0..200 {
        revision(&cluster.put(0, "key", "value"));
        let next = cluster.now + Duration::from_millis(20);
        cluster.now = next;
        ends.push(end(&cluster.disks[0]));
        let position = cluster.disks[0].durable_position(0).unwrap();
        assert!(count < 60 || position >= ends[count - 60], "{position} after {count} writes");
    }
    revision(&cluster.put(0, "key", "the last one"));
    cluster.run(|cluster| cluster.outgoing.is_empty());
    let last = cluster.nodes[0].as_mut().unwrap().lane.close().unwrap();
    let disk = &mut cluster.disks[0];
    disk.sync(last).unwrap();
    let (file, at) = record_of(disk, b"the last one");
    disk.put(&file, &disk.content(&file).unwrap().to_vec()[..at]);
    assert!(boot(disk, &options("a", 9), cluster.now).unwrap().lane.is_under_repair());
}

/// Regression test: the leader ignored the responses that proved the data loss, so the follower
/// never caught up but still counted toward fault tolerance.
#[test]
#[ignore = "long"]
fn a_follower_whose_disk_was_rolled_back_is_repaired() {
    // Cover both cases: the leader's log may or may not still contain the missing entries.
    for puts in [1, 20, 1500] {
        for (mut cluster, [leader, victim, other]) in clusters() {
            let copy = cluster.disks[victim].clone();
            for round in 1..=2 {
                fill(&mut cluster, leader, puts);
                wait(&mut cluster, 2);
                cluster.kill(victim);
                cluster.disks[victim] = copy.clone();
                cluster.start(victim);
                let repairs = |cluster: &Cluster| {
                    cluster.notes.iter().filter(|it| **it == (victim, Note::RepairFinished)).count()
                };
                cluster.run(|cluster| repairs(cluster) == round && is_whole(cluster));
            }
            cluster.kill(other);
            revision(&cluster.put(victim, "owner", "alice"));
        }
    }
}

/// The leader only has the acknowledgements from the repair, which do not count toward a quorum.
#[test]
fn a_follower_rolled_back_right_after_a_repair_is_repaired_again() {
    for (mut cluster, [leader, victim, _]) in clusters() {
        let copy = cluster.disks[victim].clone();
        cluster.kill(victim);
        fill(&mut cluster, leader, 20);
        let (file, _) = record_of(&cluster.disks[victim], b"nobody");
        cluster.disks[victim].sync(DiskOp::remove(file)).unwrap();
        cluster.start(victim);
        cluster.run(|cluster| cluster.notes.contains(&(victim, Note::RepairFinished)));
        cluster.kill(victim);
        cluster.disks[victim] = copy;
        cluster.start(victim);
        cluster.run(is_whole);
    }
}

/// The follower may have forgotten that it voted for the node that is down.
#[test]
fn a_rolled_back_follower_does_not_vote_until_all_peers_have_responded() {
    for (mut cluster, [leader, victim, other]) in clusters() {
        let copy = cluster.disks[victim].clone();
        fill(&mut cluster, leader, 20);
        wait(&mut cluster, 1);
        cluster.kill(other);
        cluster.kill(victim);
        cluster.disks[victim] = copy;
        for _ in 0..2 {
            cluster.start(victim);
            wait(&mut cluster, 10);
            let status = cluster.status(victim);
            assert!(status.repairing.unwrap().contains("the data directory was rolled back"));
            assert_eq!(status.leader, None);
            cluster.kill(victim);
        }
        cluster.start(victim);
        cluster.start(other);
        cluster.run(is_whole);
    }
}

/// Waits until every running node knows of exactly `count` voters.
fn await_voters(cluster: &mut Cluster, count: usize) {
    cluster.run(|cluster| {
        let lanes = cluster.nodes.iter().flatten().map(|it| &it.lane);
        let mut members = lanes.flat_map(|lane| GROUPS.map(|group| lane.members(group)));
        members.all(|it| it.is_some_and(|it| !it.is_joint() && it.voters().len() == count))
    });
    wait(cluster, 1);
}

/// Permanently removes a follower through the leader.
fn remove(cluster: &mut Cluster, leader: usize, at: usize) {
    let change = MemberChange::Remove(cluster.nodes[at].as_ref().unwrap().me);
    let removed = cluster.execute(leader, plain(Body::ChangeMembers(change)));
    assert!(!matches!(removed, Response::Error(_)), "{removed:?}");
    wait(cluster, 5);
    if cluster.nodes[at].is_some() {
        cluster.kill(at);
    }
    await_voters(cluster, cluster.nodes.iter().flatten().count());
}

/// Adds a voter and returns its index.
fn grow(cluster: &mut Cluster, at: usize) -> usize {
    let peer_urls = vec![format!("http://{}:2380", ["d", "e"][cluster.nodes.len() - 3])];
    let add = plain(Body::ChangeMembers(MemberChange::Add { peer_urls, learner: false }));
    let Response::Joined { node, members } = cluster.execute(at, add) else { panic!("refused") };
    let joined = cluster.join(node, members);
    await_voters(cluster, cluster.nodes.iter().flatten().count());
    joined
}

/// Writes `owner=alice`, and then restarts a node from this older disk.
fn go_back(cluster: &mut Cluster, at: usize, copy: MemoryDisk) {
    fill(cluster, at, 20);
    revision(&cluster.put(at, "owner", "alice"));
    wait(cluster, 1);
    cluster.kill(at);
    cluster.disks[at] = copy;
    cluster.start(at);
}

/// Regression test: a two-voter cluster cannot run a repair, so the follower never caught up and no
/// write could commit.
#[test]
fn a_rolled_back_follower_in_a_two_voter_cluster_catches_up() {
    for (mut cluster, [leader, victim, other]) in clusters() {
        remove(&mut cluster, leader, other);
        let copy = cluster.disks[victim].clone();
        go_back(&mut cluster, victim, copy);
        cluster.run(is_whole);
        wait(&mut cluster, 2);
        assert_eq!(owner(&mut cluster, victim), "alice");
        revision(&cluster.put(leader, "owner", "bob"));
    }
}

/// Regression test: the membership in the older copy did not allow a repair, so the follower never
/// caught up but still counted toward fault tolerance.
#[test]
fn a_follower_rolled_back_to_a_smaller_membership_is_repaired() {
    for (mut cluster, [leader, victim, other]) in clusters() {
        remove(&mut cluster, leader, other);
        let copy = cluster.disks[victim].clone();
        let joined = grow(&mut cluster, leader);
        go_back(&mut cluster, victim, copy);
        cluster.run(|cluster| {
            cluster.notes.contains(&(victim, Note::RepairFinished)) && is_whole(cluster)
        });
        cluster.kill(joined);
        revision(&cluster.put(victim, "owner", "bob"));
    }
}

/// Regression test: the node was its own majority, and kept acknowledging writes independently of
/// the real cluster.
#[test]
fn a_node_rolled_back_to_a_single_member_cluster_stops_serving() {
    for (mut cluster, [first, victim, other]) in clusters() {
        remove(&mut cluster, first, victim);
        remove(&mut cluster, first, other);
        let copy = cluster.disks[first].clone();
        let joined = [grow(&mut cluster, first), grow(&mut cluster, first)];
        go_back(&mut cluster, first, copy);
        cluster.run(|cluster| cluster.nodes[first].as_ref().unwrap().lane.has_diverged());
        assert_eq!(
            cluster.put(first, "owner", "bob"),
            Response::Error(RequestError::Unavailable(Unavailable::NoLeader))
        );
        wait(&mut cluster, 5);
        for at in joined {
            assert_eq!(owner(&mut cluster, at), "alice");
        }
    }
}

/// Replicates `owner=alice` to only the leader and the victim. Then rolls the victim back to `copy`
/// and runs it with the other node.
fn lose_alice(
    cluster: &mut Cluster,
    [leader, victim, other]: [usize; 3],
    copy: MemoryDisk,
    puts: usize,
) {
    fill(cluster, leader, puts);
    revision(&cluster.put(leader, "owner", "alice"));
    wait(cluster, 1);
    cluster.kill(victim);
    if cluster.cut.is_none() {
        cluster.kill(leader);
    }
    cluster.cut = cluster.cut.map(|_| leader);
    cluster.disks[victim] = copy;
    cluster.start(victim);
    cluster.start(other);
    assert_eq!(owner(cluster, other), "nobody", "nothing can know of the loss yet");
}

/// Asserts that the former leader stops serving and keeps its data, even after a restart, and that
/// the other nodes continue.
fn assert_stops(cluster: &mut Cluster, [leader, victim, other]: [usize; 3]) {
    for _ in 0..2 {
        let reads = [Consistency::LINEARIZABLE, Consistency::EVENTUAL]
            .map(|it| cluster.submit(leader, get("owner", it)));
        wait(cluster, 10);
        for read in reads {
            assert!(
                matches!(cluster.responses[&read], Response::Error(_)),
                "{:?}",
                cluster.responses[&read]
            );
        }
        assert!(cluster.status(leader).diverged.unwrap().contains("conflicting entries"));
        assert_eq!(
            cluster.put(leader, "owner", "carol"),
            Response::Error(RequestError::Unavailable(Unavailable::NoLeader))
        );
        let range = KeyRange::One("owner".into());
        let filter = Filter::Etcd(WatchFilter {
            range,
            no_put: false,
            no_delete: false,
            want_previous: false,
        });
        let open = WatchOpen {
            caller: Caller::Anonymous,
            keyspace: KEYSPACE,
            shard: None,
            filter,
            from: None,
            credit: 1,
        };
        cluster.step(leader, Event::Watch { key: WatchKey(1), open });
        assert!(matches!(cluster.watched.pop(), Some((_, WatchEvent::Error(_)))));
        revision(&cluster.put(victim, "owner", "bob"));
        assert_eq!(owner(cluster, other), "bob");
        cluster.kill(leader);
        cluster.start(leader);
    }
    (0..3).for_each(|at| cluster.kill(at));
    cluster.disks[leader].sync(DiskOp::remove(DIVERGED_FILE)).unwrap();
    cluster.start(leader);
    wait(cluster, 10);
    let kept = cluster.execute(leader, get("owner", Consistency::EVENTUAL));
    assert!(format!("{kept:?}").contains("alice"), "{kept:?}");
}

/// Regression test: under Multi-Paxos, linearizable reads kept alternating between `bob` and
/// `alice`.
#[test]
#[ignore = "long"]
fn a_restarted_replica_with_diverged_commits_stops_serving_and_keeps_them() {
    // Either history may be the longer one, and may already have been moved from the log into a
    // checkpoint.
    for (lost, since) in [(60, 0), (60, 1), (0, 60), (1500, 1), (60, 1500), (1500, 3000)] {
        for (mut cluster, nodes @ [leader, victim, other]) in clusters() {
            let copy = cluster.disks[victim].clone();
            cluster.kill(other);
            lose_alice(&mut cluster, nodes, copy, lost);
            fill(&mut cluster, other, since);
            cluster.start(leader);
            assert_stops(&mut cluster, nodes);
        }
    }
}

#[test]
#[ignore = "long"]
fn a_partitioned_replica_with_diverged_commits_stops_serving() {
    for (mut cluster, nodes @ [leader, victim, other]) in clusters() {
        let copy = cluster.disks[victim].clone();
        cluster.kill(other);
        cluster.cut = Some(other);
        lose_alice(&mut cluster, nodes, copy, 60);
        wait(&mut cluster, 3);
        cluster.cut = None;
        for peer in [victim, other] {
            cluster.reconnect(leader, peer);
            cluster.reconnect(peer, leader);
        }
        cluster.run(|cluster| cluster.nodes[leader].as_ref().unwrap().lane.has_diverged());
        assert_stops(&mut cluster, nodes);
    }
}

/// The victim forgets that it was the leader, and is elected again with the same ballot. Both
/// histories then have identical positions.
#[test]
#[ignore = "long"]
fn a_replica_that_diverged_under_identical_ballots_stops_serving() {
    for (mut cluster, _) in clusters() {
        (0..3).for_each(|at| cluster.kill(at));
        let before = cluster.disks.clone();
        // Starts two nodes from those disks, and returns the term if the first node is elected.
        let elect = |cluster: &mut Cluster, pair: [usize; 2]| {
            for at in pair {
                cluster.disks[at] = before[at].clone();
                cluster.start(at);
            }
            wait(cluster, 3);
            let term = (cluster.leader() == pair[0]).then(|| cluster.status(pair[0]).term);
            if term.is_none() {
                pair.into_iter().for_each(|at| cluster.kill(at));
            }
            term
        };
        let nodes = (0..90).map(|it| [(it + 1) % 3, it % 3, (it + 2) % 3]).find(|nodes| {
            let [holder, victim, other] = *nodes;
            let Some(term) = elect(&mut cluster, [victim, holder]) else { return false };
            revision(&cluster.put(victim, "owner", "alice"));
            wait(&mut cluster, 1);
            [victim, holder].into_iter().for_each(|at| cluster.kill(at));
            elect(&mut cluster, [victim, other]).inspect(|again| assert_eq!(*again, term)).is_some()
        });
        let nodes = nodes.unwrap();
        cluster.start(nodes[0]);
        assert_stops(&mut cluster, nodes);
    }
}

/// Returns a chunk of each checkpoint of `default`, for slots `a` and `b`.
fn chunks(disk: &mut MemoryDisk) -> [String; 2] {
    let files = disk.list().unwrap();
    ["state-1-a-", "state-1-b-"]
        .map(|slot| files.iter().find(|(it, _)| it.starts_with(slot)).unwrap().0.clone())
}

/// Regression test: startup did not read the chunks of the older checkpoint. A checkpoint known to
/// be damaged became the fallback again as soon as a newer one was written.
#[test]
fn every_start_finds_a_damaged_checkpoint_in_either_slot() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, 0, 1500);
    cluster.kill(0);
    let mut intact = cluster.disks[0].clone();
    for chunk in chunks(&mut intact) {
        cluster.disks[0] = intact.clone();
        assert!(cluster.disks[0].rot(&chunk, 70, 0x40));
        cluster.notes.clear();
        cluster.start(0);
        let is_reported = cluster.nodes[0].as_ref().unwrap().report.contains(&chunk);
        let found = (0, Note::CheckpointDamaged { file: chunk });
        cluster.run(|cluster| is_reported || cluster.notes.contains(&found));
        cluster.kill(0);
    }
}

/// Regression test: a rescue discarded the log of every group if one group had no usable
/// checkpoint.
#[test]
fn a_rescue_keeps_the_writes_of_a_group_when_another_has_no_usable_checkpoint() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, 0, 1500);
    wait(&mut cluster, 2);
    cluster.kill(2);
    let last = revision(&cluster.put(0, "owner", "somebody"));
    wait(&mut cluster, 1);
    let files = cluster.disks[0].list().unwrap();
    for (chunk, _) in
        files.iter().filter(|(it, _)| it.starts_with("state-0-") && it.ends_with(".chunk"))
    {
        assert!(cluster.disks[0].rot(chunk, 70, 0x40));
    }
    let survivors =
        [0, 2].map(|at| rescue::look(Box::new(cluster.disks[at].clone()), None, 1 << 15).unwrap());
    assert!(survivors[0].damage().is_some());
    assert_eq!(rescue::choose(&survivors).unwrap().shards[0].held.as_ref().unwrap().revision, last);
    assert!(matches!(rescue::choose(&survivors[..1]), Err(rescue::RescueError::Damaged(_))));
}

/// Regression test: the leader kept offering the same damaged checkpoint forever.
#[test]
#[ignore = "long"]
fn a_checkpoint_damaged_while_its_node_runs_is_replaced() {
    for (mut cluster, [leader, victim, _]) in clusters() {
        cluster.kill(victim);
        fill(&mut cluster, leader, 1500);
        wait(&mut cluster, 2);
        for chunk in chunks(&mut cluster.disks[leader]) {
            assert!(cluster.disks[leader].rot(&chunk, 70, 0x40));
        }
        cluster.start(victim);
        cluster.run(is_whole);
        assert!(cluster.notes.iter().any(|(_, it)| matches!(it, Note::CheckpointDamaged { .. })));
    }
}

/// Regression test: the node finished its repair first, and then created the shard as a voter with
/// an empty log.
#[test]
fn a_shard_missing_from_a_rolled_back_disk_is_repaired_too() {
    for (mut cluster, [leader, victim, _]) in clusters() {
        let copy = cluster.disks[victim].clone();
        let new = NewKeyspace {
            name: "orders".into(),
            service: ServiceKind::Etcd,
            shards: 1,
            replicas: Some(3),
            partition: Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: false },
            protocol: None,
        };
        cluster.execute(leader, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
        let shard = GroupId::DEFAULT.next();
        let applied =
            |cluster: &Cluster, at: usize| cluster.nodes[at].as_ref()?.lane.applied(shard);
        cluster.run(|cluster| applied(cluster, victim).is_some_and(|index| index.0 > 0));
        let acknowledged = applied(&cluster, victim).unwrap();
        go_back(&mut cluster, victim, copy);
        cluster.run(|cluster| cluster.notes.contains(&(victim, Note::RepairFinished)));
        let status = cluster.nodes[victim].as_ref().unwrap().lane.protocol_status(shard);
        assert!(status.is_some_and(|it| it.confirmed >= acknowledged), "{status:?}");
    }
}
