//! Tests which nodes bootstrap a cluster, and how an initial member behaves after its cluster has
//! grown.

use super::{ALL, assert_serves, members, stop_all, wait_until_logged};
use crate::lifecycle::fleet::{self, Fleet};
use crate::lifecycle::{consul, etcd, trimaran};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// A value that is easy to find in a node's files.
const VALUE: &str = "the-first-value";

/// Starts one initial member, and two members that join it.
fn grown_cluster(name: &str) -> Fleet {
    let mut fleet = Fleet::new(name, &trimaran::DIALECT);
    fleet.bootstrap(1);
    fleet::join(&mut fleet);
    fleet::join(&mut fleet);
    trimaran::call(&fleet, 1, &format!("put key {VALUE}"));
    fleet
}

/// Starts the initial member with its original flags, which list no other node.
fn start_initial_member(fleet: &mut Fleet) {
    fleet.start_with(1, etcd::with_identity(etcd::own_server(fleet, 1), fleet, 1));
}

fn assert_first_response_has_the_value(fleet: &Fleet) {
    let value = fleet.retry("read at the first member", || {
        fleet.assert_runs(1);
        trimaran::attempt(fleet, 1, "get key --print-value-only")
    });
    assert_eq!(value.trim(), VALUE);
}

struct Location {
    segment: PathBuf,
    offset: u64,
}

/// Searches for a value in the initial member's write-ahead log.
fn find_in_log(fleet: &Fleet, value: &str) -> Option<Location> {
    for entry in fs::read_dir(data_dir::files_in(&fleet.data_dir(1))).unwrap() {
        let entry = entry.unwrap();
        if !entry.file_name().to_string_lossy().starts_with("wal-") {
            continue;
        }
        let content = fs::read(entry.path()).unwrap();
        if let Some(offset) = content.windows(value.len()).position(|it| it == value.as_bytes()) {
            return Some(Location { segment: entry.path(), offset: offset as u64 });
        }
    }
    None
}

/// Regression test: the member refused to start, because it only looked for peers among the initial
/// members.
#[test]
#[ignore = "long"]
fn first_member_of_a_grown_cluster_repairs_its_damaged_log() {
    let mut fleet = grown_cluster("founder-damaged");
    // Without later writes, the damage would look like a torn write.
    assert_serves(&fleet);
    fleet.kill(1);
    let Location { segment, offset } = find_in_log(&fleet, VALUE).expect("the value is in the log");
    File::options().write(true).open(segment).unwrap().write_all_at(b"XXX", offset).unwrap();
    start_initial_member(&mut fleet);
    wait_until_logged(&fleet, 1, "repaired the log from peers");
    assert_first_response_has_the_value(&fleet);
    fleet.destroy(2);
    assert_serves(&fleet);
}

/// Regression test: the member served reads from an empty store, and then exited permanently.
#[test]
#[ignore = "long"]
fn first_member_of_a_grown_cluster_is_replaced_when_its_disk_is_wiped() {
    let mut fleet = grown_cluster("founder-emptied");
    fleet.empty(1);
    start_initial_member(&mut fleet);
    assert_first_response_has_the_value(&fleet);
    fleet.wait_until_ready(1);
    fleet.destroy(2);
    assert_serves(&fleet);
    assert_eq!(members(&fleet).lines().count(), 3);
}

/// Regression test: the node kept serving an empty store under the same cluster ID, and
/// acknowledged writes.
#[test]
#[ignore = "long"]
fn a_wiped_initial_member_exits_and_keeps_its_directory_when_its_cluster_connects_later() {
    let mut fleet = grown_cluster("founder-called-late");
    stop_all(&mut fleet);
    fleet.empty(1);
    start_initial_member(&mut fleet);
    trimaran::call(&fleet, 1, "put key the-second-value");
    fleet.start_until_ready(&[2, 3]);
    assert_eq!(fleet.wait_for_exit(1), Some(1));
    assert!(fleet.log(1).contains("--join"), "{}", fleet.log(1));

    start_initial_member(&mut fleet);
    assert_eq!(fleet.wait_for_exit(1), Some(1));
    let log = fleet.log(1);
    assert!(log.contains("--join") && !log.contains("ready to serve"), "{log}");
    assert!(find_in_log(&fleet, "the-second-value").is_some(), "an acknowledged write was deleted");

    fleet.empty(1);
    fleet.start(1);
    assert_first_response_has_the_value(&fleet);
}

