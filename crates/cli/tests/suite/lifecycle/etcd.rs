//! The etcd operator workflow: `etcdctl member`, `--initial-cluster-state existing` and `/health`.

use super::fleet::{Attempt, Dialect, Fleet, Move, Step, VOTERS_MAX, fetch, run_tool};
use super::moves;
use crate::as_etcd::called;
use crate::chaos::stores;
use crate::harness::network::Network;
use crate::harness::{self, program, with_clean_env};
use std::process::Command;

pub(crate) const DIALECT: Dialect = Dialect {
    name: "etcd",
    stores: &[stores::DEFAULT],
    losses_max: usize::MAX,
    command,
    probe: |fleet, server| fetch(&fleet.client_url(server), "/health").map(drop),
    prepare: |_| (),
    relocate,
    steps: &[
        Step { name: "add", voters: 1..=VOTERS_MAX - 1, weight: 3, run: add },
        Step { name: "add and promote", voters: 1..=VOTERS_MAX - 1, weight: 3, run: add_learner },
        Step { name: "remove", voters: 2..=VOTERS_MAX, weight: 4, run: remove },
        Step { name: "stop and remove", voters: 3..=VOTERS_MAX, weight: 2, run: remove_stopped },
        Step { name: "empty", voters: 3..=VOTERS_MAX, weight: 2, run: replace_disk },
        // The other members must form a quorum while a member is unreachable at its peer URL.
        Step { voters: 3..=VOTERS_MAX, ..moves::ONE },
        Step { voters: 3..=VOTERS_MAX, ..moves::SWAP },
        Step { voters: 3..=VOTERS_MAX, ..moves::ALL },
    ],
};

/// The same workflow, run against real etcd.
pub(crate) const REAL: Dialect = Dialect { name: "real-etcd", command: real_command, ..DIALECT };

/// The errors returned when `member add`, `promote` or `remove` is repeated.
pub(crate) const ADDED: &str = "Peer URLs already exists";
pub(crate) const PROMOTED: &str = "can only promote a learner member\n";
const REMOVED: &str = "member not found";

fn command(fleet: &Fleet, server: usize) -> Command {
    let program =
        if fleet.is_in_network { own_server(fleet, server) } else { called("etcd", &fleet.dir) };
    with_initial_cluster(program, fleet, server)
}

fn real_command(fleet: &Fleet, server: usize) -> Command {
    let program = std::env::var("TRIMARAN_ETCD").unwrap_or_else(|_| "etcd".to_owned());
    with_initial_cluster(with_clean_env(Command::new(program)), fleet, server)
}

/// Returns a `trimaran server` command for this server.
pub(crate) fn own_server(fleet: &Fleet, server: usize) -> Command {
    let mut command = Command::new(program());
    if fleet.is_in_network {
        command = Network::at(server);
        command.arg(program());
    }
    command.args(["server", "--insecure"]);
    with_clean_env(command)
}

/// Adds the flags for a server's name, directory, addresses and certificate.
pub(crate) fn with_identity(mut command: Command, fleet: &Fleet, server: usize) -> Command {
    let client = fleet.client_url(server);
    let peer = peer_url(fleet, server);
    command.arg(format!("--name=n{server}")).arg("--data-dir").arg(fleet.data_dir(server));
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    with_certificate(command, fleet, server)
}

/// Adds the peer TLS flags if the fleet uses TLS.
pub(crate) fn with_certificate(mut command: Command, fleet: &Fleet, server: usize) -> Command {
    if fleet.has_tls {
        let stem = fleet.certificate(server);
        command.arg(format!("--peer-cert-file={stem}.crt"));
        command.arg(format!("--peer-key-file={stem}.key"));
        command.arg("--peer-trusted-ca-file").arg(fleet.dir.join("ca.crt"));
    }
    command
}

fn with_initial_cluster(mut command: Command, fleet: &Fleet, server: usize) -> Command {
    let members: Vec<_> =
        fleet.voters.iter().map(|it| format!("n{it}={}", peer_url(fleet, *it))).collect();
    let state = if fleet.is_bootstrapped { "existing" } else { "new" };
    command.args(["--initial-cluster", &members.join(","), "--initial-cluster-state", state]);
    with_identity(command, fleet, server)
}

pub(crate) fn peer_url(fleet: &Fleet, server: usize) -> String {
    let scheme = if fleet.has_tls { "https" } else { "http" };
    format!("{scheme}://{}", fleet.peer_address(server))
}

pub(crate) fn etcdctl(url: &str, line: &str) -> Attempt<String> {
    run_tool(harness::etcdctl(), &format!("--endpoints {url} {line}"))
}

/// Retries `etcdctl member LINE` on a server until it succeeds or fails with the error `done`.
fn change_members(fleet: &Fleet, at: usize, line: &str, done: &str) {
    fleet.retry_change(&format!("etcdctl member {line}, at n{at}"), done, || {
        etcdctl(&fleet.client_url(at), &format!("member {line}"))
    });
}

pub(crate) fn member_id(fleet: &Fleet, at: usize, server: usize) -> String {
    fleet.retry(&format!("find the id of n{server}"), || {
        let list = etcdctl(&fleet.client_url(at), "member list")?;
        let line = list.lines().find(|it| it.contains(&peer_url(fleet, server)));
        line.and_then(|it| it.split(',').next()).map(str::to_owned).ok_or(list)
    })
}

pub(crate) fn add_member(fleet: &mut Fleet, server: usize, flags: &str) {
    let at = fleet.pick_other(server);
    let line = format!("add n{server} --peer-urls {} {flags}", peer_url(fleet, server));
    change_members(fleet, at, line.trim_end(), ADDED);
}

pub(crate) fn promote_member(fleet: &mut Fleet, server: usize) {
    let at = fleet.pick_other(server);
    change_members(fleet, at, &format!("promote {}", member_id(fleet, at, server)), PROMOTED);
}

pub(crate) fn remove_member(fleet: &mut Fleet, server: usize) {
    let at = fleet.pick_other(server);
    change_members(fleet, at, &format!("remove {}", member_id(fleet, at, server)), REMOVED);
}

pub(crate) fn add(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    add_member(fleet, server, "");
    fleet.start_until_ready(&[server]);
}

fn add_learner(fleet: &mut Fleet) {
    let server = fleet.new_voter();
    add_member(fleet, server, "--learner");
    fleet.start(server);
    promote_member(fleet, server);
}

fn remove(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    remove_member(fleet, server);
    fleet.destroy(server);
}

fn remove_stopped(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.destroy(server);
    remove_member(fleet, server);
}

/// Replaces a server's disk. etcd only accepts a wiped server as a new member.
fn replace_disk(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.empty(server);
    remove_member(fleet, server);
    add_member(fleet, server, "");
    fleet.start_until_ready(&[server]);
}

/// Moves servers one at a time, because etcd requires `member update` and therefore a quorum. A
/// swap goes through a third address.
fn relocate(fleet: &mut Fleet, moves: &[Move]) {
    for Move { server, ip } in moves {
        if let Some(occupant) = fleet.voters.iter().copied().find(|it| fleet.ip(*it) == *ip) {
            let spare = fleet.new_ip();
            update_member(fleet, occupant, &spare);
        }
        update_member(fleet, *server, ip);
    }
}

fn update_member(fleet: &mut Fleet, server: usize, ip: &str) {
    let at = fleet.pick_other(server);
    let id = member_id(fleet, at, server);
    fleet.set_ip(server, ip);
    let line = format!("update {id} --peer-urls {}", peer_url(fleet, server));
    change_members(fleet, at, &line, ADDED);
    fleet.start_until_ready(&[server]);
}
