//! Tests members that restart with a wiped disk: when they are replaced, and when they must wait.

use crate::harness::links::Links;
use crate::harness::{Cluster, about, options, pair, plain, put, revision};
use crate::scaling::{grow, id, is_settled, lane, metadata, voters, wait};
use base::{GroupId, KeyspaceId};
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use journal::memory::MemoryDisk;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use metadata::member::Role;
use node::event::{Body, Joining, Note, ReplacementObstacle, Response};
use node::lane::boot::{BootOptions, boot};
use std::time::Duration;

/// A duration that is many times longer than a replacement takes.
const LONG: Duration = Duration::from_secs(10);

/// Kills a node and wipes its disk. Returns the old disk.
pub(crate) fn empty(cluster: &mut Cluster, at: usize) -> MemoryDisk {
    cluster.kill(at);
    cluster.notes.retain(|(node, _)| *node != at);
    std::mem::replace(&mut cluster.disks[at], MemoryDisk::new())
}

pub(crate) fn is_ready(cluster: &Cluster, at: usize) -> bool {
    cluster.notes.contains(&(at, Note::Ready))
}

/// Returns a cluster with a key in `default`, and a keyspace with two shards of `replicas` replicas
/// each.
fn filled(members: usize, replicas: usize) -> Cluster {
    let mut cluster = Cluster::bootstrapped(members, options);
    cluster.run(|it| (0..members).all(|at| is_ready(it, at)));
    let new = NewKeyspace {
        name: "orders".into(),
        service: ServiceKind::Etcd,
        shards: 2,
        replicas: Some(replicas),
        partition: Partition::default(),
        protocol: None,
    };
    let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    assert!(matches!(made, Response::Keyspaces(_)), "{made:?}");
    revision(&cluster.put(0, "a", "before"));
    wait(&mut cluster, Duration::from_secs(1));
    cluster
}

fn groups(cluster: &Cluster) -> Vec<GroupId> {
    let shards = metadata(cluster).keyspaces().shards().map(|it| it.group);
    [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards).collect()
}

#[test]
fn all_three_members_are_wiped_in_turn_and_each_votes_in_all_groups_once_ready() {
    let mut cluster = filled(3, 3);
    for at in 0..3 {
        let old = metadata(&cluster).members().get(id(&cluster, at)).unwrap().clone();
        empty(&mut cluster, at);
        cluster.start(at);
        cluster.run(|it| is_ready(it, at));
        let new = metadata(&cluster).members().get(id(&cluster, at)).unwrap();
        assert!(new.id != old.id && (&new.name, &new.peer_urls) == (&old.name, &old.peer_urls));
        let members: Vec<_> = metadata(&cluster).members().all().map(|it| it.id).collect();
        for group in groups(&cluster) {
            assert_eq!(lane(&cluster, at).members(group).unwrap().voters(), members, "{group}");
        }
    }
    // With one ID permanently gone, a group of four voters would need all remaining voters for
    // every quorum.
    let has_four = |(_, note): &(usize, Note)| matches!(note, Note::Members { group, members } if *group <= GroupId::DEFAULT && !members.is_joint() && members.voters().len() > 3);
    assert!(!cluster.notes.iter().any(has_four));
    cluster.kill(0);
    wait(&mut cluster, Duration::from_secs(2));
    assert_eq!(cluster.get(2, "a").unwrap(), "before");
    for key in ["a", "b", "c", "d"] {
        let put = Body::Write(etcd::Command::Put(pair(key, "after")).into());
        revision(&cluster.execute(2, about(KeyspaceId::named("orders"), put)));
    }
}

#[test]
fn two_of_five_members_wiped_at_once_are_both_replaced() {
    let mut cluster = filled(5, 5);
    for at in [1, 3] {
        empty(&mut cluster, at);
        cluster.start(at);
    }
    cluster.run(|it| is_ready(it, 1) && is_ready(it, 3) && is_settled(it));
    assert!(groups(&cluster).into_iter().all(|it| voters(&cluster, it).unwrap().len() == 5));
}

