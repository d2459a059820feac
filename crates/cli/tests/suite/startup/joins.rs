//! Tests that a join that cannot succeed leaves no member behind and can be interrupted.

use super::{assert_serves, members, wait_until_logged};
use crate::harness::{send, with_clean_env};
use crate::lifecycle::fleet::{Fleet, SERVER_NAME};
use crate::lifecycle::trimaran;
use crate::tls::certs;
use rustix::process::Signal;
use std::fs;
use std::process::Command;

fn assert_initial_member_is_alone(fleet: &Fleet) {
    let list = members(fleet);
    assert_eq!(list.lines().count(), 1, "{list}");
}

/// Regression test: the failed join left an unnamed member behind.
#[test]
#[ignore = "long"]
fn a_join_with_a_wrong_certificate_leaves_no_member() {
    let mut fleet = Fleet::new("join-certificate", &trimaran::DIALECT);
    fleet.has_tls = true;
    fleet.bootstrap(1);
    let server = fleet.new_voter();
    let other = fleet.dir.join("other");
    certs(&other, &["init"]).ok();
    certs(&other, &["node", "n2", &fleet.ip(server), SERVER_NAME]).ok();
    // The joining node trusts both CAs, so only the existing member can detect the problem.
    let authorities = [&fleet.dir, &other].map(|dir| fs::read(dir.join("ca.crt")).unwrap());
    fs::write(other.join("both.crt"), authorities.concat()).unwrap();
    let mut command = trimaran::command(&fleet, server);
    command.current_dir(other).arg("--peer-trusted-ca-file=both.crt");
    command.args(["--peer-cert-file=n2.crt", "--peer-key-file=n2.key"]);
    fleet.start_with(server, command);
    wait_until_logged(&fleet, server, "certificate");
    fleet.stop(server, Signal::TERM);
    assert_initial_member_is_alone(&fleet);

    fleet.start(server);
    assert_serves(&fleet);
}

/// Regression test: the failed join left an unnamed member behind.
#[test]
#[ignore = "needs mount namespaces"]
fn a_join_on_a_full_disk_leaves_no_member() {
    let mut fleet = Fleet::new("join-full", &trimaran::DIALECT);
    fleet.bootstrap(1);
    let server = fleet.new_voter();
    fs::create_dir(fleet.dir.join("disk")).unwrap();
    // The second disk is large enough for the small files, but not for a log.
    for size in ["4k", "64k"] {
        let script =
            format!(r#"mount -t tmpfs -o size={size} tmpfs disk && echo > disk/used && exec "$@""#);
        let node = trimaran::command(&fleet, server);
        let mut command = with_clean_env(Command::new("unshare"));
        command.args(["--map-root-user", "--mount", "sh", "-c", &script, "sh"]);
        command.arg(node.get_program()).args(node.get_args());
        command.arg("--data-dir=disk/data").current_dir(&fleet.dir);
        fleet.start_with(server, command);
        wait_until_logged(&fleet, server, "No space left");
        assert_eq!(fleet.wait_for_exit(server), Some(1));
        assert_initial_member_is_alone(&fleet);
    }
}

/// Regression test: the node had not installed a signal handler yet, and PID 1 in a container
/// ignores signals that it does not handle.
#[test]
#[ignore = "long"]
fn a_node_that_is_waiting_to_join_stops_on_sigterm() {
    let mut fleet = Fleet::new("join-signal", &trimaran::DIALECT);
    let _never_started = fleet.new_voter();
    let server = fleet.new_voter();
    fleet.start(server);
    wait_until_logged(&fleet, server, "cannot join the cluster yet");
    send(fleet.pid(server), Signal::TERM);
    assert_eq!(fleet.wait_for_exit(server), Some(0));
}
