//! Tests nodes that start from copies of the members' disks at other addresses.

use super::hints::perform;
use super::{
    ALL, assert_serves, members, stop_all, three_in_network, three_servers, wait_for_doctor,
    wait_until_recorded,
};
use crate::harness::network::{Network, Shape, in_namespaces};
use crate::harness::{command, output, send, text};
use crate::lifecycle::fleet::Fleet;
use crate::lifecycle::{etcd, trimaran};
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Snapshots the disk of each running server. Returns a fleet of the copies, whose flags list only
/// their own addresses.
fn copy_disks(fleet: &Fleet, name: &str) -> Fleet {
    let mut copies = Fleet::new(name, fleet.dialect);
    for server in ALL {
        copies.new_voter();
        copy_disk(fleet, server, &copies.data_dir(server));
    }
    copies
}

fn copy_disk(fleet: &Fleet, server: usize, to: &Path) {
    send(fleet.pid(server), Signal::STOP);
    fleet.retry("all threads have stopped", || {
        for task in fs::read_dir(format!("/proc/{}/task", fleet.pid(server))).unwrap() {
            let stat = fs::read_to_string(task.unwrap().path().join("stat")).unwrap_or_default();
            if !stat.contains(") T ") {
                return Err(stat);
            }
        }
        Ok(())
    });
    output(Command::new("cp"), &["-a", text(&fleet.data_dir(server)), text(to)]).ok();
    send(fleet.pid(server), Signal::CONT);
}

fn assert_rejected(copies: &mut Fleet, server: usize) {
    let code = copies.wait_for_exit(server);
    let log = copies.log(server);
    assert!(code == Some(1) && log.contains("is a copy"), "{code:?}: {log}");
    assert!(!log.contains("ready to serve"), "{log}");
}

/// Regression test: the copies were accepted, the real peer connections broke several times a
/// second, and `doctor` reported nothing.
#[test]
#[ignore = "long"]
fn copies_of_all_disks_are_rejected_and_reported_while_the_cluster_is_running() {
    let fleet = three_servers("originals", &etcd::DIALECT);
    let mut copies = copy_disks(&fleet, "copies");
    wait_until_recorded(&fleet);
    let before = members(&fleet);
    for server in ALL {
        copies.start(server);
    }
    for server in ALL {
        assert_rejected(&mut copies, server);
    }
    wait_for_doctor(&fleet, 1, "a copy of");
    assert_serves(&fleet);
    assert_eq!(members(&fleet), before);
}

/// The original member is down and its peers have restarted, so only their persisted state shows
/// that the copy is stale.
#[test]
#[ignore = "long"]
fn a_stale_copy_is_rejected_at_every_start_and_its_member_can_still_move() {
    let mut fleet = three_servers("stale-original", &etcd::DIALECT);
    let mut copies = copy_disks(&fleet, "stale-copy");
    fleet.write_without(&[3]);
    fleet.write();
    stop_all(&mut fleet);
    fleet.start_until_ready(&[1, 2]);
    copies.start(3);
    assert_rejected(&mut copies, 3);
    wait_for_doctor(&fleet, 1, "a copy of");

    fleet.change_ip(3);
    fleet.start(3);
    assert_serves(&fleet);

    // With the cluster stopped, no peer can reject the copy.
    drop(fleet);
    copies.start(3);
    assert_rejected(&mut copies, 3);

    // The printed command turns the copy into a separate cluster, and can be run twice.
    let log = copies.log(3);
    let (_, advice) = log.rsplit_once("from this data: trimaran ").unwrap();
    for _ in 0..2 {
        let recovery = perform(command(), advice.lines().next().unwrap());
        assert!(!recovery.err.contains("very old"), "{recovery:?}");
        recovery.ok();
        copies.start_until_ready(&[3]);
        copies.stop(3, Signal::TERM);
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn a_copy_that_reaches_only_the_peers_of_its_running_member_is_rejected_and_reported() {
    in_namespaces("", |_| {
        let network = Network::new(4);
        network.shape(vec![(3, 4), (4, 3)], Shape { cut: true, ..Shape::default() });
        let mut fleet = three_in_network("hidden-original");
        // Wait until the member has nothing more to write, so that the copy is usually up to date.
        trimaran::call(&fleet, 3, "status --wait");
        let copy = fleet.new_voter();
        copy_disk(&fleet, 3, &fleet.data_dir(copy));
        let mut command = etcd::with_identity(etcd::own_server(&fleet, copy), &fleet, copy);
        command.arg("--name=n3");
        fleet.start_with(copy, command);
        assert_rejected(&mut fleet, copy);
        fleet.destroy(copy);
        wait_for_doctor(&fleet, 1, "a copy of");
        assert_serves(&fleet);
    });
}