#[test]
fn a_wiped_member_waits_for_a_quorum_of_the_others() {
    let mut cluster = filled(3, 3);
    let old = id(&cluster, 2);
    cluster.kill(1);
    empty(&mut cluster, 2);
    cluster.start(2);
    wait(&mut cluster, LONG);
    assert!(cluster.notes.contains(&(2, Note::NonVoting)) && !is_ready(&cluster, 2));
    assert_eq!(id(&cluster, 2), old);
    cluster.start(1);
    cluster.run(|it| is_ready(it, 2));
    assert_ne!(id(&cluster, 2), old);
}

/// Wipes all members except the first, which is initially down, and asserts that none of them ever
/// votes.
fn assert_no_bootstrap(cluster: &mut Cluster) {
    let wiped = 1..cluster.nodes.len();
    cluster.kill(0);
    wiped.clone().for_each(|at| drop(empty(cluster, at)));
    wiped.clone().for_each(|at| cluster.start(at));
    wait(cluster, LONG);
    assert!(wiped.clone().all(|at| !lane(cluster, at).may_vote()));
    cluster.start(0);
    wait(cluster, LONG);
    assert!(wiped.clone().all(|at| !lane(cluster, at).may_vote() && !is_ready(cluster, at)));
}

/// Regression test: four of five members each heard from three others that they had no previous
/// disk, and bootstrapped an empty cluster with the old ID.
#[test]
fn wiped_members_do_not_bootstrap_the_cluster_again() {
    for members in [3, 5] {
        assert_no_bootstrap(&mut filled(members, 3));
    }
}

/// The IDs derived from their flags belong to disks that the metadata no longer tracks.
#[test]
fn previously_replaced_members_do_not_bootstrap_the_cluster_again() {
    let mut cluster = filled(3, 3);
    for at in [1, 2] {
        empty(&mut cluster, at);
        cluster.start(at);
        cluster.run(|it| is_ready(it, at));
    }
    assert_no_bootstrap(&mut cluster);
}

#[test]
fn a_member_that_is_wiped_twice_is_replaced_twice() {
    let mut cluster = filled(3, 3);
    for _ in 0..2 {
        let old = id(&cluster, 2);
        empty(&mut cluster, 2);
        cluster.start(2);
        cluster.run(|it| is_ready(it, 2));
        assert_eq!(metadata(&cluster).members().successor(old).unwrap().id, id(&cluster, 2));
    }
}

#[test]
fn a_member_is_not_replaced_while_a_node_with_its_old_disk_is_running() {
    let mut cluster = filled(3, 3);
    let old = id(&cluster, 2);
    let disk = empty(&mut cluster, 2);
    cluster.start(2);
    let original = cluster.start_elsewhere(2, disk);
    wait(&mut cluster, LONG);
    assert!(metadata(&cluster).members().has(old) && !is_ready(&cluster, 2));
    assert!(cluster.notes.contains(&(2, Note::NotReplaced(ReplacementObstacle::DuplicateProcess))));
    cluster.kill(original);
    cluster.run(|it| is_ready(it, 2));
}

#[test]
fn a_node_with_the_old_disk_of_a_replaced_member_stops_and_keeps_its_data() {
    let mut cluster = filled(3, 3);
    let old = id(&cluster, 2);
    let disk = empty(&mut cluster, 2);
    cluster.start(2);
    cluster.run(|it| is_ready(it, 2));
    cluster.kill(2);
    cluster.disks[2] = disk;
    cluster.start(2);
    cluster.run(|it| it.removed.contains(&2));
    assert!(!metadata(&cluster).members().has(old));
    assert_eq!(boot(&mut cluster.disks[2], &options("c", 1), cluster.now).unwrap().me, old);
}

