//! Tests that a member with a damaged log repairs it from the current members and keeps its ID.

use super::driver::KEY;
use super::{Client, EntryPoint, History, Keyspace, Site, rows};
use crate::harness::{
    Cluster, NAMES, about, as_administrator, get, options, plain, put, result, revision,
};
use crate::repairing::damage_log;
use crate::scaling::{cluster_of, create, grow, id, is_settled, lane, metadata, wait};
use crate::wiped::is_ready;
use base::{GroupId, KeyspaceId, NodeId};
use bytes::Bytes;
use etcd::OpResult;
use journal::disk::{Disk, DiskOp};
use metadata::keyspace::{KeyspaceChange, NewKeyspace};
use metadata::member::Role;
use metadata::rebuild::{LostShard, RebuildKind, RebuildPlan, RebuildStage};
use node::event::{Body, Consistency, Halt, Response};
use node::lane::boot::{BootOptions, ProtocolKind, ReplacementPolicy};
use recovery::rescue;
use std::time::Duration;

rows!(members_that_are_damaged_in_turn_are_repaired_in_every_keyspace);

/// The first member is the initial member, and the last is a standby if there is one.
///
/// Regression test: `default` sent the standby nothing, so its repair never finished.
fn members_that_are_damaged_in_turn_are_repaired_in_every_keyspace(site: &mut Site) {
    let before = Keyspace::ALL.map(|keyspace| site.voters(keyspace));
    let mut members = site.running();
    members.retain(|at| lane(&site.cluster, *at).holds(GroupId::DEFAULT));
    let standby = site.nodes(Keyspace::Default, EntryPoint::WithoutReplica).pop();
    for at in members.into_iter().take(3).chain(standby) {
        let node = id(&site.cluster, at);
        site.cluster.kill(at);
        damage_log(&mut site.cluster.disks[at]);
        site.cluster.notes.clear();
        site.cluster.start(at);
        assert!(lane(&site.cluster, at).is_under_repair());
        site.cluster.run(|it| !lane(it, at).is_under_repair() && is_ready(it, at));
        assert_eq!(id(&site.cluster, at), node);
        for keyspace in Keyspace::ALL {
            let read = Client { keyspace, at }.read(site, KEY, Consistency::LINEARIZABLE);
            assert_eq!(read, Ok(Some("first".into())), "{keyspace:?} at {at}");
        }
    }
    site.settle();
    assert_eq!(Keyspace::ALL.map(|keyspace| site.voters(keyspace)), before);
    site.assert_serves();
}

fn is_of_shard(file: &str) -> bool {
    file.starts_with("state-") && !["state-0-", "state-1-"].iter().any(|it| file.starts_with(it))
}

/// Stops a node, and deletes or damages the checkpoints of its shards. Its log stays intact.
fn lose_shard_checkpoints(cluster: &mut Cluster, at: usize, are_deleted: bool) {
    cluster.kill(at);
    let disk = &mut cluster.disks[at];
    for (file, _) in disk.list().unwrap() {
        if is_of_shard(&file) && are_deleted {
            disk.sync(DiskOp::remove(file)).unwrap();
        } else if is_of_shard(&file) {
            assert!(disk.rot(&file, 20, 1));
        }
    }
}

/// Regression test: if the checkpoint files were missing, the replicas started empty and voted. If
/// they were damaged, the replicas all assumed the etcd data model.
#[test]
fn shards_that_have_their_whole_log_need_no_checkpoint() {
    for members in [1, 2, 3] {
        for are_deleted in [true, false] {
            let site = &mut Site::bootstrapped(members);
            site.wait(Duration::from_secs(1));
            for at in 0..members {
                lose_shard_checkpoints(&mut site.cluster, at, are_deleted);
            }
            // The second start reads what the first one wrote.
            for _ in 0..2 {
                (0..members).for_each(|at| site.cluster.start(at));
                site.wait(Duration::from_secs(5));
                for keyspace in Keyspace::ALL {
                    let read =
                        Client { keyspace, at: 0 }.read(site, KEY, Consistency::LINEARIZABLE);
                    assert_eq!(read, Ok(Some("first".into())), "{keyspace:?} of {members}");
                }
                (0..members).for_each(|at| site.cluster.kill(at));
            }
        }
    }
}

