//! Tests that a node with an empty disk replaces a member that is dead or never started.

use super::hints::find_command;
use super::{assert_serves, members, wait_until_logged};
use crate::as_etcd::words;
use crate::consul_link::{Host, SECRET, write};
use crate::harness::{directory, run, wait_until};
use crate::lifecycle::etcd;
use crate::lifecycle::fleet::Fleet;
use crate::tls::logged;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;

/// Starts the third initial member late, with `--initial-cluster-state=existing` and these flags.
/// Returns true if it votes under its original ID.
fn late_member_keeps_its_id(name: &str, flags: &[&str]) -> bool {
    let mut fleet = Fleet::new(name, &etcd::DIALECT);
    let [first, second, late] = [(); 3].map(|()| fleet.new_voter());
    fleet.start(first);
    fleet.start(second);
    let id_of_late = |list: &str| {
        let line = list.lines().find(|it| it.contains(", n3, ")).expect("n3 is listed");
        line.split(',').next().unwrap().to_owned()
    };
    let original = id_of_late(&fleet.retry("list the initial members", || {
        crate::lifecycle::trimaran::attempt(&fleet, first, "ctl member list --consistency s")
    }));
    fleet.is_bootstrapped = true;
    let mut command = (fleet.dialect.command)(&fleet, late);
    command.args(flags);
    fleet.start_with(late, command);
    wait_until_logged(&fleet, late, "ready to serve");
    fleet.write();
    assert_serves(&fleet);
    let id = id_of_late(&members(&fleet));
    fleet.kill(first);
    fleet.write();
    id == original
}

/// Regression test: the member joined without knowing the initial voters, and never voted.
#[test]
#[ignore = "long"]
fn an_initial_member_that_starts_late_with_state_existing_becomes_a_voter() {
    assert!(late_member_keeps_its_id("late-member", &[]));
}

#[test]
#[ignore = "long"]
fn a_late_initial_member_whose_flags_do_not_match_the_cluster_votes_under_a_new_id() {
    assert!(!late_member_keeps_its_id("late-member-token", &["--initial-cluster-token=other"]));
}

/// Three Consul servers without TLS, on hosts 1 to 3 of a network.
struct Datacenter {
    dir: PathBuf,
    network: u8,
    servers: Vec<Host>,
}

impl Datacenter {
    fn start(network: u8, settings: &str) -> Self {
        let dir = directory(&format!("replacements-{network}"));
        let mut datacenter = Self { dir, network, servers: Vec::new() };
        for host in 1..=3 {
            datacenter.servers.push(datacenter.server(&format!("s{host}"), host, settings));
        }
        datacenter.servers[0].wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
        datacenter.wait_for_voters(&["s1", "s2", "s3"]);
        datacenter
    }

    fn with_acls(network: u8) -> Self {
        Self::start(
            network,
            &format!(r#"acl {{ enabled = true tokens {{ master = "{SECRET}" }} }}"#),
        )
    }

    /// Starts a server on an empty disk.
    fn server(&self, name: &str, host: u8, settings: &str) -> Host {
        let ip = |host| format!("127.78.{}.{host}", self.network);
        let dir = self.dir.join(format!("{name}-{host}"));
        write(&dir, "a.hcl", &format!("server = true bootstrap_expect = 3 {settings}"));
        let seeds = [1, 2, 3].map(|it| format!("-retry-join {}", ip(it))).join(" ");
        Host::start(&dir, &ip(host), &format!("-node {name} -config-file a.hcl {seeds}"))
    }

    /// Returns the servers in the Raft configuration, sorted by name.
    fn peers(&self) -> Vec<Value> {
        let request = format!("GET /v1/operator/raft/configuration?token={SECRET}");
        let body = self.servers[0].call(&request, "").map(|it| it.body).unwrap_or_default();
        let configuration: Value = serde_json::from_str(&body).unwrap_or_default();
        let mut peers = configuration["Servers"].as_array().cloned().unwrap_or_default();
        // The leader may change at any time.
        peers.iter_mut().for_each(|it| it["Leader"] = Value::Null);
        peers.sort_by_key(|it| it["Node"].to_string());
        peers
    }

    fn wait_for_voters(&self, names: &[&str]) {
        wait_until(&format!("the voters are {names:?}"), || {
            let voters = self.peers().into_iter().filter(|it| it["Voter"] == true);
            Vec::from_iter(voters.map(|it| it["Node"].clone())) == names
        });
    }

    /// Runs the command containing `part` that a new server printed, on the first server's machine.
    fn run_printed(&self, new: &Host, part: &str) {
        logged(&new.log, part);
        let command = find_command(&fs::read_to_string(&new.log).unwrap(), part);
        let data_dir = self.dir.join("s1-1").join(&self.servers[0].ip).join("trimaran");
        let socket = data_dir::admin_socket(&data_dir);
        run(&words(&format!("--endpoints unix://{} {command}", socket.display()))).ok();
    }
}

/// Regression test: the new server exited, reporting that the member had already been started.
#[test]
#[ignore = "long"]
fn a_consul_server_replaces_a_member_with_the_same_name_or_address_only_once_it_is_dead() {
    let mut datacenter = Datacenter::start(1, "");
    let before = datacenter.peers();
    let same_name = datacenter.server("s3", 4, "");
    logged(&same_name.log, "and may still be running");
    assert_eq!(datacenter.peers(), before);

    datacenter.servers.pop();
    logged(&same_name.log, "ready to serve");
    datacenter.wait_for_voters(&["s1", "s2", "s3"]);
    assert_ne!(datacenter.peers()[2]["ID"], before[2]["ID"]);

    drop(same_name);
    let same_address = datacenter.server("s4", 4, "");
    datacenter.wait_for_voters(&["s1", "s2", "s4"]);
    same_address.wait_for_status("GET /v1/kv/k", 200);
}

/// Regression test: the command failed with "unhealthy cluster".
#[test]
#[ignore = "long"]
fn the_printed_member_add_admits_a_consul_server_while_another_is_dead() {
    let mut datacenter = Datacenter::with_acls(2);
    datacenter.servers.pop();
    let new = datacenter.server("s4", 4, "acl { enabled = true }");
    datacenter.run_printed(&new, "member add");
    datacenter.wait_for_voters(&["s1", "s2", "s4"]);
}

#[test]
#[ignore = "long"]
fn with_acls_only_an_admitted_consul_server_replaces_a_dead_one() {
    let mut datacenter = Datacenter::with_acls(3);
    let before = datacenter.peers();
    datacenter.servers.pop();
    let new = datacenter.server("s3", 4, "acl { enabled = true }");
    logged(&new.log, "member add");
    assert_eq!(datacenter.peers(), before);
    datacenter.run_printed(&new, "member add");
    new.wait_for_status(&format!("GET /v1/kv/k?token={SECRET}"), 200);
    datacenter.wait_for_voters(&["s1", "s2", "s3"]);
}
