//! The ZooKeeper operator workflow: `zoo.cfg`, rolling restarts, `reconfig` and four-letter words.

use super::etcd::{own_server, with_certificate};
use super::fleet::{self, Attempt, Dialect, Fleet, Move, Step, VOTERS_MAX};
use super::moves;
use crate::chaos::stores;
use crate::ensemble::{self, RECONFIG};
use crate::harness::zookeeper::{Client, string, word};
use crate::harness::{TIMEOUT, text};
use rustix::process::Signal;
use std::fs;
use std::process::Command;

pub(crate) const DIALECT: Dialect = Dialect {
    name: "zookeeper",
    stores: &[stores::ZOOKEEPER],
    losses_max: usize::MAX,
    command: |fleet, server| command(fleet, server, PARTICIPANT),
    probe: |fleet, server| expect(fleet, server, "srvr", "Mode: "),
    prepare: |_| (),
    relocate,
    steps: &[
        Step { name: "add by reconfig", voters: 1..=VOTERS_MAX - 1, weight: 2, run: add },
        Step { name: "promote an observer", voters: 1..=VOTERS_MAX - 1, weight: 2, run: promote },
        Step { name: "remove by reconfig", voters: 2..=VOTERS_MAX, weight: 3, run: remove },
        Step { name: "stop and remove", voters: 3..=VOTERS_MAX, weight: 2, run: remove_stopped },
        Step { name: "remove and add again", voters: 2..=VOTERS_MAX, weight: 1, run: add_again },
        Step { name: "swap by reconfig", voters: 1..=VOTERS_MAX, weight: 1, run: swap },
        Step { name: "empty", voters: 3..=VOTERS_MAX, weight: 3, run: fleet::replace_disk },
        Step { name: "add by files", voters: 1..=VOTERS_MAX - 1, weight: 1, run: add_by_files },
        Step { name: "replace by files", voters: 3..=VOTERS_MAX, weight: 1, run: replace_by_files },
        moves::ONE,
        moves::SWAP,
        moves::ALL,
    ],
};

const PARTICIPANT: &str = "participant";
const OBSERVER: &str = "observer";
/// The file with the settings that are common to every `zoo.cfg`.
const TEMPLATE: &str = "template.cfg";

fn command(fleet: &Fleet, server: usize, role: &str) -> Command {
    let dir = fleet.data_dir(server);
    let mut lines = vec![template(fleet), format!("dataDir={}", text(&dir))];
    lines.push("4lw.commands.whitelist=*\nstandaloneEnabled=false".to_owned());
    for voter in &fleet.voters {
        lines.push(server_line(fleet, *voter, if *voter == server { role } else { PARTICIPANT }));
    }
    fs::create_dir_all(&dir).expect("a directory");
    fs::write(dir.join("myid"), server.to_string()).expect("a file");
    fs::write(dir.join("zoo.cfg"), lines.join("\n")).expect("a file");
    let mut command = with_certificate(own_server(fleet, server), fleet, server);
    command.args(["--listen-client-urls", &fleet.client_url(server)]);
    command.arg("--zookeeper-config").arg(dir.join("zoo.cfg"));
    command
}

fn template(fleet: &Fleet) -> String {
    fs::read_to_string(fleet.dir.join(TEMPLATE)).unwrap_or_default()
}

fn server_line(fleet: &Fleet, server: usize, role: &str) -> String {
    let port = fleet.api_port(server);
    format!("server.{server}={}:3888:{role};127.0.0.1:{port}", fleet.peer_address(server))
}

/// Succeeds if the response to a four-letter word contains `part`.
pub(crate) fn expect(fleet: &Fleet, server: usize, command: &str, part: &str) -> Attempt {
    let response = word(fleet.api_port(server), command).map_err(|error| error.to_string())?;
    if response.contains(part) { Ok(()) } else { Err(response) }
}

fn restart_in_turn(fleet: &mut Fleet, servers: Vec<usize>) {
    for server in servers {
        fleet.stop(server, Signal::TERM);
        fleet.start_until_ready(&[server]);
    }
}

/// Replaces the common settings with a rolling restart. An ensemble is reconfigured either with
/// `reconfig` or through its files, and this switches between the two.
fn set_template(fleet: &mut Fleet, settings: &str) {
    if template(fleet) != settings {
        fs::write(fleet.dir.join(TEMPLATE), settings).expect("a file");
        restart_in_turn(fleet, fleet.voters.clone());
    }
}