/// Regression test: the replicas assumed the etcd data model, and the node stopped at the first
/// entry of a different model.
#[test]
fn new_shards_are_repaired_if_their_checkpoints_and_the_log_are_damaged() {
    for members in [3, 4] {
        let site = &mut Site::bootstrapped(members);
        site.wait(Duration::from_secs(1));
        lose_shard_checkpoints(&mut site.cluster, 0, false);
        damage_log(&mut site.cluster.disks[0]);
        site.cluster.start(0);
        site.cluster.kill(0);
        site.cluster.start(0);
        site.cluster.run(|it| !lane(it, 0).is_under_repair());
        for keyspace in Keyspace::ALL {
            let read = Client { keyspace, at: 0 }.read(site, KEY, Consistency::LINEARIZABLE);
            assert_eq!(read, Ok(Some("first".into())), "{keyspace:?} of {members}");
        }
        site.assert_serves();
    }
}

/// Regression test: without the files, the node bootstrapped the shard again and served it empty.
#[test]
fn the_only_replica_of_a_shard_serves_nothing_if_its_checkpoint_and_the_log_are_lost() {
    for are_deleted in [false, true] {
        let cluster = &mut Cluster::new();
        cluster.run(Cluster::led);
        create(cluster, 0, 1, 1);
        let holder = |it: &Cluster| (0..3).find(|at| lane(it, *at).leads(SHARD));
        cluster.run(|it| holder(it).is_some());
        let at = holder(cluster).unwrap();
        write_to_shard(cluster, "first");
        wait(cluster, Duration::from_secs(1));
        lose_shard_checkpoints(cluster, at, are_deleted);
        damage_log(&mut cluster.disks[at]);
        // The first start is killed before it creates the replica, and the second start after that.
        for runs_for in [0, 5, 5] {
            cluster.start(at);
            wait(cluster, Duration::from_secs(runs_for));
            assert_eq!(holder(cluster), None, "deleted: {are_deleted}");
            cluster.kill(at);
        }
    }
}

/// Regression test: the logs were applied to the etcd data model, and the directory was mistaken
/// for that of a newer version.
#[test]
fn a_rescue_rebuilds_new_shards_from_their_logs() {
    let site = &mut Site::bootstrapped(1);
    site.wait(Duration::from_secs(1));
    site.cluster.kill(0);
    let chosen = |cluster: &Cluster| {
        let survivor = rescue::look(Box::new(cluster.disks[0].clone()), None, 1 << 15).unwrap();
        let all = rescue::choose(&[survivor]).unwrap().shards;
        let keys = |it: rescue::Chosen| it.held.map_or(0, |held| held.keys);
        all.into_iter().map(keys).collect::<Vec<_>>()
    };
    let intact = chosen(&site.cluster);
    let disk = site.cluster.disks[0].clone();
    for are_deleted in [false, true] {
        site.cluster.disks[0] = disk.clone();
        site.cluster.start(0);
        lose_shard_checkpoints(&mut site.cluster, 0, are_deleted);
        assert_eq!(chosen(&site.cluster), intact, "deleted: {are_deleted}");
        journal::quarantine::quarantine(&mut site.cluster.disks[0], 0, "a test").unwrap();
        assert_eq!(chosen(&site.cluster), intact, "quarantined; deleted: {are_deleted}");
    }
}

/// Regression test: the replica started empty, and formed a majority with a lagging replica.
#[test]
fn a_node_stops_if_its_log_cannot_replace_the_missing_checkpoints_of_a_shard() {
    for was_repaired in [false, true] {
        let site = &mut Site::bootstrapped(3);
        if was_repaired {
            site.wait(Duration::from_secs(1));
            site.cluster.kill(2);
            damage_log(&mut site.cluster.disks[2]);
            site.cluster.start(2);
            site.cluster.run(|it| !lane(it, 2).is_under_repair());
        }
        outgrow_log(site);
        lose_shard_checkpoints(&mut site.cluster, 2, true);
        for _ in 0..2 {
            assert_stops_without_shard(&mut site.cluster, 2);
        }
        site.assert_serves();
    }
}

/// Writes to a shard until the log drops its first entries.
fn outgrow_log(site: &mut Site) {
    let value = "v".repeat(4000);
    for _ in 0..60 {
        Client { keyspace: Keyspace::ZooKeeper, at: 0 }.write(site, KEY, &value).unwrap();
    }
    site.wait(Duration::from_secs(2));
}

fn assert_stops_without_shard(cluster: &mut Cluster, at: usize) {
    cluster.start(at);
    cluster.run(|it| it.nodes[at].is_none());
    let halts = std::mem::take(&mut cluster.halts);
    assert!(matches!(halts[..], [(_, Halt::MissingCheckpoints(_))]), "{halts:?}");
}