/// Another member's replacement already has the metadata, but is still copying `default`.
#[test]
#[ignore = "long"]
fn a_member_is_not_replaced_while_default_needs_its_disk() {
    let mut cluster = Cluster::bootstrapped(3, options);
    cluster.run(|it| (0..3).all(|at| is_ready(it, at)));
    for number in 0..8_000 {
        revision(&cluster.execute(0, put(&format!("{number}"), &"v".repeat(1_000))));
    }
    cluster.links = Some(Links::new(Duration::from_millis(1), 1_000_000));
    let old = id(&cluster, 0);
    empty(&mut cluster, 0);
    cluster.start(0);
    let has_successor = |it: &Cluster, group| {
        voters(it, group).is_some_and(|all| all.len() == 3 && !all.contains(&old))
    };
    cluster.run(|it| voters(it, GroupId::METADATA).is_some_and(|all| !all.contains(&old)));
    wait(&mut cluster, Duration::from_secs(2));
    assert!(!has_successor(&cluster, GroupId::METADATA), "its votes wait for the data");
    assert!(!has_successor(&cluster, GroupId::DEFAULT));

    let needed = id(&cluster, 1);
    let disk = empty(&mut cluster, 1);
    cluster.start(1);
    wait(&mut cluster, LONG);
    assert_eq!(id(&cluster, 1), needed);
    empty(&mut cluster, 1);
    cluster.disks[1] = disk;
    cluster.start(1);
    cluster.run(|it| is_ready(it, 0) && is_ready(it, 1));
}

#[test]
fn a_shard_with_one_wiped_replica_waits_until_the_disk_returns_or_the_keyspace_is_deleted() {
    let mut cluster = filled(3, 1);
    let shard = metadata(&cluster).keyspaces().shards().next().unwrap().clone();
    let at = (0..3).find(|at| shard.nodes == [id(&cluster, *at)]).unwrap();
    let disk = empty(&mut cluster, at);
    cluster.start(at);
    wait(&mut cluster, LONG);
    let obstacle = ReplacementObstacle::Shard(shard.group);
    assert!(cluster.notes.contains(&(at, Note::NotReplaced(obstacle))) && !is_ready(&cluster, at));
    assert_eq!(voters(&cluster, shard.group), None);

    empty(&mut cluster, at);
    cluster.disks[at] = disk;
    cluster.start(at);
    cluster.run(|it| is_ready(it, at) && voters(it, shard.group).is_some());

    empty(&mut cluster, at);
    cluster.start(at);
    wait(&mut cluster, LONG);
    let delete = Body::ChangeKeyspaces(KeyspaceChange::Remove(KeyspaceId::named("orders")));
    assert!(matches!(cluster.execute((at + 1) % 3, plain(delete)), Response::Keyspaces(_)));
    cluster.run(|it| is_ready(it, at));
}

#[test]
fn a_wiped_learner_stays_a_learner() {
    let mut cluster = filled(3, 3);
    grow(&mut cluster, 4, true);
    let old = id(&cluster, 3);
    empty(&mut cluster, 3);
    cluster.start_at_own_url(3);
    cluster.run(|it| is_ready(it, 3));
    wait(&mut cluster, LONG);
    let new = id(&cluster, 3);
    assert!(new != old && metadata(&cluster).members().has_role(new, Role::Learner));
    assert!(lane(&cluster, 0).members(GroupId::DEFAULT).unwrap().learns(new));
}

/// A disk whose operations all fail after a certain point, which simulates a crash at that point.
struct Interrupted<'a> {
    disk: &'a mut MemoryDisk,
    operations_left: usize,
}

impl Disk for Interrupted<'_> {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        if let Some(left) = self.operations_left.checked_sub(1) {
            self.operations_left = left;
            return self.disk.perform(op);
        }
        // A removal may be interrupted after any file.
        if let DiskOp::Remove { files } = op {
            self.disk.perform(DiskOp::Remove { files: files.into_iter().step_by(2).collect() });
        }
        DiskDone::Failed(DiskError { what: "any".into(), why: "crashed".into(), full: false })
    }
}

