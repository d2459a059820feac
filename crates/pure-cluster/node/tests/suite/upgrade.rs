//! Tests nodes of adjacent releases running together. The new release adds one kind of entry, which
//! resets a counter.
//!
//! All nodes are the same build and only differ in the versions that they support.
//! `cargo xtask upgrade` tests two real builds.

use crate::harness::{Cluster, about, options, plain, revision};
use any_model::counter::{Command, Query};
use base::{GroupId, Index, KeyspaceId, NodeId};
use journal::disk::{Disk, DiskDone, DiskOp};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::BadRequest;
use node::event::{
    Body, Member, MemberChange, MemberError, Note, Response, ServiceResponse, Supported,
    Unsupported, Version,
};
use node::lane::Lane;
use node::lane::boot::{BootOptions, ReplacementPolicy};
use std::time::Duration;

const OLD: Supported = Supported::BUILD;
const NEW: Supported = Supported { oldest: Version::NEWEST, newest: Version::NEXT };
const AFTER_NEW: Supported =
    Supported { oldest: Version::NEXT, newest: Version(Version::NEXT.0 + 1) };

const COUNTER: GroupId = GroupId(2);
const NEEDS_UPGRADE: Response = Response::Error(model::RequestError::Bad(BadRequest::NeedsUpgrade));
const NOT_UPGRADED: Response = Response::Unchanged(MemberError::NotUpgraded);

/// Returns three nodes of the old release with a counter. Any further members are standbys.
fn old_cluster() -> Cluster {
    let mut cluster = Cluster::started(|name, seed| {
        let options = options(name, seed);
        BootOptions { repair: ReplacementPolicy { voters: Some(3), ..options.repair }, ..options }
    });
    let name = "counter".into();
    let service = ServiceKind::Counter;
    let partition = Partition::default();
    let new =
        NewKeyspace { name, service, shards: 1, replicas: Some(3), partition, protocol: None };
    cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    pass(&mut cluster, 2);
    cluster
}

/// Returns the cluster of [`old_cluster`] after an upgrade.
fn upgraded_cluster() -> Cluster {
    let mut cluster = old_cluster();
    (0..3).for_each(|at| restart(&mut cluster, at, NEW));
    assert!(matches!(finish(&mut cluster, 0), Response::Members(_)));
    pass(&mut cluster, 2);
    cluster
}

fn pass(cluster: &mut Cluster, seconds: u64) {
    let end = cluster.now + Duration::from_secs(seconds);
    cluster.run(|it| it.now >= end);
}

fn lane(cluster: &Cluster, at: usize) -> &Lane {
    &cluster.nodes[at].as_ref().unwrap().lane
}

fn restart(cluster: &mut Cluster, at: usize, release: Supported) {
    if cluster.nodes[at].is_some() {
        cluster.kill(at);
    }
    cluster.releases.insert(at, release);
    cluster.start(at);
    pass(cluster, 2);
}

fn change(cluster: &mut Cluster, at: usize, change: MemberChange) -> Response {
    cluster.execute(at, plain(Body::ChangeMembers(change)))
}

fn finish(cluster: &mut Cluster, at: usize) -> Response {
    change(cluster, at, MemberChange::RaiseVersion(Version::NEXT))
}

fn add_member(cluster: &mut Cluster, learner: bool) -> (NodeId, Vec<Member>) {
    let peer_urls = vec!["http://d:2380".into()];
    match change(cluster, 0, MemberChange::Add { peer_urls, learner }) {
        Response::Joined { node, members } => (node, members),
        other => panic!("{other:?}"),
    }
}

fn write(cluster: &mut Cluster, at: usize, command: Command) -> Response {
    cluster.execute(at, about(KeyspaceId::named("counter"), Body::Write(command.into())))
}

fn sum(response: Response) -> i64 {
    match response {
        Response::Service(ServiceResponse::Counter(count)) => count.sum,
        other => panic!("{other:?}"),
    }
}

fn read(cluster: &mut Cluster, at: usize) -> i64 {
    sum(cluster.execute(at, about(KeyspaceId::named("counter"), Body::Read(Query.into()))))
}

/// Returns true if any node's log contains an entry that the old release cannot decode.
fn has_new_entry(cluster: &Cluster) -> bool {
    let state = any_model::State::new(ServiceKind::Counter, KeyspaceId(COUNTER.0));
    cluster.nodes.iter().flatten().any(|node| {
        let indexes = 1..=node.lane.applied(COUNTER).unwrap_or_default().0;
        let mut entries = indexes.filter_map(|index| node.lane.entry(COUNTER, Index(index)));
        entries.any(|entry| state.since(&entry.body) > Some(OLD.newest))
    })
}