/// Regression test: starting without the checkpoint files released the log entries that those
/// checkpoints need.
#[test]
fn a_sole_voter_loses_nothing_if_its_missing_checkpoints_are_put_back() {
    let site = &mut Site::bootstrapped(1);
    outgrow_log(site);
    let client = Client { keyspace: Keyspace::ZooKeeper, at: 0 };
    client.write(site, KEY, "last").unwrap();
    site.wait(Duration::from_secs(1));
    let copy = site.cluster.disks[0].clone();
    lose_shard_checkpoints(&mut site.cluster, 0, true);
    assert_stops_without_shard(&mut site.cluster, 0);
    for (file, content) in copy.contents().filter(|it| is_of_shard(it.0)) {
        let content = content.to_vec().into();
        site.cluster.disks[0].sync(DiskOp::Replace { file: file.into(), content }).unwrap();
    }
    site.cluster.start(0);
    site.wait(Duration::from_secs(5));
    assert_eq!(client.read(site, KEY, Consistency::LINEARIZABLE), Ok(Some("last".into())));
}

/// Returns whether the leader of `default` lists this node as a learner, or `None` if there is no
/// leader.
fn learns_default(cluster: &Cluster, node: NodeId) -> Option<bool> {
    let leader = cluster.nodes.iter().flatten().find(|it| it.lane.leads(GroupId::DEFAULT))?;
    Some(leader.lane.members(GroupId::DEFAULT)?.learns(node))
}

#[test]
#[ignore = "long"]
fn a_former_voter_follows_default_only_for_its_repair_even_if_the_leader_changes() {
    let mut cluster = cluster_of(5);
    cluster.run(is_settled);
    let node = id(&cluster, 1);
    assert!(metadata(&cluster).members().has_role(node, Role::Voter));
    cluster.kill(1);
    cluster.run(|it| metadata(it).members().has_role(node, Role::Standby) && is_settled(it));
    cluster.start(1);
    for changes_leader in [false, true] {
        wait(&mut cluster, Duration::from_secs(3));
        cluster.kill(1);
        damage_log(&mut cluster.disks[1]);
        cluster.notes.clear();
        cluster.start(1);
        assert!(lane(&cluster, 1).is_under_repair());
        cluster.run(|it| is_ready(it, 1));
        assert_eq!(learns_default(&cluster, node), Some(true));
        let repaired = lane(&cluster, 1);
        assert!(!repaired.holds(GroupId::DEFAULT));
        assert!(
            repaired.local_shards().all(|it| !repaired.protocol_status(it).unwrap().non_voting)
        );
        if changes_leader {
            let leader = (0..5).find(|at| lane(&cluster, *at).leads(GroupId::DEFAULT)).unwrap();
            cluster.kill(leader);
            cluster.run(|it| learns_default(it, node).is_some());
            cluster.start(leader);
        }
        cluster.run(|it| learns_default(it, node) == Some(false));
        assert!(metadata(&cluster).members().has_role(node, Role::Standby));
    }
}

/// Restarts a node with a damaged log and with only the metadata checkpoints.
fn lose_log_and_shards(cluster: &mut Cluster, at: usize) {
    cluster.kill(at);
    let disk = &mut cluster.disks[at];
    damage_log(disk);
    for (file, _) in disk.list().unwrap() {
        if file.starts_with("state-") && !file.starts_with("state-0-") {
            disk.sync(DiskOp::remove(file)).unwrap();
        }
    }
    cluster.start(at);
}

/// Regression test: the node recreated the shards with itself as the only voter, and served
/// linearizable reads from them.
#[test]
#[ignore = "long"]
fn an_initial_member_that_also_lost_its_checkpoints_does_not_bootstrap_shards_again() {
    let site = &mut Site::new(History::Grown);
    lose_log_and_shards(&mut site.cluster, 0);
    site.cluster.run(|it| !lane(it, 0).is_under_repair());
    for keyspace in Keyspace::ALL {
        let read = Client { keyspace, at: 0 }.read(site, KEY, Consistency::LINEARIZABLE);
        assert_eq!(read, Ok(Some("first".into())), "{keyspace:?}");
    }
}

