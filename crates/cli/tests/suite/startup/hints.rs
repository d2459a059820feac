//! A node that cannot safely follow its configuration prints a command that fixes the problem.
//! These tests run that command verbatim.

use super::{
    assert_serves, stop_all, three_in_network, three_servers, wait_for_doctor, wait_until_logged,
    wait_until_recorded,
};
use crate::harness::network::{Network, in_namespaces};
use crate::harness::{Output, command, output, program, text, with_clean_env};
use crate::lifecycle::fleet::{Dialect, Fleet};
use crate::lifecycle::{consul, etcd, trimaran, zookeeper};
use rustix::process::Signal;
use std::fs::{self, File};
use std::io;
use std::process::Command;
use std::time::{Duration, Instant};

/// Waits until both `doctor` and the first server's log suggest a command that contains `part`, and
/// returns it.
fn wait_for_hint(fleet: &Fleet, part: &str) -> String {
    wait_until_logged(fleet, 1, part);
    let hint = find_command(&wait_for_doctor(fleet, 1, part), part);
    assert_eq!(find_command(&fleet.log(1), part), hint);
    hint
}

/// Finds the suggested command that contains `part`, and returns its arguments. A command follows
/// `try: `, and ends at a semicolon or at the end of the line or log field.
pub(crate) fn find_command(text: &str, part: &str) -> String {
    for line in text.lines() {
        let Some((_, advice)) = line.split_once("try: ") else { continue };
        for clause in advice.split([';', '"']) {
            if let Some((_, arguments)) = clause.split_once("trimaran ")
                && arguments.contains(part)
            {
                return arguments.trim().to_owned();
            }
        }
    }
    panic!("no command containing {part:?} is suggested:\n{text}");
}

pub(super) fn perform(program: Command, hint: &str) -> Output {
    let words = shlex::split(hint).expect("valid shell syntax");
    output(program, &Vec::from_iter(words.iter().map(String::as_str)))
}

/// Stops the first server and destroys the third. The second is down at the time, so it observes
/// neither event.
fn stop_without_a_witness(fleet: &mut Fleet) {
    for server in [2, 1, 3] {
        fleet.stop(server, Signal::TERM);
    }
    fleet.start(2);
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
    stop_without_a_witness(&mut fleet);
    fleet.change_ip(1);
    fleet.start(1);
    let hint = wait_for_hint(&fleet, "member update");
    assert_first_waits(&fleet);
    perform(command(), &hint).ok();
    // The successful response guarantees that the admission is durable.
    fleet.kill(1);
    fleet.start(1);
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
}

/// Regression test: logging in requires a quorum, so `doctor` only printed "no leader".
#[test]
#[ignore = "needs network namespaces"]
fn with_authentication_the_printed_member_update_works_only_on_the_local_machine() {
    in_namespaces("", |_| {
        let _network = Network::new(3);
        let mut fleet = three_in_network("no-witness-users");
        let on_its_machine = || {
            let mut command = with_clean_env(Network::at(1));
            command.arg(program());
            command
        };
        // The log only records that an entry is committed when a later entry is appended.
        for line in
            ["ctl user add root:secret", "auth enable", "--user=root:secret ctl role add later"]
        {
            perform(on_its_machine(), &format!("--endpoints {} {line}", fleet.client_url(1))).ok();
        }
        stop_without_a_witness(&mut fleet);
        let url = format!("http://{}:8400", fleet.ip(1));
        let mut moved = etcd::with_identity(etcd::own_server(&fleet, 1), &fleet, 1);
        moved.args(["--listen-peer-urls", &url, "--initial-advertise-peer-urls", &url]);
        fleet.start_with(1, moved);
        wait_until_logged(&fleet, 1, "member update");
        let hint = find_command(&fleet.log(1), "member update");
        let at = format!("--endpoints {} --command-timeout=1s", fleet.client_url(1));
        for line in ["doctor", "status", "--user=root:secret doctor"] {
            let report = fleet.retry(line, || {
                let report = perform(on_its_machine(), &format!("{at} {line}"));
                let report = report.out + &report.err;
                if report.contains("member update") { Ok(report) } else { Err(report) }
            });
            assert_eq!(find_command(&report, "member update"), hint);
        }
        let for_stranger = perform(command(), &format!("{at} doctor"));
        assert!(!format!("{for_stranger:?}").contains("has moved"), "{for_stranger:?}");

        let rejection = perform(command(), &hint);
        assert_eq!(rejection.code, Some(1), "{rejection:?}");
        assert_first_waits(&fleet);
        perform(on_its_machine(), &hint).ok();
        trimaran::call(&fleet, 1, "--user=root:secret put key value");
    });
}

#[test]
#[ignore = "needs mount namespaces"]
fn a_node_that_moves_with_a_full_disk_reports_it_and_serves_once_it_has_space() {
    in_namespaces("", |_| {
        let _loopback = Network::new(0);
        let mut fleet = Fleet::new("moved-full", &etcd::DIALECT);
        let disk = fleet.data_dir(1);
        fs::create_dir(&disk).unwrap();
        output(Command::new("mount"), &["-t", "tmpfs", "-osize=24m", "tmpfs", text(&disk)]).ok();
        fleet.bootstrap(3);
        fleet.change_ip(1);
        let filler = disk.join(".filler");
        io::copy(&mut io::repeat(0), &mut File::create(&filler).unwrap()).unwrap_err();
        fleet.start(1);
        wait_until_logged(&fleet, 1, "No space left");
        wait_for_doctor(&fleet, 1, "cannot store its new address");
        assert_first_waits(&fleet);
        assert!(!trimaran::attempt(&fleet, 2, "ctl member list").unwrap().contains(&fleet.ip(1)));
        fs::remove_file(filler).unwrap();
        assert_serves(&fleet);
        wait_until_recorded(&fleet);
    });
}