/// Sends a `reconfig` request directly. `zkCli.sh` is slow to exit, which would give the cluster
/// extra time and hide races.
fn reconfig(fleet: &Fleet, at: usize, joining: Option<&str>, leaving: Option<usize>) {
    let leaving = leaving.map(|it| it.to_string());
    fleet.retry(&format!("reconfig adds {joining:?} and removes {leaving:?}, at n{at}"), || {
        let client = Client::try_connect(fleet.api_port(at), 0, None, TIMEOUT);
        let mut client = client.map_err(|error| error.to_string())?;
        let describe = |code| format!("error {code}");
        client.call(100, &[&[0; 4], &string("digest"), &string("super:test")]).map_err(describe)?;
        ensemble::reconfig(&mut client, [joining, leaving.as_deref(), None], -1).map_err(describe)
    });
}

fn give_role(fleet: &mut Fleet, server: usize, role: &str) {
    let at = fleet.pick_other(server);
    reconfig(fleet, at, Some(&server_line(fleet, server, role)), None);
}

fn remove_server(fleet: &mut Fleet, server: usize) {
    let at = fleet.pick_other(server);
    reconfig(fleet, at, None, Some(server));
}

/// Starts a new server before the `reconfig` that adds it, as the ZooKeeper guide recommends.
fn start_joiner(fleet: &mut Fleet, role: &str) -> usize {
    set_template(fleet, RECONFIG);
    let server = fleet.new_voter();
    fleet.start_with(server, command(fleet, server, role));
    fleet.retry("ruok", || expect(fleet, server, "ruok", "imok"));
    server
}

fn add(fleet: &mut Fleet) {
    let server = start_joiner(fleet, PARTICIPANT);
    give_role(fleet, server, PARTICIPANT);
}

fn promote(fleet: &mut Fleet) {
    let server = start_joiner(fleet, OBSERVER);
    give_role(fleet, server, OBSERVER);
    fleet.wait_until_ready(server);
    give_role(fleet, server, PARTICIPANT);
}

fn remove(fleet: &mut Fleet) {
    set_template(fleet, RECONFIG);
    let server = fleet.pick_voter();
    remove_server(fleet, server);
    fleet.destroy(server);
}

fn remove_stopped(fleet: &mut Fleet) {
    set_template(fleet, RECONFIG);
    let server = fleet.pick_voter();
    fleet.destroy(server);
    remove_server(fleet, server);
}

/// Removes a server and adds it back with its old data directory.
fn add_again(fleet: &mut Fleet) {
    set_template(fleet, RECONFIG);
    let server = fleet.pick_voter();
    remove_server(fleet, server);
    fleet.kill(server);
    fleet.start(server);
    give_role(fleet, server, PARTICIPANT);
    fleet.wait_until_ready(server);
}

fn swap(fleet: &mut Fleet) {
    let new = start_joiner(fleet, PARTICIPANT);
    if fleet.voters.len() <= 3 {
        // A majority of the participants in the new configuration must already be members.
        give_role(fleet, new, OBSERVER);
        fleet.wait_until_ready(new);
    }
    let old = fleet.pick_other(new);
    let at = if fleet.voters.len() <= 3 { fleet.pick_other(old) } else { fleet.others(old)[0] };
    reconfig(fleet, at, Some(&server_line(fleet, new, PARTICIPANT)), Some(old));
    fleet.destroy(old);
}

/// Starts a new server, and restarts the others with files that list the current voters.
pub(crate) fn add_by_files(fleet: &mut Fleet) {
    set_template(fleet, "");
    let server = fleet.new_voter();
    fleet.start(server);
    restart_in_turn(fleet, fleet.others(server));
    fleet.wait_until_ready(server);
}

fn replace_by_files(fleet: &mut Fleet) {
    set_template(fleet, "");
    let server = fleet.pick_voter();
    fleet.destroy(server);
    add_by_files(fleet);
}

/// Moves servers and updates their addresses in all configuration files, as ZooKeeper requires.
fn relocate(fleet: &mut Fleet, moves: &[Move]) {
    set_template(fleet, "");
    let moved = moves::start_elsewhere(fleet, moves);
    let others = fleet.voters.iter().copied().filter(|it| !moved.contains(it)).collect();
    restart_in_turn(fleet, others);
    for server in moved {
        fleet.wait_until_ready(server);
    }
}