/// Regression test: the node also recreated the shard if the metadata had not yet confirmed the
/// shard's first move.
#[test]
fn a_sole_initial_replica_that_loses_its_files_during_the_first_move_serves_no_empty_shard() {
    for has_copied in [true, false] {
        let mut cluster = Cluster::new();
        cluster.run(Cluster::led);
        create(&mut cluster, 0, 1, 1);
        let group = GroupId::DEFAULT.next();
        let holder = |it: &Cluster| (0..3).find(|at| lane(it, *at).leads(group));
        cluster.run(|it| holder(it).is_some());
        let initial_member = holder(&cluster).unwrap();
        let other = (initial_member + 1) % 3;
        let keyspace = metadata(&cluster).keyspaces().of_shard(group).unwrap().id;
        revision(&cluster.execute(initial_member, about(keyspace, put(KEY, "first").body)));

        let target = id(&cluster, other);
        let place = KeyspaceChange::Place { group, nodes: vec![target] };
        cluster.submit(other, plain(Body::ChangeKeyspaces(place)));
        cluster.run(|it| {
            lane(it, other).members(group).is_some_and(|all| !has_copied || all.votes(target))
        });
        assert!(metadata(&cluster).keyspaces().shard(group).unwrap().moving);
        cluster.kill(other);
        lose_log_and_shards(&mut cluster, initial_member);
        cluster.start(other);

        cluster.run(|it| !lane(it, initial_member).is_under_repair());
        let read = about(keyspace, get(KEY, Consistency::LINEARIZABLE).body);
        let response = cluster.execute(initial_member, read);
        // If no node has the data, the shard waits for an operator.
        assert_eq!(matches!(response, Response::Service(_)), has_copied, "{response:?}");
        if has_copied {
            let OpResult::Range(found) = result(response) else { panic!("no range") };
            assert_eq!(found.count, 1);
        }
    }
}

const SHARD: GroupId = GroupId::DEFAULT.next();

fn without_replacements(name: &str, seed: u64) -> BootOptions {
    let usual = options(name, seed);
    let repair = ReplacementPolicy { voters: Some(3), replace_after: None, ..usual.repair };
    BootOptions { repair, ..usual }
}

/// Returns five members, and one shard with a key, placed on the first three.
fn cluster_with_one_shard() -> Cluster {
    let mut cluster = Cluster::started(without_replacements);
    cluster.run(Cluster::led);
    grow(&mut cluster, 5, false);
    create(&mut cluster, 0, 1, 3);
    place(&mut cluster, [0, 1, 2]);
    cluster.run(is_settled);
    write_to_shard(&mut cluster, "first");
    cluster
}

/// Starts moving the shard to these nodes, which do not have to be running.
fn place<const N: usize>(cluster: &mut Cluster, holders: [usize; N]) {
    let members = metadata(cluster).members();
    let id_of = |at: usize| members.all().find(|it| it.name == NAMES[at]).unwrap().id;
    let mut nodes = holders.map(id_of).to_vec();
    nodes.sort_unstable();
    let change = KeyspaceChange::Place { group: SHARD, nodes: nodes.clone() };
    cluster.submit(0, plain(Body::ChangeKeyspaces(change)));
    cluster.run(|it| metadata(it).keyspaces().shard(SHARD).unwrap().nodes == nodes);
}

fn write_to_shard(cluster: &mut Cluster, value: &str) {
    let keyspace = metadata(cluster).keyspaces().of_shard(SHARD).unwrap().id;
    revision(&cluster.execute(0, about(keyspace, put(KEY, value).body)));
}

/// Writes to the shard until a node that loses its log can only recover the first entries from a
/// checkpoint.
fn outgrow_log_of_shard(cluster: &mut Cluster) {
    for _ in 0..60 {
        write_to_shard(cluster, &"v".repeat(4000));
    }
    wait(cluster, Duration::from_secs(2));
}

fn lose_and_repair_log(cluster: &mut Cluster, at: usize) {
    cluster.kill(at);
    damage_log(&mut cluster.disks[at]);
    cluster.start(at);
    cluster.run(|it| !lane(it, at).is_under_repair());
    wait(cluster, Duration::from_secs(1));
}

/// Regression test: the log was mistaken for that of an earlier replica, so the replica started
/// empty and voted.
#[test]
fn a_node_stops_if_it_repairs_its_log_and_loses_shard_checkpoints_during_one_move() {
    let cluster = &mut cluster_with_one_shard();
    outgrow_log_of_shard(cluster);
    place(cluster, [0, 3, 4]);
    cluster.kill(4);
    cluster.run(|it| lane(it, 3).holds(SHARD));
    outgrow_log_of_shard(cluster);
    lose_and_repair_log(cluster, 3);
    assert!(metadata(cluster).keyspaces().shard(SHARD).unwrap().moving);
    lose_shard_checkpoints(cluster, 3, true);
    assert_stops_without_shard(cluster, 3);
}