#[test]
#[ignore = "long"]
fn an_ensemble_configured_down_to_one_server_prints_the_command_to_shrink_it() {
    shrink_to_one("shrunk-ensemble", &zookeeper::DIALECT);
}

#[test]
#[ignore = "long"]
fn a_consul_server_that_now_expects_only_itself_prints_the_command_to_shrink() {
    shrink_to_one("shrunk-consul", &consul::DIALECT);
}

fn shrink_to_one(name: &str, dialect: &'static Dialect) {
    let mut fleet = three_servers(name, dialect);
    stop_all(&mut fleet);
    fleet.destroy(2);
    fleet.destroy(3);
    // Switch to the command line of a single initial member.
    fleet.is_bootstrapped = false;
    fleet.start(1);
    let hint = wait_for_hint(&fleet, "--in-place");
    assert_first_waits(&fleet);
    fleet.stop(1, Signal::INT);
    perform(command(), &hint).ok();
    fleet.start(1);
    assert_serves(&fleet);
}

/// Regression test: the suggested command used the node's name, which the cluster did not know yet.
#[test]
#[ignore = "long"]
fn a_node_that_moves_before_it_can_vote_prints_how_to_start_over() {
    let mut fleet = three_servers("moved-early", &etcd::DIALECT);
    let new = fleet.new_voter();
    etcd::add_member(&mut fleet, new, "--learner");
    etcd::member_id(&fleet, 1, new);
    fleet.kill(2);
    fleet.kill(3);
    fleet.start(new);
    fleet.retry("the server is running", || trimaran::attempt(&fleet, new, "ctl endpoint status"));
    fleet.change_ip(new);
    fleet.start(new);
    wait_until_logged(&fleet, new, "before it became a voter");
    let hint = find_command(&fleet.log(new), "member update");
    fleet.empty(new);
    fleet.start_until_ready(&[2, 3]);
    trimaran::call(&fleet, 1, &hint);
    fleet.start(new);
    etcd::promote_member(&mut fleet, new);
    assert_serves(&fleet);
}

/// Regression test: a brief DNS failure replaced the host name with the listener's address.
#[test]
#[ignore = "needs network namespaces"]
fn a_member_keeps_an_unresolvable_host_name_until_it_advertises_an_address() {
    in_namespaces("", |_| {
        let _network = Network::new(1);
        let mut fleet = Fleet::new("unresolved", &etcd::DIALECT);
        fleet.is_in_network = true;
        fleet.new_voter();
        let restart = |fleet: &mut Fleet, flags: &[&str]| {
            fleet.kill(1);
            let mut server = etcd::own_server(fleet, 1);
            server.args(["--name=n1", "--data-dir", text(&fleet.data_dir(1))]);
            server.args(["--listen-client-urls", &fleet.client_url(1)]);
            server.args(["--listen-peer-urls", &etcd::peer_url(fleet, 1)]).args(flags);
            fleet.start_with(1, server);
        };
        let unresolvable = "--initial-advertise-peer-urls=http://n1.invalid:8300";
        restart(&mut fleet, &[unresolvable, "--init"]);
        fleet.wait_for_init(1);
        restart(&mut fleet, &[unresolvable]);
        trimaran::call(&fleet, 1, "put key value");
        restart(&mut fleet, &[]);
        let url = etcd::peer_url(&fleet, 1);
        wait_for_doctor(&fleet, 1, &format!("restart it with --initial-advertise-peer-urls {url}"));
        restart(&mut fleet, &["--initial-advertise-peer-urls", &url]);
        trimaran::call(&fleet, 1, "put key value");
        wait_until_recorded(&fleet);
    });
}

/// Regression test: `doctor` only suggested starting the members, which were all running.
#[test]
#[ignore = "long"]
fn a_cluster_whose_majority_was_wiped_explains_how_to_start_over() {
    let mut fleet = three_servers("reset", &etcd::DIALECT);
    fleet.is_bootstrapped = false;
    fleet.empty(1);
    fleet.empty(2);
    fleet.start(1);
    fleet.start(2);
    wait_for_doctor(&fleet, 1, "wipe all their data directories before starting");
    for server in super::ALL {
        fleet.empty(server);
    }
    fleet.start_until_ready(&super::ALL);
    fleet.write();
}

/// Regression test: the first member's flags list no other members, so it suggested
/// `recover quorum` when it was restarted without its peers.
#[test]
#[ignore = "long"]
fn the_first_member_of_a_grown_cluster_reports_that_it_is_isolated() {
    let mut fleet = Fleet::new("grown-cut-off", &trimaran::DIALECT);
    fleet.bootstrap(1);
    let first_command = trimaran::command(&fleet, 1);
    crate::lifecycle::fleet::join(&mut fleet);
    crate::lifecycle::fleet::join(&mut fleet);
    stop_all(&mut fleet);
    fleet.start_with(1, first_command);
    wait_until_logged(&fleet, 1, "waiting for voters");
    // A node logs its own suggestion after ten seconds without a leader.
    let started = Instant::now();
    loop {
        let is_last = started.elapsed() > Duration::from_secs(10);
        // The list may not include n3, because n1 may have stopped before recording that the last
        // join was committed.
        let report = wait_for_doctor(&fleet, 1, "n1 is cut off from n2");
        assert!(!report.contains("recover quorum"), "{report}");
        if is_last {
            break;
        }
    }
}
