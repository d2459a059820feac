//! Tests the binary when invoked as `consul`. Each test uses its own loopback addresses, so it can
//! use Consul's default ports.

use crate::as_etcd::{called, words};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::{Output, Running, directory, output, ports, send, wait_until};
use crate::tls::{certs, logged};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const SECRET: &str = "5f0b1c8e-3a47-4d52-9c61-7e2a90b4d3f1";

/// A process with its own IP address, which is also its node name.
pub(crate) struct Host {
    pub(crate) process: Running,
    pub(crate) ip: String,
    pub(crate) log: PathBuf,
}

impl Host {
    pub(crate) fn start(dir: &Path, ip: &str, flags: &str) -> Self {
        Self::start_with(called("consul", dir), dir, ip, flags)
    }

    pub(crate) fn start_with(
        mut command: std::process::Command,
        dir: &Path,
        ip: &str,
        flags: &str,
    ) -> Self {
        let log = dir.join(format!("{ip}.log"));
        let line = format!("agent -node {ip} -data-dir {ip} -bind {ip} -client {ip} {flags}");
        // The process simulates a separate machine, so it must not join through a member's Unix
        // socket.
        command.env("TRIMARAN_SOCKET", "off");
        command.args(words(&line)).env("TMPDIR", dir).stderr(fs::File::create(&log).unwrap());
        Self { process: Running::start(command), ip: ip.into(), log }
    }

    pub(crate) fn call(&self, request: &str, body: &str) -> Option<Response> {
        let socket = Request { body, ..Request::new(request) }.send(&format!("{}:8500", self.ip));
        socket.and_then(Response::read).ok()
    }

    pub(crate) fn wait_for_status(&self, request: &str, status: u16) {
        let what = format!("{request} gets {status} at {}", self.ip);
        wait_until(&what, || self.call(request, "").is_some_and(|it| it.status == status));
    }

    /// Waits until the list at `path` has `count` items.
    pub(crate) fn wait_for_count(&self, path: &str, count: usize) {
        let list = || {
            let response = self.call(&format!("GET {path}"), "")?;
            serde_json::from_str::<Vec<Value>>(&response.body).ok()
        };
        let what = format!("{path} lists {count} at {}", self.ip);
        wait_until(&what, || list().is_some_and(|it| it.len() == count));
    }

    pub(crate) fn stop(mut self, signal: Signal) {
        send(self.process.pid(), signal);
        assert_eq!(self.process.wait(), Some(0));
    }
}

pub(crate) fn consul(dir: &Path, line: &str) -> Output {
    output(called("consul", dir), &words(line))
}

pub(crate) fn write(dir: &Path, name: &str, text: &str) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join(name), text).unwrap();
}