/// The step of a replica's removal at which its node is killed.
#[derive(Clone, Copy, Debug)]
enum RemovalStep {
    BeforeItsRecordIsDurable,
    BeforeCheckpointsAreDeleted,
    AfterCheckpointsAreDeleted,
    /// Release 0.1 deletes the checkpoints without writing a record.
    AfterDeletionWithoutRecord,
}

#[test]
#[ignore = "long"]
fn a_shard_returns_to_a_node_killed_while_removing_a_replica_with_a_repaired_log() {
    for step in [
        RemovalStep::BeforeItsRecordIsDurable,
        RemovalStep::BeforeCheckpointsAreDeleted,
        RemovalStep::AfterCheckpointsAreDeleted,
        RemovalStep::AfterDeletionWithoutRecord,
    ] {
        let cluster = &mut cluster_with_one_shard();
        outgrow_log_of_shard(cluster);
        lose_and_repair_log(cluster, 2);
        place(cluster, [0, 1, 3]);
        cluster.run(|it| metadata(it).keyspaces().shard(SHARD).unwrap().holders.len() == 3);
        match step {
            RemovalStep::BeforeItsRecordIsDurable | RemovalStep::AfterDeletionWithoutRecord => {
                cluster.stalled.insert(2);
            }
            RemovalStep::BeforeCheckpointsAreDeleted => {
                cluster.pauses_job_at = Some(|op| format!("{op:?}").contains("\"state-2-"));
            }
            RemovalStep::AfterCheckpointsAreDeleted => {}
        }
        cluster.run(|it| !lane(it, 2).holds(SHARD));
        wait(cluster, Duration::from_millis(200));
        // The shard only moves to a node that appears to be running.
        cluster.kill_unheard(2);
        cluster.stalled.clear();
        let has_checkpoints = cluster.disks[2].contents().any(|(file, _)| is_of_shard(file));
        assert_eq!(has_checkpoints, !matches!(step, RemovalStep::AfterCheckpointsAreDeleted));
        if matches!(step, RemovalStep::AfterDeletionWithoutRecord) {
            let disk = &mut cluster.disks[2];
            for (file, _) in disk.list().unwrap() {
                if is_of_shard(&file) {
                    disk.sync(DiskOp::remove(file)).unwrap();
                }
            }
        }

        place(cluster, [0, 1, 2]);
        write_to_shard(cluster, "last");
        cluster.start(2);
        cluster.run(|it| !it.halts.is_empty() || is_settled(it));
        assert_eq!(cluster.halts, [], "{step:?}");
        // Only the returned replica can complete the majority.
        cluster.kill(1);
        wait(cluster, Duration::from_secs(3));
        write_to_shard(cluster, "after");
    }
}

/// Regression test: the metadata checkpoint gave the replica its predecessor's incarnation, so the
/// later entries removed it.
#[test]
fn a_repair_keeps_the_replica_of_a_shard_that_has_left_and_returned() {
    let cluster = &mut cluster_with_one_shard();
    outgrow_log_of_shard(cluster);
    for holders in [[0, 1, 3], [0, 1, 2]] {
        place(cluster, holders);
        cluster.run(is_settled);
        wait(cluster, Duration::from_secs(1));
    }
    cluster.kill(2);
    damage_log(&mut cluster.disks[2]);
    cluster.start(2);
    cluster.run(|it| {
        assert!(lane(it, 2).holds(SHARD));
        !lane(it, 2).is_under_repair()
    });
}

/// The node finds a repaired log without checkpoints for a shard that has moved away. That log must
/// not prevent its next start.
#[test]
#[ignore = "long"]
fn a_shard_returns_to_a_node_that_lost_its_checkpoints_while_it_was_leaving() {
    let cluster = &mut cluster_with_one_shard();
    outgrow_log_of_shard(cluster);
    lose_and_repair_log(cluster, 2);
    lose_shard_checkpoints(cluster, 2, true);
    place(cluster, [0, 1, 3]);
    cluster.run(|it| !metadata(it).keyspaces().shard(SHARD).unwrap().moving);
    cluster.start(2);
    wait(cluster, Duration::from_secs(3));
    cluster.kill_unheard(2);
    place(cluster, [0, 1, 2]);
    cluster.start(2);
    cluster.run(|it| !it.halts.is_empty() || is_settled(it));
    assert_eq!(cluster.halts, []);
}

