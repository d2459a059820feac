//! A node that cannot obey its configuration safely prints a command. These tests run that command as it is printed.

use super::{
    assert_serves, stop_all, three_servers, wait_for_doctor, wait_until_logged, wait_until_recorded,
};
use crate::harness::{Output, run};
use crate::lifecycle::fleet::{Dialect, Fleet};
use crate::lifecycle::{consul, etcd, trimaran, zookeeper};
use rustix::process::Signal;

const AS_ROOT: &str = "--user=root:secret";

/// The command with this verb, which the first server's log and `doctor` must both advise.
fn wait_for_remedy(fleet: &Fleet, flags: &[&str], verb: &str) -> String {
    wait_until_logged(fleet, 1, verb);
    let remedy = find_command(&wait_for_doctor(fleet, 1, flags, verb), verb);
    assert_eq!(find_command(&fleet.log(1), verb), remedy);
    remedy
}

/// A command follows `try: `, and ends with its line, with its field of the log or at a semicolon. Returns its arguments.
fn find_command(text: &str, verb: &str) -> String {
    for line in text.lines() {
        let Some((_, advice)) = line.split_once("try: ") else { continue };
        for clause in advice.split([';', '"']) {
            if let Some((_, arguments)) = clause.split_once("trimaran ")
                && arguments.contains(verb)
            {
                return arguments.trim().to_owned();
            }
        }
    }
    panic!("no command with {verb:?} is advised:\n{text}");
}

fn perform(remedy: &str, flags: &[&str]) -> Output {
    let words = shlex::split(remedy).expect("a shell can read it");
    run(&Vec::from_iter(words.iter().map(String::as_str).chain(flags.iter().copied())))
}

/// The third server is lost and the first one moves. The second is down meanwhile, and its flags have the old address.
fn move_without_a_witness(fleet: &mut Fleet) {
    for server in [2, 1, 3] {
        fleet.stop(server, Signal::TERM);
    }
    fleet.start(2);
    fleet.change_ip(1);
    fleet.start(1);
    fleet.destroy(3);
}

fn assert_first_waits(fleet: &Fleet) {
    fleet.assert_runs(1);
    assert!((fleet.dialect.probe)(fleet, 1).is_err(), "{}", fleet.log(1));
}

#[test]
#[ignore = "long"]
fn a_moved_node_without_a_witness_waits_for_the_member_update_that_it_prints() {
    let mut fleet = three_servers("no-witness", &etcd::DIALECT);
    move_without_a_witness(&mut fleet);
    let remedy = wait_for_remedy(&fleet, &[], "member update");
    assert_first_waits(&fleet);
    perform(&remedy, &[]).ok();
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
}

#[test]
#[ignore = "long"]
fn with_authentication_only_an_administrator_admits_a_waiting_node() {
    let mut fleet = three_servers("no-witness-users", &etcd::DIALECT);
    for line in ["user add root:secret", "user add guest:secret", "auth enable"] {
        trimaran::attempt(&fleet, 1, line).expect(line);
    }
    move_without_a_witness(&mut fleet);
    let remedy = wait_for_remedy(&fleet, &[AS_ROOT], "member update");
    for flags in [&[][..], &["--user=root:wrong"], &["--user=guest:secret"]] {
        let refusal = perform(&remedy, flags);
        assert_ne!(refusal.code, Some(0), "{flags:?}: {refusal:?}");
    }
    assert_first_waits(&fleet);
    perform(&remedy, &[AS_ROOT]).ok();
    trimaran::call(&fleet, 1, &format!("{AS_ROOT} put key value"));
}

#[test]
#[ignore = "long"]
fn an_ensemble_that_a_file_shrinks_to_one_server_prints_the_command_that_does_it() {
    shrink_to_one("shrunk-ensemble", &zookeeper::DIALECT);
}

#[test]
#[ignore = "long"]
fn a_consul_server_that_now_expects_only_itself_prints_the_command_that_does_it() {
    shrink_to_one("shrunk-consul", &consul::DIALECT);
}

fn shrink_to_one(name: &str, dialect: &'static Dialect) {
    let mut fleet = three_servers(name, dialect);
    stop_all(&mut fleet);
    fleet.destroy(2);
    fleet.destroy(3);
    // The start line becomes that of a lone founder.
    fleet.is_founded = false;
    fleet.start(1);
    let remedy = wait_for_remedy(&fleet, &[], "unsafe-recover");
    assert_first_waits(&fleet);
    fleet.stop(1, Signal::INT);
    perform(&remedy, &[]).ok();
    fleet.start(1);
    assert_serves(&fleet);
}
