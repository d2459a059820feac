//! Tests that configurations accepted by Consul also start here, and that dry runs agree with a
//! real start.

use crate::as_etcd::{called, words};
use crate::consul_link::{Host, SECRET, consul, write};
use crate::harness::{directory, output};
use crate::tls::{certs, logged};
use rustix::process::Signal;
use std::fs;

#[test]
fn a_server_starts_with_any_configuration_that_consul_tolerates() {
    let dir = directory("consul-start-tolerated");
    let settings = r#"ports { https = 8501 } pid_file = "127.78.41.1/pid" bootstrap_expect = 1
        check { name = "c" ttl = "1h" status = "failing" shell = "/bin/sh" }"#;
    write(&dir, "a.hcl", settings);
    write(&dir, "b.hcl", r#"service { name = "consul" }"#);
    let host = Host::start(&dir, "127.78.41.1", "-server -bootstrap -config-dir .");
    host.wait_for_count("/v1/health/state/critical", 1);
    host.wait_for_count("/v1/catalog/service/consul", 1);
    logged(&host.log, "ports.https");
    let second = consul(
        &dir,
        "agent -server -bootstrap -config-dir . -node 127.78.41.1 -data-dir 127.78.41.1 -bind 127.78.41.1 -client 127.78.41.2",
    );
    assert_eq!(second.code, Some(1));
    assert_eq!(
        fs::read_to_string(dir.join("127.78.41.1/pid")).unwrap(),
        host.process.pid().to_string()
    );

    let tagged = r#"service { name = "consul" tags = ["ui"] weights { warning = 2 } }
        check { name = "d" ttl = "1h" service_id = "consul" }"#;
    write(&dir, "b.hcl", tagged);
    host.wait_for_status("PUT /v1/agent/reload", 200);
    host.wait_for_count("/v1/catalog/service/consul?tag=ui", 1);
    host.wait_for_count("/v1/health/checks/consul", 1);
}

#[test]
fn a_client_without_a_server_can_be_joined_later_and_remembers_the_server() {
    let dir = directory("consul-start-join");
    write(&dir, "a.hcl", r#"service { name = "web" } ports { https = 8501 }"#);
    let start = || Host::start(&dir, "127.78.42.3", "-config-file a.hcl");
    let client = start();
    client.wait_for_status("GET /v1/agent/service/web", 200);
    client.wait_for_status("PUT /v1/kv/k", 500);
    logged(&client.log, "no known servers");
    client.wait_for_status("PUT /v1/agent/join/127.78.42.1", 500);
    let server = Host::start(&dir, "127.78.42.1", "-dev");
    let stranger = Host::start(&dir, "127.78.42.2", "-dev");
    client.wait_for_status("PUT /v1/agent/join/127.78.42.1", 200);
    client.wait_for_status("PUT /v1/agent/join/127.78.42.1:8301", 200);
    server.wait_for_count("/v1/catalog/service/web", 1);
    stranger.wait_for_status("PUT /v1/kv/k", 200);
    client.wait_for_status("PUT /v1/agent/join/127.78.42.2", 500);
    server.wait_for_status("PUT /v1/agent/join/127.78.42.1", 200);
    server.wait_for_status("PUT /v1/agent/join/127.78.42.2", 501);
    client.stop(Signal::TERM);
    let client = start();
    client.wait_for_count("/v1/catalog/service/web", 1);

    // A leave that no server confirmed used to make the systemd unit fail.
    server.stop(Signal::TERM);
    client.stop(Signal::TERM);
}

#[test]
fn a_server_lists_a_client_as_soon_as_its_join_succeeds() {
    let dir = directory("consul-start-listed");
    fs::create_dir_all(&dir).unwrap();
    let server = Host::start(&dir, "127.78.70.1", "-dev");
    server.wait_for_status("PUT /v1/kv/k", 200);
    let client = Host::start(&dir, "127.78.70.2", "");
    client.wait_for_status("PUT /v1/agent/join/127.78.70.1", 200);
    let members = server.call("GET /v1/agent/members", "").unwrap().body;
    assert!(members.contains("127.78.70.2"), "{members}");
}

#[test]
fn acls_start_without_tls_if_allowed_and_the_recovery_token_can_join_a_client() {
    let dir = directory("consul-start-acls");
    let tokens = format!(r#"master = "{SECRET}" agent = "{SECRET}" agent_recovery = "rescue""#);
    write(
        &dir,
        "a.hcl",
        &format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#),
    );
    let [rpc, peer] = crate::harness::ports();
    let flags = format!(
        "-dev -config-file a.hcl -bind 0.0.0.0 -advertise 127.78.43.1 -serf-lan-port {rpc} -server-port {peer}"
    );
    assert!(consul(&dir, &format!("agent {flags}")).err.contains("TRIMARAN_INSECURE=true"));
    let mut command = called("consul", &dir);
    command.env("TRIMARAN_INSECURE", "true");
    let server = Host::start_with(command, &dir, "127.78.43.1", &flags);
    server.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
    let client = Host::start(&dir, "127.78.43.2", "-config-file a.hcl");
    let join = format!("PUT /v1/agent/join/127.78.43.1:{rpc}");
    client.wait_for_status(&join, 500);
    client.wait_for_status(&format!("{join}?token=rescue"), 200);
    client.wait_for_status(&join, 403);
    client.wait_for_status("PUT /v1/kv/k?token=rescue", 403);
}

#[test]
fn https_needs_no_client_certificate_if_only_rpc_is_verified() {
    let dir = directory("consul-start-rpc");
    fs::create_dir_all(&dir).unwrap();
    for line in ["init", "node s server.dc1.consul 127.78.44.1"] {
        certs(&dir, &words(line)).ok();
    }
    let settings = r#"ca_file = "ca.crt" cert_file = "s.crt" key_file = "s.key" verify_incoming_rpc = true
        tls_min_version = "tls13" ports { https = 8501 }"#;
    write(&dir, "a.hcl", settings);
    let _server = Host::start(&dir, "127.78.44.1", "-dev -config-file a.hcl");
    let client = Host::start(&dir, "127.78.44.2", "-config-file a.hcl");
    client.wait_for_status("PUT /v1/agent/join/127.78.44.1", 200);
    client.wait_for_status("PUT /v1/kv/k", 200);
    let reload = "reload -ca-file ca.crt -http-addr https://127.78.44.1";
    consul(&dir, &format!("{reload}:8501")).ok();
    assert_ne!(consul(&dir, &format!("{reload}:8301")).code, Some(0));
    consul(&dir, &format!("{reload}:8301 -client-cert s.crt -client-key s.key")).ok();
}

/// Regression test: `validate` only parsed the files.
#[test]
fn dry_runs_fail_like_a_real_start_and_write_nothing() {
    for role in ["server = false", "server = true bootstrap = true"] {
        let dir = directory(&format!("consul-start-dry-{}", role.len()));
        let valid = format!(
            r#"{role} data_dir = "d" pid_file = "d/pid" bind_addr = "127.78.45.1" encrypt = "k""#
        );
        write(&dir, "a", &valid);
        let verdict = consul(&dir, "validate -config-format hcl a");
        assert!(
            verdict.code == Some(0) && verdict.err.contains("provides no encryption"),
            "{verdict:?}"
        );
        for (mistake, part) in [
            (r#"service { name = "a" prot = 1 }"#, "prot"),
            (r#"service { name = "a" port = "x" }"#, "Port must be"),
            (r#"service { name = "a" tagged_addresses { lan { prot = 1 } } }"#, "prot"),
            (
                r#"service { name = "a" connect { sidecar_service {} } }"#,
                "service mesh is not implemented",
            ),
            (r#"check { name = "serfHealth" ttl = "1s" }"#, "reserved"),
            (r#"check { name = "a" args = ["true"] interval = "1s" }"#, "Scripts are disabled"),
            (
                r#"verify_outgoing = true ca_file = "no" cert_file = "no" key_file = "no""#,
                "No such file",
            ),
            ("ports { http = 8600 }", "another configured listener"),
            (r#"pid_file = "a/pid""#, "a/pid"),
            (r#"data_dir = "a/d""#, "a/d"),
            (r#"data_dir = """#, "data_dir"),
        ] {
            write(&dir, "b.hcl", &format!("{valid} {mistake}"));
            for run in [
                consul(&dir, "validate b.hcl"),
                output(
                    called("trimaran", &dir),
                    &words("doctor -- consul agent -config-file b.hcl"),
                ),
                consul(&dir, "agent -config-file b.hcl"),
            ] {
                let names_it = run.err.contains(part) || run.out.contains(part);
                assert!(run.code != Some(0) && names_it, "{role} {mistake}: {run:?}");
            }
        }
        assert!(!dir.join("d").exists());
    }
}
