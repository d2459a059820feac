//! The Consul operator workflow: `-retry-join`, `leave`, `force-leave`, `operator raft` and
//! autopilot health.

use super::fleet::{self, Attempt, Dialect, Fleet, Step, VOTERS_MAX, fetch, run_tool};
use super::moves;
use crate::as_etcd::{called, words};
use crate::chaos::stores;
use rustix::process::Signal;
use serde_json::Value;
use std::process::Command;

pub(crate) const DIALECT: Dialect = Dialect {
    name: "consul",
    stores: &[stores::CONSUL],
    losses_max: usize::MAX,
    command,
    probe,
    prepare: |_| (),
    relocate: moves::restart_elsewhere,
    steps: &[
        Step { name: "join", voters: 1..=VOTERS_MAX - 1, weight: 7, run: fleet::join },
        // In a smaller cluster, a server that leaves remains a member.
        Step { name: "leave", voters: 4..=VOTERS_MAX, weight: 2, run: leave },
        Step { name: "leave at SIGTERM", voters: 4..=VOTERS_MAX, weight: 2, run: terminate },
        Step { name: "force-leave", voters: 3..=VOTERS_MAX, weight: 2, run: force_leave },
        Step { name: "remove-peer", voters: 3..=VOTERS_MAX, weight: 2, run: remove_peer },
        Step { name: "empty", voters: 3..=VOTERS_MAX, weight: 3, run: fleet::replace_disk },
        Step { name: "replace", voters: 3..=VOTERS_MAX, weight: 1, run: replace },
        moves::ONE,
        moves::SWAP,
        moves::ALL,
    ],
};

/// Returns the command line of a server, without the flags that locate its cluster.
pub(crate) fn agent(fleet: &Fleet, server: usize) -> Command {
    let mut command = called("consul", &fleet.dir);
    command.args(words(&format!(
        "agent -server -node n{server} -data-dir n{server} -bind {} -http-port {} -dns-port=-1 \
         -hcl leave_on_terminate=true",
        fleet.ip(server),
        fleet.api_port(server)
    )));
    if fleet.has_tls {
        let stem = fleet.certificate(server);
        command.arg("-hcl").arg(format!(
            r#"ca_file = "ca.crt" cert_file = "{stem}.crt" key_file = "{stem}.key"
            verify_incoming = true verify_server_hostname = true"#
        ));
    }
    command
}

fn command(fleet: &Fleet, server: usize) -> Command {
    let mut command = agent(fleet, server);
    if !fleet.is_bootstrapped {
        command.arg(format!("-bootstrap-expect={}", fleet.voters.len()));
    }
    for other in fleet.others(server) {
        command.args(["-retry-join", &fleet.ip(other)]);
    }
    command
}

fn http_address(fleet: &Fleet, server: usize) -> String {
    format!("127.0.0.1:{}", fleet.api_port(server))
}

/// Checks autopilot health. Consul reports healthy even while a new server is waiting for its vote,
/// so scripts also check that the server is a voter.
fn probe(fleet: &Fleet, server: usize) -> Attempt {
    let body = fetch(&http_address(fleet, server), "/v1/operator/autopilot/health")?;
    let health: Value = serde_json::from_str(&body).expect("JSON");
    let name = format!("n{server}");
    let servers = health["Servers"].as_array().expect("a list");
    let votes = servers.iter().any(|it| it["Name"] == name && it["Voter"] == true);
    if votes { Ok(()) } else { Err(body) }
}

/// Runs the real Consul CLI against a server.
pub(crate) fn consul(fleet: &Fleet, at: usize, line: &str) -> Attempt<String> {
    let mut tool = Command::new("consul");
    tool.env("CONSUL_HTTP_ADDR", http_address(fleet, at));
    run_tool(tool, line)
}

pub(crate) fn call(fleet: &Fleet, at: usize, line: &str) {
    fleet.retry(&format!("consul {line}, at n{at}"), || consul(fleet, at, line));
}

fn leave(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    call(fleet, server, "leave");
    fleet.destroy(server);
}

fn terminate(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.stop(server, Signal::TERM);
    fleet.destroy(server);
}

fn force_leave(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.destroy(server);
    let at = fleet.pick_voter();
    call(fleet, at, &format!("force-leave n{server}"));
}

fn remove_peer(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.destroy(server);
    let at = fleet.pick_voter();
    let line = format!("operator raft remove-peer -address={}", fleet.peer_address(server));
    fleet.retry_change(
        &format!("consul {line}, at n{at}"),
        "not found in the Raft configuration",
        || consul(fleet, at, &line),
    );
}

/// Replaces a server without removing the old one, which autopilot does automatically.
fn replace(fleet: &mut Fleet) {
    let server = fleet.pick_voter();
    fleet.destroy(server);
    fleet::join(fleet);
}