/// A removed replica's log stays on disk for a while.
#[test]
fn a_rescue_does_not_mistake_the_log_of_a_removed_replica_for_that_of_its_successor() {
    let cluster = &mut cluster_with_one_shard();
    place(cluster, [0, 1, 3]);
    cluster.run(|it| is_settled(it) && !lane(it, 2).holds(SHARD));
    wait(cluster, Duration::from_secs(1));
    cluster.kill_unheard(2);
    place(cluster, [0, 1, 2]);
    wait(cluster, Duration::from_secs(1));
    let look =
        |at: usize| rescue::look(Box::new(cluster.disks[at].clone()), None, 1 << 15).unwrap();
    let chosen = rescue::choose(&[look(2), look(4)]).unwrap().shards;
    assert_eq!(chosen.iter().find(|it| it.group == SHARD).unwrap().held, None);
}

/// Regression test: the empty replica voted because only two nodes were assigned, and it elected a
/// replica that was missing a write.
#[test]
fn a_lost_replica_does_not_vote_while_its_shard_shrinks_to_two() {
    let cluster = &mut cluster_with_one_shard();
    place(cluster, [2, 3, 4]);
    cluster.run(is_settled);
    cluster.kill(4);
    wait(cluster, Duration::from_secs(2));
    write_to_shard(cluster, "last");
    // The stalled disks prevent the group from changing its voters.
    cluster.stalled.extend([2, 3]);
    let keyspace = metadata(cluster).keyspaces().of_shard(SHARD).unwrap().id;
    let change = KeyspaceChange::Replicate { keyspace, replicas: 2 };
    cluster.submit(0, plain(Body::ChangeKeyspaces(change)));
    cluster.run(|it| metadata(it).keyspaces().shard(SHARD).unwrap().nodes.len() == 2);
    cluster.kill(2);
    lose_shard_checkpoints(cluster, 3, true);
    damage_log(&mut cluster.disks[3]);
    cluster.stalled.clear();

    cluster.start(3);
    cluster.start(4);
    cluster.run(|it| lane(it, 3).holds(SHARD));
    wait(cluster, Duration::from_secs(5));
    assert!(!lane(cluster, 3).leads(SHARD) && !lane(cluster, 4).leads(SHARD));
    cluster.start(2);
    cluster.run(|it| !lane(it, 3).is_under_repair() && is_settled(it));
    write_to_shard(cluster, "after");
}

/// Returns five members and one shard with a key, along with the shard's two initial replicas. The
/// first of them is not node 0.
fn cluster_with_two_initial_members() -> (Cluster, [usize; 2]) {
    let mut cluster = Cluster::started(without_replacements);
    cluster.run(Cluster::led);
    grow(&mut cluster, 5, false);
    create(&mut cluster, 0, 1, 2);
    cluster.run(is_settled);
    write_to_shard(&mut cluster, "first");
    let holders: Vec<_> = (0..5).rev().filter(|at| lane(&cluster, *at).holds(SHARD)).collect();
    (cluster, holders.try_into().unwrap())
}

/// Returns the value of [`KEY`] in the shard's keyspace, or `None` if the shard is unavailable.
fn read_from_shard(cluster: &mut Cluster, at: usize) -> Option<Vec<Bytes>> {
    let keyspace = KeyspaceId::named("orders");
    let response = cluster.execute(at, about(keyspace, get(KEY, Consistency::LINEARIZABLE).body));
    if !matches!(response, Response::Service(_)) {
        return None;
    }
    let OpResult::Range(found) = result(response) else { panic!("no range") };
    Some(found.kvs.iter().map(|it| it.value.clone()).collect())
}

/// Simulates `recover shards`: removes the stopped node `lost`, and rebuilds the shard from the
/// replica on `survivor`.
fn recover_shard(cluster: &mut Cluster, lost: usize, survivor: usize) {
    let removed = vec![id(cluster, lost)];
    cluster.kill(lost);
    recover_from(cluster, survivor, removed, Vec::new());
}

