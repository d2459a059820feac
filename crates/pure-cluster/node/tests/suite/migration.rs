//! Tests the migration of clusters that are too old for a rolling upgrade.

use crate::golden::{
    NODES, TOO_OLD, assert_whole, at_version_1, consenting, load_all, migrated, stored_options,
    wait,
};
use crate::harness::{Cluster, as_administrator, get, put};
use base::Time;
use journal::memory::MemoryDisk;
use node::event::{
    AccessConfig, Body, Consistency, Halt, MemberChange, Note, Response, Supported, Unsupported,
    Version,
};
use node::lane::boot::{BootError, BootOptions, ProtocolKind, boot};

fn contents(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    disk.contents().map(|(name, it)| (name.to_string(), it.to_vec())).collect()
}

fn is_migrating(cluster: &Cluster, at: usize) -> bool {
    cluster.nodes[at].as_ref().unwrap().lane.is_migrating()
}

fn assert_migrated(cluster: &mut Cluster, at: usize) {
    assert_eq!(cluster.status(at).version.cluster, Version::NEWEST);
    assert_whole(cluster, at);
}

#[test]
fn an_old_directory_is_left_unchanged_without_consent() {
    for (release, cluster) in TOO_OLD {
        for (mut disk, name) in load_all(release).into_iter().zip(NODES) {
            let before = contents(&disk);
            let error = boot(&mut disk, &stored_options(name, 1), Time::ZERO).err();
            let why = Unsupported { cluster, supported: Supported::BUILD };
            assert_eq!(error, Some(BootError::Version(why)));
            assert!(contents(&disk) == before, "the directory of {name} has changed");
        }
    }
}

#[test]
fn a_minority_serves_nobody_and_a_majority_does_not_wait_for_a_dead_member() {
    for (release, version) in TOO_OLD {
        let mut cluster = Cluster::with(load_all(release), consenting);
        cluster.kill(1);
        cluster.kill(2);
        wait(&mut cluster);
        for request in [get("/0", Consistency::EVENTUAL), put("/0", "changed")] {
            assert!(matches!(cluster.execute(0, request), Response::Error(_)));
        }
        assert_eq!(cluster.status(0).version.cluster, version);
        assert!(!cluster.notes.contains(&(0, Note::Ready)));

        cluster.start(1);
        wait(&mut cluster);
        (0..2).for_each(|at| assert_migrated(&mut cluster, at));
        assert!(cluster.notes.contains(&(0, Note::VersionRaised(Version::NEWEST))));
        cluster.put(0, "after", "migration");

        cluster.start(2);
        wait(&mut cluster);
        assert_migrated(&mut cluster, 2);
        assert_eq!(cluster.get(2, "after"), Some("migration".into()));
    }
}

/// Restarts the cluster from the state of its disks after each write of a migration.
#[test]
#[ignore = "long"]
fn a_migration_survives_a_crash_at_each_step() {
    let is_done = |it: &Cluster| (0..3).all(|at| !is_migrating(it, at));
    for (release, _) in TOO_OLD {
        let mut states = vec![load_all(release)];
        Cluster::with(load_all(release), consenting).run(|it| {
            let last = states.last().unwrap();
            if last.iter().zip(&it.disks).any(|(old, new)| contents(old) != contents(new)) {
                states.push(it.disks.clone());
            }
            is_done(it)
        });
        assert!(states.len() > 3, "each member must write the entry");
        for (step, disks) in states.into_iter().enumerate() {
            let mut cluster = Cluster::with(disks, consenting);
            cluster.run(is_done);
            assert_migrated(&mut cluster, step % 3);
        }
    }
}

#[test]
fn the_tail_of_an_old_log_has_the_same_effect_on_every_member() {
    let mut old = at_version_1();
    let leader = old.leader();
    old.put(leader, "acknowledged", "1");
    old.cut = Some(leader);
    old.submit(leader, put("uncommitted", "2"));
    old.run(|it| it.outgoing.is_empty());
    let mut cluster = migrated(old.disks);
    let outcome = cluster.get(leader, "uncommitted");
    for at in 0..3 {
        assert_migrated(&mut cluster, at);
        assert_eq!(cluster.get(at, "acknowledged"), Some("1".into()));
        assert_eq!(cluster.get(at, "uncommitted"), outcome);
    }
}

#[test]
fn a_new_member_joins_a_migrated_cluster_without_consent() {
    for (release, _) in TOO_OLD {
        let mut cluster = migrated(load_all(release));
        // A node that joins has no directory from which to learn the protocol.
        cluster.options = |name, seed| BootOptions {
            protocol: Some(ProtocolKind::Raft),
            ..stored_options(name, seed)
        };
        let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: true };
        let add = as_administrator(Body::ChangeMembers(add));
        let Response::Joined { node, members } = cluster.execute(0, add) else { panic!() };
        let at = cluster.join(node, members);
        wait(&mut cluster);
        assert_eq!(cluster.unsupported, []);
        assert_migrated(&mut cluster, at);
    }
}

#[test]
fn consent_does_not_finish_a_rolling_upgrade() {
    let mut cluster = Cluster::with(load_all("0.3"), consenting);
    wait(&mut cluster);
    assert_whole(&mut cluster, 0);
    assert_eq!(cluster.status(0).version.cluster, Version::V3);
}

#[test]
fn a_consenting_node_without_data_is_migrating_until_it_knows_the_version() {
    let mut cluster = Cluster::started(consenting);
    assert!(is_migrating(&cluster, 0));
    wait(&mut cluster);
    cluster.put(0, "key", "value");
    assert_eq!(cluster.get(1, "key"), Some("value".into()));
}

#[test]
fn settings_that_would_lock_out_etcd_clients_stop_the_members_before_they_migrate() {
    for (release, version) in TOO_OLD {
        let mut cluster = Cluster::with(load_all(release), |name, seed| BootOptions {
            access: AccessConfig { has_closing_setting: true, ..AccessConfig::default() },
            ..consenting(name, seed)
        });
        cluster.run(|it| it.halts.len() >= 2);
        assert!(cluster.halts.iter().all(|it| it.1 == Halt::EtcdInUse), "{:?}", cluster.halts);
        for (mut disk, name) in cluster.disks.into_iter().zip(NODES) {
            let error = boot(&mut disk, &stored_options(name, 1), Time::ZERO).err();
            let why = Unsupported { cluster: version, supported: Supported::BUILD };
            assert_eq!(error, Some(BootError::Version(why)));
        }
    }
}

#[test]
fn a_member_that_has_yet_to_create_root_does_not_block_the_migration() {
    let mut cluster = Cluster::with(load_all("0.1"), |name, seed| BootOptions {
        access: AccessConfig { requires_users: true, ..AccessConfig::default() },
        ..consenting(name, seed)
    });
    cluster.run(|it| (0..3).all(|at| !is_migrating(it, at)));
    assert_eq!(cluster.status(0).version.cluster, Version::NEWEST);
}
