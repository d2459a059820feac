//! Tests where backups go, who can read them, and what a restore keeps.

use super::{assert_fails, assert_private};
use crate::closed::Machine;
use crate::encryption::KeyFile;
use crate::harness::zookeeper::Client;
use crate::harness::{Cluster, etcdctl, output, ports, run, text, wait_until};
use std::fs;

const ZOOKEEPER: &str = "--listen-zookeeper-urls=tcp://127.0.0.1:0";

#[test]
fn a_destination_that_looks_remote_is_not_created() {
    let machine = Machine::new("defaults-remote");
    let _node = machine.start(&[]);
    for line in ["schedule s3://backups/hourly", "schedule s3:backups", "save host:backup"] {
        assert_fails(machine.as_stranger(&format!("snapshot {line}")), "remote location");
    }
    assert_fails(machine.as_stranger("snapshot save -"), "cannot be streamed");
    assert_eq!(fs::read_dir(&machine.home).unwrap().count(), 2, "only the data and the log");
}

#[test]
fn an_etcd_format_backup_does_not_silently_omit_a_keyspace() {
    let machine = Machine::new("defaults-omitted");
    let _node = machine.start(&[]);
    machine.as_stranger("keyspace create orders").ok();
    for line in ["save backup", "schedule hourly"] {
        assert_fails(machine.as_stranger(&format!("snapshot {line} --format=etcd")), "omit orders");
    }
    machine.as_stranger("--keyspace=default snapshot save backup --format=etcd").ok();
}

#[test]
fn a_plaintext_backup_of_an_encrypted_cluster_needs_consent() {
    let machine = Machine::new("defaults-plaintext");
    let _node = machine.start(&[&KeyFile::new("defaults-plaintext").flag()]);
    for line in ["save backup", "save backup --format=etcd", "schedule hourly --every=1h"] {
        assert_fails(machine.as_stranger(&format!("snapshot {line}")), "--allow-plaintext");
    }
    assert!(!machine.home.join("backup").exists() && !machine.home.join("backup.part").exists());
    let mut scheduled = fs::read_dir(machine.home.join("hourly")).unwrap();
    assert!(scheduled.all(|it| it.unwrap().metadata().unwrap().len() == 0));
    machine.as_stranger("snapshot save backup --allow-plaintext").ok();
    let file = machine.home.join("etcd.db");
    output(etcdctl(), &["--endpoints", &machine.url, "snapshot", "save", text(&file)]).ok();
}

#[test]
fn the_data_of_an_encrypted_cluster_is_only_exported_or_uploaded_in_plaintext_with_consent() {
    let machine = Machine::new("defaults-upload");
    let [port] = ports();
    let key = KeyFile::new("defaults-upload");
    let node =
        machine.start(&[&key.flag(), &format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}")]);
    Client::connect(port, 0, None).create("/secret", "1", 0).unwrap();
    machine.as_administrator("snapshot save backup --allow-plaintext").ok();
    let upload = "recover keyspace default --from=backup --as=copy --yes";
    machine.as_administrator(upload).ok();
    drop(node);
    for source in ["backup".to_owned(), format!("data {}", key.flag())] {
        let export = format!("snapshot export {source} --into=zookeeper");
        assert_fails(machine.as_stranger(&export), "--allow-plaintext");
        assert!(!machine.home.join("zookeeper").exists());
        machine.as_stranger(&format!("{export} --allow-plaintext")).ok();
        fs::remove_dir_all(machine.home.join("zookeeper")).unwrap();
    }
    fs::remove_dir_all(machine.home.join("data")).unwrap();
    let unencrypted = machine.start(&[]);
    assert_fails(machine.as_stranger(upload), "--allow-plaintext");
    // It is not enough that the contacted member encrypts its data.
    let second = Machine::new("defaults-encrypted-second");
    let _second = second.start(&["--name=second", "--join", &machine.url, &key.flag()]);
    fs::copy(machine.home.join("backup"), second.home.join("backup")).unwrap();
    assert_fails(second.as_stranger(upload), "--allow-plaintext");
    machine.as_stranger(&format!("{upload} --allow-plaintext")).ok();

    let third = Machine::new("defaults-encrypted-third");
    let _third = third.start(&["--name=third", "--join", &machine.url, &key.flag()]);
    wait_until("all members vote", || machine.as_stranger("status").out.contains("can tolerate 1"));
    drop(unencrypted);
    let again = upload.replace("=copy", "=other");
    wait_until("the stopped member is named", || {
        second.as_stranger(&again).err.contains("has not reported whether it does")
    });
}

#[test]
fn a_backup_of_only_the_default_keyspace_of_a_closed_cluster_restores_as_closed() {
    let machine = Machine::new("defaults-closed");
    let node = machine.start(&[ZOOKEEPER]);
    machine.as_administrator("put secret 1").ok();
    machine.as_administrator("--keyspace=default snapshot save own").ok();
    machine.as_administrator("--keyspace=default snapshot save etcd --format=etcd").ok();
    drop(node);
    for backup in ["own", "etcd"] {
        machine.restore(backup);
        let _node = machine.start(&[]);
        machine.assert_rejects("get secret");
        assert_eq!(machine.as_administrator("get secret").ok(), "secret\n1\n");
    }
}

#[test]
fn a_restore_into_one_member_keeps_the_chosen_replica_count() {
    let cluster = Cluster::up("defaults-replicas", 3);
    let machine = Machine::new("defaults-replicas-restored");
    let at = |line: &str| {
        let endpoint = format!("--endpoints={}", cluster.endpoints()[0]);
        run(&Vec::from_iter([&*endpoint].into_iter().chain(line.split(' ')))).ok()
    };
    at("keyspace create orders --replicas=2");
    at(&format!("snapshot save {}", machine.home.join("backup").display()));
    fs::create_dir(machine.home.join("data")).unwrap();
    machine.restore("backup");
    let _first = machine.start_protected(&[]);
    // A rebuild must not need the missing members, or forget that they are missing.
    machine.as_stranger("keyspace set orders --shards=2 --yes").ok();
    machine.as_stranger("recover keyspace orders --from=backup --as=copy").ok();

    let second = Machine::new("defaults-replicas-second");
    let _second = second.spawn(&["--name=second", "--join", &machine.url]);
    wait_until("every shard has two replicas", || {
        let shown =
            ["orders", "copy"].map(|it| machine.as_stranger(&format!("keyspace show {it}")).out);
        shown.map(|it| it.lines().filter(|it| it.contains("second")).count()) == [2, 1]
    });
}

#[test]
fn exported_zookeeper_files_and_log_files_are_private() {
    let machine = Machine::new("defaults-modes");
    let [port] = ports();
    let log = machine.home.join("server.log");
    let listen = format!("--listen-zookeeper-urls=tcp://127.0.0.1:{port}");
    let _node = machine.start(&[&listen, "--log-outputs", text(&log)]);
    Client::connect(port, 0, None).create("/secret", "1", 0).unwrap();
    machine.as_administrator("snapshot save backup").ok();
    machine.as_stranger("snapshot export backup --into=zookeeper").ok();
    assert_private(&log);
    let files = fs::read_dir(machine.home.join("zookeeper/version-2")).unwrap();
    let files = Vec::from_iter(files.map(|it| it.unwrap().path()));
    assert!(files.len() >= 2);
    files.iter().for_each(|it| assert_private(it));
}
