//! Tests that a new server waits for admission before it joins a closed cluster.

use super::hints::find_command;
use super::{assert_serves, members};
use crate::as_etcd::{called, words};
use crate::consul_link::{Host, SECRET, write};
use crate::harness::{directory, run, wait_until};
use crate::lifecycle::fleet::{Fleet, SERVER_NAME};
use crate::lifecycle::{trimaran, zookeeper};
use crate::tls::{certs, logged};
use std::fs;

/// Waits until a new server gets a response from a member. Returns the admission command that it
/// prints, or `None` if it has joined.
fn admitting_command(log: impl Fn() -> String) -> Option<String> {
    let has_joined = || log().contains("ready to serve");
    let is_rejected = || {
        ["is waiting to be admitted", "then restart this server"]
            .iter()
            .any(|it| log().contains(it))
    };
    wait_until("the node joins or is rejected", || has_joined() || is_rejected());
    (!has_joined()).then(|| find_command(&log(), "member add"))
}

/// Regression test: the host joined as a learner, and could then make itself root.
#[test]
#[ignore = "long"]
fn an_unlisted_host_with_the_same_ca_waits_for_the_admission_command_that_it_prints() {
    let mut fleet = Fleet::new("admission-host", &zookeeper::DIALECT);
    fleet.has_tls = true;
    fleet.bootstrap(1);
    let as_root =
        |fleet: &Fleet, line: &str| trimaran::call(fleet, 1, &format!("--user root:secret {line}"));
    for line in ["ctl user add root:secret", "ctl user grant-role root root", "auth enable"] {
        trimaran::call(&fleet, 1, line);
    }
    let host = fleet.new_voter();
    fleet.start(host);
    let command = admitting_command(|| fleet.log(host)).expect("the unknown node must not join");
    fleet.retry("ruok", || zookeeper::expect(&fleet, host, "ruok", "imok"));
    assert!(zookeeper::expect(&fleet, host, "srvr", "Mode: ").is_err());
    let list = trimaran::attempt(&fleet, 1, "--user root:secret ctl member list").unwrap();
    assert_eq!(list.lines().count(), 1, "{list}");

    as_root(&fleet, &command);
    fleet.wait_until_ready(host);
}

#[test]
#[ignore = "long"]
fn a_wiped_member_stays_admitted_even_if_no_file_lists_it() {
    let mut fleet = Fleet::new("admission-emptied", &zookeeper::DIALECT);
    fleet.bootstrap(2);
    let new = fleet.new_voter();
    fleet.start(new);
    trimaran::call(&fleet, 1, &admitting_command(|| fleet.log(new)).expect("admission command"));
    assert_serves(&fleet);
    fleet.empty(new);
    fleet.start(new);
    assert_serves(&fleet);
}

#[test]
#[ignore = "long"]
fn joining_a_closed_cluster_fails_and_prints_the_admission_command() {
    let mut fleet = Fleet::new("admission-join", &zookeeper::DIALECT);
    fleet.bootstrap(1);
    let new = fleet.new_voter();
    let start = |fleet: &mut Fleet| {
        let mut program = trimaran::command(fleet, new);
        program.env("TRIMARAN_SOCKET", "off");
        fleet.start_with(new, program);
    };
    start(&mut fleet);
    let command = admitting_command(|| fleet.log(new)).expect("the node must not join");
    assert_eq!(fleet.wait_for_exit(new), Some(1));
    trimaran::call(&fleet, 1, &command);
    start(&mut fleet);
    wait_until("the server starts", || members(&fleet).contains(", n2, "));
}

