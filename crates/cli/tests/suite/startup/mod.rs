//! Tests how a real process starts: it bootstraps, joins, restarts at another address, or is
//! rejected as a copy. The tests use the fleets and command lines from `lifecycle`.

mod addresses;
mod admission;
mod certificates;
mod copies;
pub(crate) mod hints;
mod initial_members;
mod joins;
mod replacements;
mod standalone;
mod standbys;

use crate::harness::{lives, run};
use crate::lifecycle::fleet::{Dialect, Fleet};
use crate::lifecycle::{etcd, trimaran};
use rustix::process::Signal;

const ALL: [usize; 3] = [1, 2, 3];

/// Starts three initial members, each of which has the script's data.
fn three_servers(name: &str, dialect: &'static Dialect) -> Fleet {
    let mut fleet = Fleet::new(name, dialect);
    fleet.bootstrap(3);
    for server in ALL {
        fleet.wait_for_data(server);
    }
    fleet
}

/// Starts three initial members with etcd flags, on the first hosts of the test's network.
fn three_in_network(name: &str) -> Fleet {
    let mut fleet = Fleet::new(name, &etcd::DIALECT);
    fleet.is_in_network = true;
    fleet.bootstrap(3);
    fleet
}

fn stop_all(fleet: &mut Fleet) {
    for server in fleet.voters.clone() {
        fleet.stop(server, Signal::INT);
    }
}

/// Waits until every voter is ready and has the old data, and the cluster accepts writes.
fn assert_serves(fleet: &Fleet) {
    for server in &fleet.voters {
        fleet.wait_until_ready(*server);
        fleet.wait_for_data(*server);
    }
    fleet.write_to(fleet.dialect.stores[0]);
}

/// Returns the output of `member list`.
fn members(fleet: &Fleet) -> String {
    fleet.retry("member list", || trimaran::attempt(fleet, fleet.voters[0], "ctl member list"))
}

/// Waits until the cluster lists each voter with its current peer and client URLs.
fn wait_until_recorded(fleet: &Fleet) {
    fleet.retry("the addresses are recorded", || {
        let list = members(fleet);
        for server in fleet.voters.iter().copied() {
            // Each member name ends with its server number.
            let entry = format!(
                "{server}, {}, {}",
                etcd::peer_url(fleet, server),
                fleet.client_url(server)
            );
            if !list.contains(&entry) {
                return Err(list);
            }
        }
        Ok(())
    });
}

fn wait_until_logged(fleet: &Fleet, server: usize, part: &str) {
    fleet.retry(&format!("n{server} logs {part:?}"), || {
        let was_running = lives(fleet.pid(server));
        let log = fleet.log(server);
        if log.contains(part) {
            return Ok(());
        }
        assert!(was_running, "n{server} has exited:\n{log}");
        Err(log)
    });
}

/// Repeats `doctor` until it prints `part`, and returns that output.
fn wait_for_doctor(fleet: &Fleet, at: usize, part: &str) -> String {
    fleet.retry(&format!("doctor prints {part:?} at n{at}"), || {
        let output = run(&["--endpoints", &fleet.client_url(at), "doctor"]);
        let report = output.out + &output.err;
        if report.contains(part) { Ok(report) } else { Err(report) }
    })
}