/// Regression test: the cluster never formed.
#[test]
#[ignore = "long"]
fn consul_servers_form_a_cluster_if_only_the_first_has_bootstrap_expect() {
    let mut fleet = Fleet::new("one-expects", &consul::DIALECT);
    for server in ALL {
        fleet.new_voter();
        let mut command = consul::agent(&fleet, server);
        if server == 1 {
            command.arg("-bootstrap-expect=3");
        } else {
            command.args(["-retry-join", &fleet.ip(1)]);
        }
        fleet.start_with(server, command);
    }
    fleet.write();
    assert_serves(&fleet);
    fleet.kill(1);
    fleet.write();
}

/// Regression test: the members that had joined responded with the cluster token from their own
/// flags, so the wiped member bootstrapped a second cluster.
#[test]
#[ignore = "long"]
fn a_wiped_and_moved_initial_member_is_replaced_even_if_only_it_has_the_token() {
    let mut fleet = Fleet::new("founder-token", &trimaran::DIALECT);
    let start_with_token = |fleet: &mut Fleet| {
        let mut command = etcd::with_identity(etcd::own_server(fleet, 1), fleet, 1);
        command.arg("--initial-cluster-token=own");
        fleet.start_with(1, command);
        fleet.wait_until_ready(1);
    };
    fleet.new_voter();
    start_with_token(&mut fleet);
    fleet.is_bootstrapped = true;
    for _ in 0..2 {
        let server = fleet.new_voter();
        let mut command = trimaran::command(&fleet, server);
        command.arg("--initial-cluster-token=other");
        fleet.start_with(server, command);
        fleet.wait_until_ready(server);
    }
    trimaran::call(&fleet, 1, &format!("put key {VALUE}"));
    fleet.change_ip(1);
    start_with_token(&mut fleet);
    super::wait_until_recorded(&fleet);
    fleet.empty(1);
    start_with_token(&mut fleet);
    assert_first_response_has_the_value(&fleet);
}

#[test]
#[ignore = "long"]
fn an_initial_member_does_not_join_the_cluster_that_previously_used_its_machine() {
    let mut old = grown_cluster("machine-given");
    old.kill(3);
    let mut new = Fleet::new("machine-taken", &etcd::DIALECT);
    for _ in ALL {
        new.new_voter();
    }
    new.set_ip(3, &old.ip(3));
    new.start(3);
    wait_until_logged(&new, 3, "has a member at this server's address");
    new.start_until_ready(&[1, 2]);
    assert_eq!(new.retry("read", || trimaran::attempt(&new, 3, "get key")), "");
}

/// Regression test: the member reported its own cluster as a different one, and only suggested
/// removing itself.
#[test]
#[ignore = "long"]
fn a_wiped_initial_member_whose_peers_have_all_moved_suggests_a_working_fix() {
    let mut fleet = super::three_servers("founder-outdated", &etcd::DIALECT);
    fleet.is_bootstrapped = false;
    fleet.change_ip(3);
    let outdated = (fleet.dialect.command)(&fleet, 3);
    fleet.start_until_ready(&[3]);
    for server in [1, 2] {
        fleet.change_ip(server);
        fleet.start_until_ready(&[server]);
    }
    super::wait_until_recorded(&fleet);
    fleet.empty(3);
    fleet.start_with(3, outdated);
    wait_until_logged(&fleet, 3, "current members in --initial-cluster");
    fleet.empty(3);
    fleet.start(3);
    assert_serves(&fleet);
}

/// Regression test: the members that had joined responded with the token generated by the recovery,
/// which appears in no flags, so the wiped member bootstrapped a second cluster.
#[test]
#[ignore = "long"]
fn a_wiped_initial_member_of_a_recovered_cluster_is_replaced() {
    let mut fleet = Fleet::new("founder-recovered", &trimaran::DIALECT);
    fleet.bootstrap(1);
    trimaran::call(&fleet, 1, &format!("put key {VALUE}"));
    stop_all(&mut fleet);
    let recover = format!(
        "recover quorum {} --in-place --name n1 --initial-advertise-peer-urls {}",
        fleet.data_dir(1).display(),
        etcd::peer_url(&fleet, 1)
    );
    fleet::run_tool(crate::harness::command(), &recover).unwrap();
    fleet.start_until_ready(&[1]);
    fleet::join(&mut fleet);
    fleet::join(&mut fleet);
    fleet.empty(1);
    start_initial_member(&mut fleet);
    assert_first_response_has_the_value(&fleet);
}