/// Adds a server to a Consul cluster, and returns true if that required an administrator. The
/// certificates are issued for `name`, or for the IP addresses if `name` is `None`.
fn consul_server_waits(network: u8, name: Option<&str>, settings: &str) -> bool {
    let dir = directory(&format!("admission-consul-{network}"));
    fs::create_dir_all(&dir).unwrap();
    certs(&dir, &["init"]).ok();
    let start = |number: u8, flags: &str| {
        let ip = format!("127.77.{network}.{number}");
        certs(&dir, &["node", &format!("s{number}"), name.unwrap_or(&ip)]).ok();
        let tls =
            format!(r#"ca_file = "ca.crt" cert_file = "s{number}.crt" key_file = "s{number}.key""#);
        // Only the first server has the management token, which would admit the second.
        let settings =
            if number == 1 { settings.into() } else { settings.replace("master", "dns") };
        write(&dir, &format!("{number}.hcl"), &format!("{tls} verify_incoming = true {settings}"));
        Host::start(&dir, &ip, &format!("-server -config-file {number}.hcl {flags}"))
    };
    let first = start(1, "-bootstrap");
    first.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
    let second = start(2, &format!("-retry-join {}", first.ip));
    let command = admitting_command(|| fs::read_to_string(&second.log).unwrap());
    if let Some(command) = &command {
        let socket = data_dir::admin_socket(&dir.join(&first.ip).join("trimaran"));
        run(&words(&format!("--endpoints unix://{} {command}", socket.display()))).ok();
    }
    first.wait_for_count("/v1/status/peers", 2);
    command.is_some()
}

#[test]
#[ignore = "long"]
fn a_host_certificate_admits_a_consul_server_only_without_acls_and_a_gossip_key() {
    let acl = format!(r#"acl {{ enabled = true tokens {{ master = "{SECRET}" }} }}"#);
    let key = r#"encrypt = "pUqJrVyVRj5jsiYEkM/tFQ==""#;
    assert!(consul_server_waits(1, None, key));
    assert!(consul_server_waits(2, None, &acl));
    assert!(!consul_server_waits(3, None, ""));
    assert!(!consul_server_waits(
        4,
        Some(SERVER_NAME),
        &format!("verify_server_hostname = true {key} {acl}")
    ));
}

/// Regression test: with `TRIMARAN_INSECURE=true`, the members admitted any server that could reach
/// their peer port.
#[test]
#[ignore = "long"]
fn a_consul_server_joins_without_tls_only_with_a_management_token() {
    let dir = directory("admission-consul-5");
    let start = |number: u8, tokens: &str, flags: &str| {
        let settings = format!("server = true acl {{ enabled = true tokens {{ {tokens} }} }}");
        write(&dir, &format!("{number}.hcl"), &settings);
        let mut program = called("consul", &dir);
        program.env("TRIMARAN_INSECURE", "true");
        let flags = format!("-config-file {number}.hcl {flags}");
        Host::start_with(program, &dir, &format!("127.77.5.{number}"), &flags)
    };
    let management = format!(r#"master = "{SECRET}""#);
    let first = start(1, &management, "-bootstrap");
    first.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
    let operator = "0f0f0f0f-1111-2222-3333-444444444444";
    let token = format!(r#"{{"SecretID": "{operator}", "Policies": [{{"Name": "operator"}}]}}"#);
    let policy = r#"{"Name": "operator", "Rules": "operator = \"write\""}"#;
    for (path, body) in [("policy", policy), ("token", &token)] {
        let response = first.call(&format!("PUT /v1/acl/{path}?token={SECRET}"), body).unwrap();
        assert_eq!(response.status, 200, "{}", response.body);
    }
    for (number, tokens, is_admitted) in [
        (2, "", false),
        (3, r#"master = "0f0f0f0f-0000-0000-0000-000000000000""#, false),
        (4, &format!(r#"agent = "{operator}""#), false),
        (5, &management, true),
    ] {
        let new = start(number, tokens, &format!("-retry-join {}", first.ip));
        let command = admitting_command(|| fs::read_to_string(&new.log).unwrap());
        assert_eq!(command.is_none(), is_admitted, "{tokens}");
    }
}

#[test]
#[ignore = "long"]
fn a_consul_server_removed_under_acls_rejoins_only_with_a_server_certificate() {
    for (network, name) in [(7, Some(SERVER_NAME)), (8, None)] {
        let dir = directory(&format!("admission-consul-{network}"));
        write(
            &dir,
            "acl.hcl",
            &format!(
                r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{SECRET}" }} }}"#
            ),
        );
        certs(&dir, &["init"]).ok();
        let [one, two] = [1, 2].map(|number| format!("127.77.{network}.{number}"));
        certs(&dir, &["node", "s", name.unwrap_or(&one), name.unwrap_or(&two)]).ok();
        let tls =
            r#"ca_file = "ca.crt" cert_file = "s.crt" key_file = "s.key" verify_incoming = true"#;
        write(&dir, "tls.hcl", tls);
        let flags = format!(
            "-server -config-file acl.hcl -config-file tls.hcl -bootstrap-expect 2 -retry-join {one} -retry-join {two}"
        );
        let [first, mut second] = [&one, &two].map(|ip| Host::start(&dir, ip, &flags));
        second.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
        let removal = format!("DELETE /v1/operator/raft/peer?address={two}:8300&token={SECRET}");
        first.wait_for_status(&removal, 200);
        assert_eq!(second.process.wait(), Some(0));
        first.wait_for_count("/v1/status/peers", 1);

        // Remove the management token, which would also admit the server.
        write(&dir, "acl.hcl", r#"acl { enabled = true default_policy = "deny" }"#);
        let second = Host::start(&dir, &two, &flags);
        if name.is_some() {
            second.wait_for_status(&format!("GET /v1/kv/k?token={SECRET}"), 200);
            first.wait_for_count("/v1/status/peers", 2);
        } else {
            logged(&second.log, "member add");
            first.wait_for_count("/v1/status/peers", 1);
        }
    }
}