fn files(cluster: &mut Cluster, at: usize) -> Vec<(String, Vec<u8>)> {
    let disk = &mut cluster.disks[at];
    let DiskDone::Listed(files) = disk.perform(DiskOp::LIST) else { panic!("no list") };
    files
        .into_iter()
        .map(|(name, _)| (name.clone(), disk.content(&name).unwrap().to_vec()))
        .collect()
}

/// Restarts each node with this release while writing through every running node. No write may
/// fail.
fn roll(cluster: &mut Cluster, release: Supported) {
    let write_everywhere = |cluster: &mut Cluster| {
        for at in 0..3 {
            if cluster.nodes[at].is_some() {
                let before = read(cluster, at);
                assert_eq!(sum(write(cluster, at, Command::Add(1))), before + 1);
                revision(&cluster.put(at, "k", "v"));
                assert_eq!(write(cluster, at, Command::Reset), NEEDS_UPGRADE);
            }
        }
    };
    for at in 0..3 {
        cluster.kill(at);
        write_everywhere(cluster);
        restart(cluster, at, release);
        write_everywhere(cluster);
    }
}

#[test]
fn a_rolling_upgrade_loses_no_write_and_enables_the_new_entry_only_at_its_end() {
    let mut cluster = old_cluster();
    roll(&mut cluster, NEW);
    pass(&mut cluster, 30);
    assert_eq!(cluster.status(0).version.cluster, OLD.newest, "it does not rise by itself");
    assert!(!has_new_entry(&cluster));
    assert!(matches!(finish(&mut cluster, 1), Response::Members(_)));
    assert_eq!(read(&mut cluster, 1), 15);
    assert_eq!(sum(write(&mut cluster, 1, Command::Reset)), 0);
    pass(&mut cluster, 1);
    assert!(has_new_entry(&cluster));
    for at in 0..3 {
        assert_eq!(read(&mut cluster, at), 0);
        assert!(cluster.notes.contains(&(at, Note::VersionRaised(Version::NEXT))));
    }
}

#[test]
fn all_nodes_can_be_downgraded_until_the_cluster_version_is_raised() {
    let mut cluster = old_cluster();
    roll(&mut cluster, NEW);
    roll(&mut cluster, OLD);
    assert_eq!(finish(&mut cluster, 0), NOT_UPGRADED, "they have taken their reports back");
    assert_eq!((read(&mut cluster, 2), cluster.unsupported.len()), (30, 0));
}

#[test]
fn the_cluster_version_never_decreases() {
    let mut cluster = upgraded_cluster();
    for version in [OLD.newest, NEW.newest] {
        let response = change(&mut cluster, 0, MemberChange::RaiseVersion(version));
        assert!(matches!(response, Response::Members(_)));
        assert_eq!(cluster.status(0).version.cluster, NEW.newest);
    }
    assert_eq!(change(&mut cluster, 0, MemberChange::RaiseVersion(AFTER_NEW.newest)), NOT_UPGRADED);
}

#[test]
#[ignore = "long"]
fn a_dead_or_never_started_member_blocks_raising_the_cluster_version() {
    for (learner, starts) in [(false, true), (true, true), (false, false)] {
        let mut cluster = old_cluster();
        let (node, members) = add_member(&mut cluster, learner);
        if starts {
            let at = cluster.join(node, members);
            pass(&mut cluster, 5);
            cluster.kill(at);
        }
        (0..3).for_each(|at| restart(&mut cluster, at, NEW));
        pass(&mut cluster, 30);
        assert_eq!(finish(&mut cluster, 0), NOT_UPGRADED);
        assert_eq!(cluster.status(0).version.members_behind, 1);
        let report = lane(&cluster, 0).metadata().unwrap().version_report();
        let reported = report.nodes.iter().find(|it| it.id == node).unwrap().supported;
        assert_eq!(reported, starts.then_some(OLD));
        assert!(matches!(
            change(&mut cluster, 0, MemberChange::Remove(node)),
            Response::Members(_)
        ));
        pass(&mut cluster, 5);
        assert!(matches!(finish(&mut cluster, 0), Response::Members(_)));
    }
}

