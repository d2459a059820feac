//! The native operator workflow, with a sharded keyspace: `--join`, `member`,
//! `member maintenance --drain`, `/readyz` and `status --wait`.

use super::etcd::{self, ADDED, PROMOTED, peer_url};
use super::fleet::{self, Attempt, Dialect, Fleet, SERVER_NAME, Step, VOTERS_MAX, fetch, run_tool};
use super::moves;
use crate::chaos::stores::{self, NAME};
use crate::harness;
use std::process::Command;

/// The number of replicas per shard, if there are enough members.
const REPLICAS: usize = 3;
/// The error returned when `member remove NAME` is repeated.
const REMOVED: &str = "does not exist";

pub(crate) const DIALECT: Dialect = Dialect {
    name: "trimaran",
    stores: &[stores::DEFAULT, stores::SHARDED],
    losses_max: REPLICAS / 2,
    command,
    probe: |fleet, server| fetch(&fleet.client_url(server), "/readyz").map(drop),
    prepare: |fleet| call(fleet, 1, &format!("keyspace create {NAME} --shards 3 --replicas 1")),
    relocate: moves::restart_elsewhere,
    steps: &[
        Step { name: "join", voters: 1..=VOTERS_MAX - 1, weight: 4, run: join },
        Step { name: "add and promote", voters: 1..=VOTERS_MAX - 1, weight: 2, run: add_learner },
        Step { name: "remove", voters: 2..=VOTERS_MAX, weight: 4, run: remove },
        Step { name: "stop and remove", voters: 4..=VOTERS_MAX, weight: 2, run: remove_stopped },
        Step { name: "drain", voters: 4..=VOTERS_MAX, weight: 2, run: drain },
        Step { name: "empty", voters: 3..=VOTERS_MAX, weight: 3, run: fleet::replace_disk },
        Step { name: "replace", voters: 3..=VOTERS_MAX, weight: 1, run: replace },
        moves::ONE,
        moves::SWAP,
        moves::ALL,
    ],
};

pub(crate) fn command(fleet: &Fleet, server: usize) -> Command {
    let mut command = etcd::with_identity(etcd::own_server(fleet, server), fleet, server);
    if fleet.has_tls {
        command.args(["--peer-cert-allowed-hostname", SERVER_NAME]);
    }
    let others: Vec<_> = fleet.others(server).iter().map(|it| fleet.client_url(*it)).collect();
    if !others.is_empty() {
        command.args(["--join", &others.join(",")]);
    }
    command
}

pub(crate) fn attempt(fleet: &Fleet, at: usize, line: &str) -> Attempt<String> {
    run_tool(harness::command(), &format!("--endpoints {} {line}", fleet.client_url(at)))
}

pub(crate) fn call(fleet: &Fleet, at: usize, line: &str) {
    fleet.retry(&format!("trimaran {line}, at n{at}"), || attempt(fleet, at, line));
}

/// Retries `trimaran member VERB SERVER` until it succeeds or fails with the error `done`.
fn change_member(fleet: &mut Fleet, verb: &str, server: usize, done: &str) {
    let at = fleet.pick_other(server);
    let line = format!("member {verb} n{server}");
    fleet.retry_change(&format!("trimaran {line}, at n{at}"), done, || attempt(fleet, at, &line));
}

/// Changes the replica count and waits for the change to finish. `keyspace set` returns as soon as
/// the copy has started.
fn set_replicas(fleet: &mut Fleet, count: usize) {
    let at = fleet.pick_voter();
    call(fleet, at, &format!("keyspace set {NAME} --replicas {count}"));
    call(fleet, at, "status --wait");
}

fn raise_replicas(fleet: &mut Fleet) {
    if fleet.voters.len() <= REPLICAS {
        set_replicas(fleet, fleet.voters.len());
    }
}

fn join(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    fleet.start(server);
    if fleet.prng.chance(1, 2) {
        call(fleet, server, "status --wait");
    } else {
        fleet.wait_until_ready(server);
    }
    raise_replicas(fleet);
}

fn add_learner(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    let add = format!("add --learner --peer-urls {}", peer_url(fleet, server));
    change_member(fleet, &add, server, ADDED);
    fleet.start(server);
    change_member(fleet, "promote", server, PROMOTED);
    raise_replicas(fleet);
}

fn remove(fleet: &mut Fleet) {
    if fleet.voters.len() <= REPLICAS {
        set_replicas(fleet, fleet.voters.len() - 1);
    }
    let server = fleet.pick_voter();
    change_member(fleet, "remove", server, REMOVED);
    fleet.destroy(server);
}

fn remove_stopped(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.destroy(server);
    change_member(fleet, "remove", server, REMOVED);
}

/// Drains a server. No shard depends on it afterwards, so a second server may fail along with it if
/// there are enough voters.
fn drain(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    let at = fleet.pick_voter();
    let mut victims = vec![server];
    if fleet.voters.len() == VOTERS_MAX {
        victims.push(fleet.pick_other(server));
    }
    call(fleet, at, &format!("member maintenance --drain n{server}"));
    fleet.write_without(&victims);
    call(fleet, at, &format!("member activate n{server}"));
}

fn replace(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.destroy(server);
    fleet::join(fleet);
    // In a larger cluster, some replicas move to other members, which the new member's probe does
    // not cover.
    if fleet.voters.len() == REPLICAS {
        let victim = fleet.pick_other(fleet.started_last);
        fleet.write_without(&[victim]);
    }
    change_member(fleet, "remove", server, REMOVED);
}
