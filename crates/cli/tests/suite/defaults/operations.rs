//! Tests that commands refuse to lose data or availability without consent.

use super::assert_fails;
use crate::closed::Machine;
use crate::consul::served;
use crate::harness::zookeeper::Client;
use crate::harness::{Cluster, Running, command, run, wait_until};
use std::fs;

#[test]
fn maintenance_is_refused_unless_the_member_can_be_stopped() {
    let cluster = Cluster::up("defaults-maintenance", 3);
    let endpoint = format!("--endpoints={}", cluster.node("n1").endpoint);
    let member = |words: &[&str]| run(&[&[&endpoint, "member"], words].concat());
    member(&["maintenance", "n3"]).ok();
    assert_fails(member(&["maintenance", "n2"]), "n3 is in maintenance");
    member(&["activate", "n3"]).ok();
    cluster.dev(&["kill", "n3"]).ok();
    assert_fails(member(&["maintenance", "n2"]), "n3 is down");
    assert!(!member(&["list"]).ok().contains("maintenance"));
    member(&["maintenance", "n3"]).ok();
    member(&["maintenance", "n2", "--force"]).ok();
}

#[test]
fn a_quota_below_the_current_size_needs_confirmation() {
    let machine = Machine::new("defaults-quota");
    let _node = machine.start(&[]);
    machine.as_stranger("keyspace create orders --shards=4").ok();
    machine.as_stranger(&format!("--keyspace=orders put big {}", "x".repeat(100_000))).ok();
    machine.as_stranger("keyspace set orders --quota=1MiB").ok();
    // The total would fit, but not the largest shard's share.
    assert_fails(machine.as_stranger("keyspace set orders --quota=200KiB"), "--yes");
    assert!(machine.as_stranger("keyspace list").ok().contains(" 1 MiB "));
    machine.as_stranger("keyspace set orders --quota=200KiB --yes").ok();
}

#[test]
fn a_quiet_watch_resumes_after_a_rebuild_and_a_restart() {
    let machine = Machine::new("defaults-watch");
    let node = machine.start(&[]);
    machine.as_stranger("keyspace create orders").ok();
    let mut etcdctl = command();
    etcdctl.args(["--endpoints", &machine.url, "--keyspace=orders", "watch", "quiet", "--rev=1"]);
    let mut watch = Running::start(etcdctl);
    for line in ["put quiet before", "put other 1", "put other 2"] {
        machine.as_stranger(&format!("--keyspace=orders {line}")).ok();
    }
    watch.until("before");
    machine.as_stranger("keyspace set orders --protocol=zab --yes").ok();
    watch.until("progress notify");
    drop(node);
    let _node = machine.start(&[]);
    machine.as_stranger("--keyspace=orders put quiet after").ok();
    watch.until("after");
}

#[test]
fn a_quorum_recovery_that_would_lose_a_shard_needs_consent() {
    let cluster = Cluster::up("defaults-missing", 3);
    let endpoint = format!("--endpoints={}", cluster.node("n1").endpoint);
    run(&[&endpoint, "keyspace", "create", "orders", "--shards=3", "--replicas=1"]).ok();
    cluster.dev(&["kill", "n1"]).ok();
    wait_until("the node exits", || cluster.node("n1").pid.is_none());
    let machine = Machine::new("defaults-missing-recovered");
    let peer = "--initial-advertise-peer-urls=http://192.0.2.1:2380";
    let line = format!("recover quorum {} --into=data {peer}", cluster.dir.join("n1").display());
    assert_fails(machine.as_stranger(&line), "--allow-missing-shards");
    assert!(!machine.home.join("data").exists());
    let steps = machine.as_stranger(&format!("{line} --allow-missing-shards")).ok();
    assert!(!steps.contains("0.0.0.0") && !steps.contains("--insecure"), "{steps}");
}

#[test]
fn a_recovery_in_place_is_refused_if_the_new_data_would_leave_its_volume() {
    let machine = Machine::new("defaults-in-place");
    drop(machine.start(&[]));
    let member = machine.home.join("data/member");
    fs::rename(&member, machine.home.join("volume")).unwrap();
    std::os::unix::fs::symlink("../volume", &member).unwrap();
    assert_fails(machine.as_stranger("recover quorum data --in-place"), "use --into");
    assert!(member.is_symlink() && !machine.home.join("data/before-recovery").exists());
}

/// Flips a bit in the first log record that contains `text`.
fn damage_log(machine: &Machine, text: &str) {
    for file in fs::read_dir(data_dir::files_in(&machine.home.join("data"))).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(text.len()).position(|it| it == text.as_bytes());
        if let Some(at) = at.filter(|_| path.to_string_lossy().contains("/wal-")) {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
}

#[test]
fn a_recovery_needs_consent_if_a_damaged_record_leaves_a_shard_empty() {
    for api in ["etcd", "zookeeper", "consul"] {
        let machine = Machine::new(&format!("defaults-emptied-{api}"));
        let [zookeeper, consul] = crate::harness::ports();
        let node = machine.start_protected(&[
            &format!("--listen-zookeeper-urls=tcp://127.0.0.1:{zookeeper}"),
            &format!("--listen-consul-urls=http://127.0.0.1:{consul}"),
        ]);
        machine.as_administrator("del ready").ok();
        for key in ["the-first-key", "second", "third"] {
            match api {
                "etcd" => _ = machine.as_administrator(&format!("put {key} 1")).ok(),
                "zookeeper" => {
                    _ = Client::connect(zookeeper, 0, None)
                        .create(&format!("/{key}"), "", 0)
                        .unwrap()
                }
                _ => _ = served(&format!("127.0.0.1:{consul}"), &format!("PUT /v1/kv/{key}"), ""),
            }
        }
        drop(node);
        damage_log(&machine, "the-first-key");
        let line = "recover quorum data --into=new";
        assert_fails(machine.as_stranger(line), "--allow-missing-shards");
        machine.as_stranger(&format!("{line} --allow-missing-shards")).ok();
    }
}

#[test]
fn a_damaged_metadata_record_costs_no_keyspace() {
    let machine = Machine::new("defaults-metadata");
    let node = machine.start(&[]);
    for name in ["damaged-name", "later"] {
        machine.as_stranger(&format!("keyspace create {name}")).ok();
        machine.as_stranger(&format!("--keyspace={name} put k old")).ok();
    }
    machine.as_stranger("keyspace set damaged-name --shards=2 --yes").ok();
    machine.as_stranger("--keyspace=damaged-name put k new").ok();
    drop(node);
    damage_log(&machine, "damaged-name");
    assert_eq!(machine.spawn(&[]).wait(), Some(1));
    assert!(machine.log().contains("trimaran recover quorum"), "{}", machine.log());
    let peer = format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", machine.peer_port);
    machine.as_stranger(&format!("recover quorum data --in-place {peer}")).ok();
    let _node = machine.start(&[]);
    assert_eq!(machine.as_stranger("--keyspace=damaged-name get k").ok(), "k\nnew\n");
    assert_eq!(machine.as_stranger("--keyspace=later get k").ok(), "k\nold\n");
}