fn recover_from(
    cluster: &mut Cluster,
    survivor: usize,
    removed: Vec<NodeId>,
    non_voting: Vec<NodeId>,
) {
    let survivor = Some(id(cluster, survivor));
    wait(cluster, Duration::from_secs(3));
    let keyspace = metadata(cluster).keyspaces().of_shard(SHARD).unwrap();
    let new = NewKeyspace {
        name: keyspace.name.clone(),
        service: keyspace.service,
        shards: 1,
        replicas: Some(keyspace.replicas),
        partition: keyspace.partition,
        protocol: None,
    };
    let plan = RebuildPlan {
        lost: vec![LostShard { group: SHARD, survivor, is_uploaded: false }],
        removed,
        non_voting,
        ..RebuildPlan::new(RebuildKind::Recover, Some(SHARD))
    };
    let begin = KeyspaceChange::BeginRebuild(new, plan.into(), Default::default());
    let response = cluster.execute(0, as_administrator(Body::ChangeKeyspaces(begin)));
    assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
    cluster.run(|it| metadata(it).rebuilds().newest().unwrap().stage == RebuildStage::Done);
}

/// Regression test: the replica's checkpoint predated its vote, so it declined to export its data.
#[test]
fn a_shard_is_recovered_from_a_damaged_member_that_it_had_moved_to() {
    for offset in 1..3 {
        let cluster = &mut Cluster::new();
        cluster.run(Cluster::led);
        create(cluster, 0, 1, 1);
        write_to_shard(cluster, "first");
        let at = ((0..3).find(|at| lane(cluster, *at).holds(SHARD)).unwrap() + offset) % 3;
        place(cluster, [at]);
        cluster.run(is_settled);
        for value in ["kept", "<damaged>", "last"] {
            write_to_shard(cluster, value);
        }
        wait(cluster, Duration::from_secs(1));
        cluster.kill(at);
        crate::rescue::damage_record(&mut cluster.disks[at], b"<damaged>");
        cluster.start(at);

        recover_from(cluster, at, Vec::new(), vec![id(cluster, at)]);
        assert_eq!(read_from_shard(cluster, at), Some(vec!["kept".into()]));
    }
}

/// With two initial replicas, the lost replica is recreated with the initial membership. The other
/// replica is part of every quorum and cannot be outvoted, so the data is preserved.
#[test]
fn one_of_two_initial_replicas_that_loses_its_log_and_checkpoints_gets_the_shard_back() {
    let (mut cluster, [lost, other]) = cluster_with_two_initial_members();
    let cluster = &mut cluster;
    cluster.kill(other);
    lose_log_and_shards(cluster, lost);
    wait(cluster, Duration::from_secs(5));
    assert_eq!(read_from_shard(cluster, lost), None);
    cluster.start(other);
    cluster.run(|it| !lane(it, lost).is_under_repair());
    assert_eq!(read_from_shard(cluster, lost), Some(vec!["first".into()]));
}

/// The node cannot know whether the third replica is already a voter, so its empty replica must not
/// vote. The shard then has no quorum until an operator recovers it.
#[test]
fn a_two_voter_shard_that_loses_a_replica_during_a_move_can_be_recovered() {
    let (mut cluster, [lost, other]) = cluster_with_two_initial_members();
    let cluster = &mut cluster;
    let third = (1..5).find(|at| ![lost, other].contains(at)).unwrap();
    // The stalled disk prevents the move from finishing.
    cluster.stalled.insert(third);
    place(cluster, [lost, third]);
    lose_log_and_shards(cluster, lost);
    cluster.stalled.clear();
    wait(cluster, Duration::from_secs(10));
    assert!(lane(cluster, lost).is_under_repair());
    assert_eq!(read_from_shard(cluster, lost), None);

    recover_shard(cluster, lost, other);
    assert_eq!(read_from_shard(cluster, other), Some(vec!["first".into()]));
}

/// Release 0.1 wrote no tombstone. If the shard has since been assigned to the node again, its old
/// log looks like that of a replica with missing checkpoints, and the node stops. Moving the shard
/// away allows it to start.
#[test]
#[ignore = "long"]
fn a_node_that_stops_for_missing_checkpoints_starts_once_the_shard_has_moved_away() {
    let cluster = &mut cluster_with_one_shard();
    outgrow_log_of_shard(cluster);
    lose_and_repair_log(cluster, 2);
    lose_shard_checkpoints(cluster, 2, true);
    assert_stops_without_shard(cluster, 2);

    place(cluster, [0, 1, 3]);
    cluster.run(|it| !metadata(it).keyspaces().shard(SHARD).unwrap().moving);
    cluster.start(2);
    wait(cluster, Duration::from_secs(3));
    assert_eq!(cluster.halts, []);
    place(cluster, [0, 1, 2]);
    cluster.run(|it| !it.halts.is_empty() || is_settled(it));
    assert_eq!(cluster.halts, []);
}