#[test]
fn the_old_release_rejects_an_upgraded_directory_without_changing_it() {
    let mut cluster = upgraded_cluster();
    write(&mut cluster, 0, Command::Reset);
    write(&mut cluster, 0, Command::Add(7));
    pass(&mut cluster, 2);
    cluster.kill(2);
    let before = files(&mut cluster, 2);
    restart(&mut cluster, 2, OLD);
    assert_eq!(cluster.unsupported, [(2, Unsupported { cluster: NEW.newest, supported: OLD })]);
    assert!(files(&mut cluster, 2) == before);
    restart(&mut cluster, 2, NEW);
    assert_eq!(read(&mut cluster, 2), 7);
}

/// The node's last report allowed the version to be raised. It learns the new version from the log
/// or from a checkpoint.
#[test]
fn a_node_downgraded_while_down_stops_when_it_learns_the_cluster_version() {
    for changes in [0, 1000] {
        let mut cluster = old_cluster();
        (0..3).for_each(|at| restart(&mut cluster, at, NEW));
        let node = cluster.nodes[2].as_ref().unwrap().me;
        cluster.kill(2);
        assert!(matches!(finish(&mut cluster, 0), Response::Members(_)));
        for number in 0..changes {
            let peer_urls = vec![format!("http://c:{number:0200}")];
            change(&mut cluster, 0, MemberChange::Update { node, peer_urls });
        }
        restart(&mut cluster, 2, OLD);
        cluster.run(|it| !it.unsupported.is_empty());
        let is_fetch = |it: &(usize, Note)| matches!(it, (2, Note::Installed { .. }));
        assert_eq!(cluster.notes.iter().any(is_fetch), changes > 0);
        assert_eq!(sum(write(&mut cluster, 0, Command::Add(1))), 1);
        restart(&mut cluster, 2, NEW);
        assert_eq!(read(&mut cluster, 2), 1);
    }
}

#[test]
fn a_node_of_the_old_release_cannot_join_an_upgraded_cluster() {
    let mut cluster = upgraded_cluster();
    let (node, members) = add_member(&mut cluster, false);
    cluster.releases.insert(3, OLD);
    cluster.join(node, members);
    cluster.run(|it| !it.unsupported.is_empty());
    pass(&mut cluster, 2);
    assert!(!lane(&cluster, 0).metadata().unwrap().members().get(node).unwrap().has_started());
    restart(&mut cluster, 3, NEW);
    assert_eq!(sum(write(&mut cluster, 3, Command::Reset)), 0);
}

#[test]
fn a_rolling_upgrade_cannot_skip_a_release() {
    let mut cluster = old_cluster();
    restart(&mut cluster, 2, AFTER_NEW);
    let why = Unsupported { cluster: OLD.newest, supported: AFTER_NEW };
    assert_eq!(cluster.unsupported, [(2, why)]);
    assert!(why.to_string().contains("TRIMARAN_MIGRATE_DATA"));
}

#[test]
fn a_new_node_replays_the_log_of_versions_that_it_no_longer_supports() {
    let mut cluster = upgraded_cluster();
    let (node, members) = add_member(&mut cluster, false);
    cluster.releases.insert(3, AFTER_NEW);
    cluster.join(node, members);
    pass(&mut cluster, 5);
    assert_eq!(cluster.status(3).version.cluster, NEW.newest);
}

#[test]
fn a_new_cluster_has_the_newest_version_of_its_release() {
    let mut cluster =
        Cluster::started(|name, seed| BootOptions { supported: NEW, ..options(name, seed) });
    pass(&mut cluster, 3);
    assert_eq!(cluster.status(0).version.cluster, NEW.newest);
}

#[test]
fn a_restarted_node_does_not_log_earlier_membership_changes_again() {
    let mut cluster = old_cluster();
    let (node, members) = add_member(&mut cluster, false);
    cluster.join(node, members);
    pass(&mut cluster, 5);
    let removed = cluster.nodes[2].as_ref().unwrap().me;
    change(&mut cluster, 0, MemberChange::Remove(removed));
    pass(&mut cluster, 10);
    let is_change =
        |it: &(usize, Note)| matches!(it, (0, Note::Members { .. } | Note::MemberRemoved { .. }));
    assert!(cluster.notes.iter().any(is_change));
    cluster.notes.clear();
    restart(&mut cluster, 0, OLD);
    assert!(!cluster.notes.iter().any(is_change), "{:?}", cluster.notes);
}