#[test]
fn changing_a_directory_id_is_atomic_and_only_allowed_if_it_has_never_voted() {
    let mut cluster = filled(3, 3);
    let old = id(&cluster, 2);
    let mut voted = empty(&mut cluster, 2);
    cluster.start(2);
    cluster.run(|it| lane(it, 2).local_shards().count() == 2);
    let unvoted = cluster.disks[2].clone();
    cluster.run(|it| is_ready(it, 2));
    let node = cluster.nodes[2].as_ref().unwrap();
    let members = metadata(&cluster).members().all().cloned().collect();
    let joining = Joining { cluster: node.cluster, me: node.me, protocol: node.protocol, members };
    let rejoin = BootOptions { joining: Some(joining), ..options("c", 7) };
    assert_eq!(boot(&mut voted, &rejoin, cluster.now).unwrap().me, old);
    for operations_left in 0.. {
        let mut disk = unvoted.clone();
        let mut interrupted = Interrupted { disk: &mut disk, operations_left };
        let is_done = boot(&mut interrupted, &rejoin, cluster.now).is_ok();
        let again = boot(&mut disk, &options("c", 8), cluster.now).unwrap();
        let expected = if again.lane.local_shards().count() == 0 { node.me } else { old };
        assert_eq!(again.me, expected, "after {operations_left} operations");
        assert!(!again.lane.may_vote() && !again.lane.is_under_repair());
        if is_done {
            assert_eq!(again.me, node.me);
            break;
        }
    }
}

/// Regression test: the log left by the crashed start had a different cluster ID, so the node could
/// never start again.
#[test]
fn after_a_crash_during_the_first_start_a_node_can_start_with_other_flags() {
    let first = options("c", 7);
    let second = BootOptions { members: first.members[..1].into(), ..options("a", 8) };
    for operations_left in 0.. {
        let mut disk = MemoryDisk::default();
        if boot(&mut Interrupted { disk: &mut disk, operations_left }, &first, base::Time::ZERO)
            .is_ok()
        {
            break;
        }
        let has_identity = disk.content(node::lane::boot::IDENTITY_FILE).is_some();
        let again = boot(&mut disk, &second, base::Time::ZERO).unwrap();
        assert_eq!(again.lane.may_vote(), !has_identity, "after {operations_left} operations");
    }
}

#[test]
fn a_log_with_records_is_kept_if_its_identity_file_is_lost() {
    let mut cluster = Cluster::started(options);
    cluster.run(|it| is_ready(it, 2));
    let mut disk = empty(&mut cluster, 2);
    disk.perform(DiskOp::Remove { files: vec![node::lane::boot::IDENTITY_FILE.into()] });
    let other = BootOptions { token: "other".into(), ..options("c", 8) };
    for _ in 0..2 {
        assert!(boot(&mut disk, &other, cluster.now).is_err());
    }
}

/// A member may have voted before any log contains its incarnation, and its peers may have restarted
/// since.
#[test]
fn a_disk_that_is_lost_before_the_first_election_ends_is_noticed() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new();
        cluster.run(|it| (0..3).all(|at| lane(it, at).may_vote()));
        let old = id(&cluster, 2);
        assert!((0..3).all(|at| lane(&cluster, at).incarnation(old).is_none()));
        empty(&mut cluster, 2);
        for at in (0..2).filter(|_| restarts) {
            cluster.kill(at);
            cluster.start(at);
        }
        cluster.start(2);
        cluster.run(|it| is_ready(it, 2));
        assert_ne!(id(&cluster, 2), old);
    }
}

#[test]
fn members_that_were_never_up_together_can_be_wiped_before_the_cluster_forms() {
    let mut cluster = Cluster::new();
    empty(&mut cluster, 2);
    for (up, down) in [(1, 2), (2, 1)] {
        wait(&mut cluster, Duration::from_secs(1));
        empty(&mut cluster, up);
        wait(&mut cluster, Duration::from_secs(1));
        cluster.start(down);
    }
    cluster.start(2);
    cluster.run(|it| (0..3).all(|at| is_ready(it, at)));
}

#[test]
fn a_node_whose_disk_is_full_at_its_first_vote_waits_for_space() {
    let mut cluster = Cluster::new();
    let used = cluster.disks[2].used();
    cluster.disks[2].limit(Some(used));
    wait(&mut cluster, LONG);
    assert!(cluster.nodes[2].is_some() && !is_ready(&cluster, 2));
    cluster.disks[2].limit(None);
    cluster.run(|it| (0..3).all(|at| is_ready(it, at)));
}