/// No peer can confirm that the replica is complete, so it must not serve, and the repair of the
/// shared log cannot finish.
#[test]
fn a_shard_with_one_replica_blocks_the_repair_until_its_keyspace_is_deleted() {
    let cluster = &mut Cluster::new();
    cluster.run(Cluster::led);
    create(cluster, 0, 1, 1);
    write_to_shard(cluster, "first");
    wait(cluster, Duration::from_secs(1));
    let at = (0..3).find(|at| lane(cluster, *at).holds(SHARD)).unwrap();
    cluster.kill(at);
    damage_log(&mut cluster.disks[at]);
    cluster.start(at);
    wait(cluster, Duration::from_secs(5));
    assert!(lane(cluster, at).is_under_repair());
    assert_eq!(read_from_shard(cluster, at), None);
    revision(&cluster.put(at, KEY, "other keyspaces work"));

    let remove = KeyspaceChange::Remove(KeyspaceId::named("orders"));
    cluster.execute(at, plain(Body::ChangeKeyspaces(remove)));
    cluster.run(|it| !lane(it, at).is_under_repair());
}

/// Regression test: the stale slots of a deposed proposer made its log outrank a log with more
/// acknowledged writes, and a recovery applied them.
#[test]
fn a_paxos_survivor_does_not_offer_the_stale_slots_of_an_earlier_proposer() {
    let cluster = &mut Cluster::started(|name, seed| BootOptions {
        protocol: Some(ProtocolKind::Paxos),
        ..options(name, seed)
    });
    cluster.run(Cluster::led);
    create(cluster, 0, 1, 3);
    write_to_shard(cluster, "first");
    wait(cluster, Duration::from_secs(3));
    let keyspace = KeyspaceId::named("orders");
    let deposed = (0..3).find(|at| lane(cluster, *at).leads(SHARD)).unwrap();
    let others: Vec<_> = (0..3).filter(|at| *at != deposed).collect();
    others.iter().for_each(|at| cluster.sever(deposed, *at));
    for _ in 0..20 {
        cluster.submit(deposed, about(keyspace, put(KEY, "never chosen").body));
    }
    wait(cluster, Duration::from_secs(10));
    revision(&cluster.execute(others[0], about(keyspace, put(KEY, "chosen").body)));
    let chosen = lane(cluster, others[0]).applied(SHARD).unwrap();
    cluster.heal();
    cluster.run(|it| lane(it, deposed).applied(SHARD) >= Some(chosen));
    others.iter().for_each(|at| cluster.kill(*at));
    wait(cluster, Duration::from_secs(5));

    let Response::Shards(held) =
        cluster.execute(deposed, plain(Body::Shards { scans_sessions: false }))
    else {
        panic!("no status")
    };
    let status = held.iter().find(|it| it.group == SHARD).unwrap();
    assert_eq!(Some(status.last.index), lane(cluster, deposed).applied(SHARD));
}

/// Regression test: the damaged files stayed until the next start. Removing them without a
/// tombstone then released the log of the next replica.
#[test]
#[ignore = "long"]
fn a_shard_that_left_while_its_replica_was_lost_is_cleared_and_can_return() {
    let cluster = &mut cluster_with_one_shard();
    lose_shard_checkpoints(cluster, 2, false);
    damage_log(&mut cluster.disks[2]);
    place(cluster, [0, 1, 3]);
    cluster.run(|it| !metadata(it).keyspaces().shard(SHARD).unwrap().moving);
    cluster.start(2);
    cluster.run(|it| !lane(it, 2).is_under_repair());
    wait(cluster, Duration::from_secs(2));
    assert!(!cluster.disks[2].contents().any(|(file, _)| is_of_shard(file)));

    place(cluster, [0, 1, 2]);
    cluster.run(is_settled);
    write_to_shard(cluster, "last");
    // These writes remove the segment with the shard's entries, unless the log knows that they are
    // still needed.
    for _ in 0..60 {
        revision(&cluster.execute(0, put(KEY, &"v".repeat(4000))));
    }
    wait(cluster, Duration::from_secs(2));
    cluster.kill(2);
    cluster.start(2);
    assert!(!lane(cluster, 2).is_under_repair());
}