#[test]
fn non_agent_commands_point_to_the_consul_binary() {
    let dir = directory("consul-link-commands");
    assert!(consul(&dir, "version").ok().starts_with("Consul v1."));
    assert!(consul(&dir, "agent -h").ok().contains("-bootstrap-expect"));
    assert_eq!(consul(&dir, "keygen").ok().trim().len(), 44);
    write(&dir, "good.hcl", r#"server = true data_dir = "d" bind_addr = "127.0.0.1""#);
    write(&dir, "bad.hcl", "srever = true");
    assert_eq!(consul(&dir, "validate good.hcl").ok(), "Configuration is valid!\n");
    assert!(consul(&dir, "validate -quiet good.hcl bad.hcl").err.contains("bad.hcl:1"));
    let rejection = consul(&dir, "kv get a");
    assert!(
        rejection.code == Some(4) && rejection.err.contains("`kv` with the original Consul binary"),
        "{rejection:?}"
    );
}

#[test]
fn dev_mode_serves_its_config_files_until_it_leaves_and_persists_nothing() {
    let dir = directory("consul-link-dev");
    write(&dir, "a.hcl", r#"service { name = "web" } datacenter = "east""#);
    let mut host = Host::start(&dir, "127.56.1.1", "-dev -config-file a.hcl -pid-file pid");
    host.wait_for_count("/v1/catalog/service/web?dc=east", 1);
    assert_eq!(fs::read_to_string(dir.join("pid")).unwrap(), host.process.pid().to_string());
    let own = host.call("GET /v1/agent/self", "").unwrap().json();
    let version = own["Config"]["Version"].as_str().unwrap();
    assert!(consul(&dir, "-v").ok().starts_with(&format!("Consul v{version}\n")));

    write(&dir, "a.hcl", r#"service { name = "db" } datacenter = "east""#);
    consul(&dir, "reload -http-addr=127.56.1.1:8500").ok();
    host.wait_for_count("/v1/catalog/service/db", 1);
    consul(&dir, "leave -http-addr 127.56.1.1:8500").ok();
    assert_eq!(host.process.wait(), Some(0));
    assert_eq!(
        dir.read_dir().unwrap().count(),
        2,
        "only the config file and the log should remain"
    );
}

#[test]
fn a_client_leaves_on_a_signal_unless_configured_otherwise() {
    let dir = directory("consul-link-client");
    write(&dir, "a.hcl", r#"service { name = "web" }"#);
    let server = Host::start(&dir, "127.56.2.1", "-dev");
    let client = |flags: &str| {
        let host = Host::start(&dir, "127.56.2.2", &format!("-config-file a.hcl {flags}"));
        host.wait_for_count("/v1/catalog/service/web", 1);
        host
    };
    for (join, signal) in
        [("-retry-join 127.56.2.1", Signal::TERM), ("-join 127.56.2.1:8301", Signal::INT)]
    {
        client(join).stop(signal);
        server.wait_for_count("/v1/catalog/service/web", 0);
    }
    client("-join 127.56.2.1 -hcl leave_on_terminate=false").stop(Signal::TERM);
    server.wait_for_count("/v1/catalog/service/web", 1);
    server.stop(Signal::INT);
}

#[test]
#[ignore = "long"]
fn servers_with_identical_configuration_form_one_cluster_and_an_extra_server_joins_it() {
    let dir = directory("consul-link-servers");
    let flags = "-server -bootstrap-expect 3 -retry-join 127.56.3.1 -retry-join 127.56.3.2:8301 -retry-join 127.56.3.3";
    let start = |number: u8| Host::start(&dir, &format!("127.56.3.{number}"), flags);
    let further = start(4);
    logged(&further.log, "is not one of the 3");
    let [first, second, third] = [1, 2, 3].map(start);
    first.wait_for_status("PUT /v1/kv/k", 200);
    further.wait_for_status("GET /v1/kv/k", 200);
    second.wait_for_count("/v1/catalog/service/consul", 4);

    first.stop(Signal::TERM);
    let first = Host::start(&dir, "127.56.3.1", "-server");
    first.wait_for_status("GET /v1/kv/k", 200);
    third.stop(Signal::TERM);
    fs::remove_dir_all(dir.join("127.56.3.3")).unwrap();
    start(3).wait_for_status("GET /v1/kv/k", 200);
}

#[test]
#[ignore = "long"]
fn servers_that_share_one_join_address_form_a_cluster_and_can_be_replaced_by_leaving() {
    let dir = directory("consul-link-hub");
    let start = |number: u8, join: u8| {
        let flags = format!("-server -bootstrap-expect 3 -retry-join 127.56.9.{join}");
        Host::start(&dir, &format!("127.56.9.{number}"), &flags)
    };
    let leave = |host: &Host| consul(&dir, &format!("leave -http-addr {}:8500", host.ip));
    let [mut first, mut second, third] = [1, 2, 3].map(|number| start(number, 1));
    first.wait_for_status("PUT /v1/kv/k", 200);
    let fourth = start(4, 1);
    fourth.wait_for_status("GET /v1/kv/k", 200);
    first.wait_for_count("/v1/status/peers", 4);
    first.wait_for_status("GET /v1/operator/autopilot/health", 200);
    leave(&first).ok();
    assert_eq!(first.process.wait(), Some(0));
    assert!(dir.join("127.56.9.1/trimaran.removed").exists());
    second.wait_for_count("/v1/status/peers", 3);
    let again = consul(
        &dir,
        "agent -server -bootstrap -data-dir 127.56.9.1 -bind 127.56.9.5 -client 127.56.9.5",
    );
    assert!(again.err.contains("have not readmitted it"), "{again:?}");

    leave(&second).ok();
    assert_eq!(second.process.wait(), Some(0));
    third.wait_for_status("GET /v1/operator/autopilot/health", 429);
    third.wait_for_status("PUT /v1/kv/k", 200);
    assert!(leave(&third).err.contains("would have no quorum"));
    let _second = start(2, 3);
    third.wait_for_status("GET /v1/operator/autopilot/health", 200);
    start(1, 3).wait_for_status("GET /v1/kv/k", 200);
}

/// Regression test: after a restart, the agent only knew the server in its configuration.
#[test]
#[ignore = "long"]
fn an_agent_remembers_the_other_servers() {
    let dir = directory("consul-link-remembered");
    let join = "-retry-join 127.56.10.1 -retry-join 127.56.10.2 -retry-join 127.56.10.3";
    let start = |number: u8, flags: &str| {
        Host::start(&dir, &format!("127.56.10.{number}"), &format!("-server {flags} {join}"))
    };
    let first = start(1, "-bootstrap");
    let others = [2, 3].map(|number| start(number, ""));
    first.wait_for_count("/v1/status/peers", 3);
    others.iter().for_each(|it| it.wait_for_status("PUT /v1/kv/k", 200));
    wait_until("all groups have their voters", || {
        let status =
            output(called("trimaran", &dir), &words("status --endpoints 127.56.10.2:8301"));
        status.out.starts_with("healthy: can tolerate 1 member failure")
    });
    let client = || Host::start(&dir, "127.56.10.4", "-retry-join 127.56.10.1");
    let agent = client();
    logged(&agent.log, "discovered a member");
    agent.stop(Signal::TERM);
    first.stop(Signal::TERM);
    client().wait_for_status("PUT /v1/kv/k", 200);
}

/// Regression test: the agent only trusted a saved server if most of the saved servers were still
/// members.
#[test]
#[ignore = "long"]
fn an_agent_finds_the_last_remaining_server_in_its_saved_list() {
    let dir = directory("consul-link-left");
    let join = "-retry-join 127.56.30.1";
    let first = Host::start(&dir, "127.56.30.1", "-server -bootstrap");
    let second = Host::start(&dir, "127.56.30.2", &format!("-server {join}"));
    second.wait_for_count("/v1/status/peers", 2);
    second.wait_for_status("PUT /v1/kv/k", 200);
    let client = || Host::start(&dir, "127.56.30.3", join);
    let agent = client();
    logged(&agent.log, "discovered a member");
    agent.stop(Signal::TERM);
    let third = Host::start(&dir, "127.56.30.4", &format!("-server {join}"));
    third.wait_for_count("/v1/status/peers", 3);
    let remove = words("--endpoints 127.56.30.2:8301 member remove 127.56.30.1");
    wait_until("the first server is removed", || {
        output(called("trimaran", &dir), &remove).code == Some(0)
    });
    second.wait_for_count("/v1/status/peers", 2);
    second.wait_for_status("PUT /v1/kv/k", 200);
    wait_until("the server stops", || first.call("GET /v1/status/leader", "").is_none());
    client().wait_for_status("PUT /v1/kv/k", 200);
}

#[test]
#[ignore = "long"]
fn a_default_token_applies_only_to_the_agent_listener_and_persists_if_configured() {
    let dir = directory("consul-link-tokens");
    let acl = r#"enabled = true default_policy = "deny" enable_token_persistence = true"#;
    write(&dir, "a.hcl", &format!(r#"acl {{ {acl} tokens {{ master = "{SECRET}" }} }}"#));
    let server = || Host::start(&dir, "127.56.11.1", "-server -bootstrap -config-file a.hcl");
    let client =
        |flags: &str| Host::start(&dir, "127.56.11.2", &format!("-join 127.56.11.1 {flags}"));
    let set = |host: &Host| {
        host.wait_for_status("PUT /v1/kv/k", 403);
        let request = format!("PUT /v1/agent/token/default?token={SECRET}");
        let body = format!(r#"{{"Token":"{SECRET}"}}"#);
        wait_until("the token is set", || {
            host.call(&request, &body).is_some_and(|it| it.status == 200)
        });
        host.wait_for_status("PUT /v1/kv/k", 200);
    };
    let first = server();
    set(&first);
    first.stop(Signal::TERM);
    let second = server();
    second.wait_for_status("PUT /v1/kv/k", 200);
    let at_client_port = Request::new("PUT /v1/kv/k").send("127.56.11.1:8301");
    assert_eq!(at_client_port.and_then(Response::read).unwrap().status, 403);
    let agent = client("-config-file a.hcl");
    set(&agent);
    agent.stop(Signal::TERM);
    let agent = client("-config-file a.hcl");
    agent.wait_for_status("PUT /v1/kv/k", 200);
    agent.stop(Signal::TERM);
    client("").wait_for_status("PUT /v1/kv/k", 403);
}

#[test]
fn the_initial_management_token_closes_a_cluster_before_its_first_request() {
    let dir = directory("consul-link-acls");
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{SECRET}" }} }}"#
    );
    write(&dir, "a.hcl", &acl);
    let host = Host::start(&dir, "127.56.4.1", "-server -bootstrap -config-file a.hcl");
    wait_until("a write is denied", || {
        let status = host.call("PUT /v1/kv/k", "").map(|it| it.status);
        assert_ne!(status, Some(200));
        status == Some(403)
    });
    host.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
    assert_eq!(host.call("PUT /v1/acl/bootstrap", "").unwrap().status, 403);
    assert!(consul(&dir, "leave -http-addr 127.56.4.1:8500").err.contains("Permission denied"));
    consul(&dir, &format!("reload -http-addr 127.56.4.1:8500 -token {SECRET}")).ok();
}

#[test]
fn configured_acls_also_apply_to_a_recreated_keyspace() {
    let dir = directory("consul-link-again");
    write(
        &dir,
        "a.hcl",
        &format!(
            r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{SECRET}" }} }}"#
        ),
    );
    let host = Host::start(&dir, "127.56.8.1", "-server -bootstrap -config-file a.hcl");
    host.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
    output(
        called("trimaran", &dir),
        &words("keyspace remove consul --yes --endpoints 127.56.8.1:8301"),
    )
    .ok();
    wait_until("the bootstrap is denied", || {
        let status = host.call("PUT /v1/acl/bootstrap", "").map(|it| it.status);
        assert_ne!(status, Some(200));
        status == Some(403)
    });
    host.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
}

#[test]
fn a_default_deny_server_serves_only_the_acl_bootstrap_until_it_is_bootstrapped() {
    let dir = directory("consul-link-embedded");
    write(
        &dir,
        "a.hcl",
        r#"acl { enabled = true default_policy = "deny" } datacenter = "east" node_name = "x""#,
    );
    let [client, peer] = ports();
    let line = format!(
        "server --listen-client-urls http://127.0.0.1:{client} --listen-peer-urls http://127.0.0.1:{peer} \
         --listen-consul-urls http://127.56.5.1:8500 --consul-config-dir a.hcl"
    );
    let log = dir.join("log");
    let mut command = called("trimaran", &dir);
    command.args(words(&line)).stderr(fs::File::create(&log).unwrap());
    let host = Host { process: Running::start(command), ip: "127.56.5.1".into(), log };
    host.wait_for_status("GET /v1/status/leader?dc=east", 200);
    host.wait_for_status("PUT /v1/kv/k", 403);
    logged(&host.log, "node_name");
    let token = host.call("PUT /v1/acl/bootstrap", "").unwrap().json();
    host.wait_for_status(
        &format!("PUT /v1/kv/k?token={}", token["SecretID"].as_str().unwrap()),
        200,
    );
}

#[test]
fn servers_and_clients_use_the_certificates_in_their_config_files() {
    let dir = directory("consul-link-tls");
    fs::create_dir_all(&dir).unwrap();
    for line in ["init", "node s server.dc1.consul", "node other 127.56.6.1", "client c"] {
        certs(&dir, &words(line)).ok();
    }
    let tls = |name: &str| {
        format!(
            r#"ca_file = "ca.crt" cert_file = "{name}.crt" key_file = "{name}.key"
            verify_incoming = true verify_server_hostname = true"#
        )
    };
    write(&dir, "server.hcl", &tls("s"));
    write(&dir, "client.hcl", &tls("c"));
    let first = Host::start(&dir, "127.56.6.1", "-server -bootstrap -config-file server.hcl");
    let _second =
        Host::start(&dir, "127.56.6.2", "-server -retry-join 127.56.6.1 -config-file server.hcl");
    let client = Host::start(&dir, "127.56.6.3", "-retry-join 127.56.6.1 -config-file client.hcl");
    first.wait_for_count("/v1/status/peers", 2);
    client.wait_for_status("PUT /v1/kv/k", 200);
    let only_https = r#"ports { http = -1 https = 8501 }
        tls { https { ca_file = "ca.crt" cert_file = "s.crt" key_file = "s.key" verify_incoming = true } }"#;
    write(&dir, "https.hcl", only_https);
    let rejection = consul(&dir, "agent -dev -bind 127.56.6.4 -config-file https.hcl");
    assert!(
        rejection.err.contains("not every port of this server would enforce it"),
        "{rejection:?}"
    );
    write(&dir, "other.hcl", &tls("other"));
    let rejection = consul(&dir, "agent -dev -bind 127.56.6.4 -config-file other.hcl");
    assert!(rejection.err.contains("a certificate for server.dc1.consul"), "{rejection:?}");
}

#[test]
fn unsafe_configurations_are_rejected_with_a_hint() {
    let dir = directory("consul-link-refused");
    fs::create_dir_all(dir.join("old/raft")).unwrap();
    write(&dir, "down.hcl", r#"acl { enabled = true down_policy = "deny" }"#);
    write(&dir, "tls.hcl", "verify_incoming = true");
    let server = "agent -server -data-dir d -bind 127.56.7.1 -client 127.56.7.1";
    for (line, part) in [
        (
            format!("{server} -bootstrap-expect 1 -join 127.56.7.1 -join 127.56.7.2"),
            "they list 2 servers including this one, but bootstrap_expect is 1",
        ),
        (format!("{server} -bootstrap -data-dir old"), "contains Consul server data"),
        (
            format!("{server} -bootstrap -bind 192.0.2.1 -hcl acl{{enabled=true}}"),
            "requires TLS between the servers",
        ),
        (format!("{server} -bootstrap -config-file tls.hcl"), "requires cert_file"),
        ("agent -dev -join a".to_owned(), "a standalone cluster"),
        ("agent -data-dir d -join 127.56.7.1 -config-file down.hcl".to_owned(), "extend-cache"),
    ] {
        let rejection = consul(&dir, &line);
        assert!(rejection.code == Some(1) && rejection.err.contains(part), "{line}: {rejection:?}");
    }
    assert!(!dir.join("d").exists());
    let line = "server --listen-consul-urls http://127.0.0.1:0 --consul-config-dir tls.hcl";
    let rejection = output(called("trimaran", &dir), &words(line));
    assert!(
        rejection.err.contains("not every port of this server would enforce it"),
        "{rejection:?}"
    );
}
