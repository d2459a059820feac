//! Tests that Consul ACLs stay in force across configuration changes and restores.

use crate::as_etcd::words;
use crate::consul_link::{SECRET, write};
use crate::harness::agent::Agent;
use crate::harness::consul::{self, Response, call, count_instances};
use crate::harness::{
    Cluster, Output, Running, TIMEOUT, command, directory, output, ports, send, wait_until,
    with_clean_env,
};
use rustix::process::Signal;
use serde_json::Value;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

const WEB: &str = r#"{"Node":"x","Address":"10.0.0.1","Service":{"Service":"web","Port":80}}"#;
const ALLOW: &str = "--consul-acl-default-policy=allow";

/// A single server whose directory contains the files `allow.hcl` and `deny.hcl`.
struct Server {
    dir: PathBuf,
    port: u16,
    dns: u16,
    peer: u16,
    process: Option<Running>,
}

impl Server {
    fn up(name: &str, flags: &str) -> Self {
        let dir = directory(name);
        for policy in ["allow", "deny"] {
            let acl = format!(r#"acl {{ enabled = true default_policy = "{policy}" }}"#);
            write(&dir, &format!("{policy}.hcl"), &acl);
        }
        let [port, dns, peer] = ports();
        let mut server = Self { dir, port, dns, peer, process: None };
        server.restart(flags);
        server
    }

    fn command(&self, flags: &str) -> Command {
        let Self { dir, port, dns, peer, .. } = self;
        let line = format!(
            "server --segment-bytes=1048576 --listen-client-urls=http://127.0.0.1:{port} --listen-peer-urls=http://127.0.0.1:{peer} \
             --listen-consul-urls=http://127.0.0.1:0 --listen-dns-urls=dns://127.0.0.1:{dns} {flags}"
        );
        let mut server = command();
        server.current_dir(dir).args(line.split_whitespace());
        server
    }

    fn restart(&mut self, flags: &str) {
        if let Some(mut process) = self.process.take() {
            send(process.pid(), Signal::TERM);
            process.wait();
        }
        let mut server = self.command(flags);
        server.stderr(File::create(self.dir.join("log")).unwrap());
        self.process = Some(Running::start(server));
    }

    /// Retries a request while it fails with a retryable error, and returns the final status.
    fn status(&self, request: &str, body: &str) -> u16 {
        let mut status = 500;
        wait_until(request, || {
            status = call(self.port, request, body, TIMEOUT).map_or(500, |it| it.status);
            status < 500
        });
        status
    }

    fn bootstrap(&self) -> u16 {
        self.status("PUT /v1/acl/bootstrap", &format!(r#"{{"BootstrapSecret":"{SECRET}"}}"#))
    }

    fn restore(&self, file: &str) {
        restore_unchecked(file, |line| self.run(line));
    }

    /// Asserts that anonymous requests are denied. Returns the command that the error suggests.
    fn assert_locked(&self) -> String {
        for request in ["GET /v1/kv/k?stale", "PUT /v1/kv/k", "GET /v1/agent/services"] {
            assert_eq!(self.status(request, ""), 403, "{request}");
        }
        assert_eq!(self.instances_in_dns(), 0);
        assert_eq!(self.bootstrap(), 403);
        let rejection = call(self.port, "GET /v1/kv/k", "", TIMEOUT).unwrap().body;
        rejection.split('`').nth(1).expect(&rejection).into()
    }

    /// Runs a command that prints a token, and checks that only the holder of that token may write.
    fn assert_grants_token(&self, line: &str) {
        let token = output(with_clean_env(Command::new("sh")), &["-c", line]).ok();
        let token: Value = serde_json::from_str(&token).expect(&token);
        let secret = token["SecretID"].as_str().unwrap();
        assert_eq!(self.status(&format!("PUT /v1/kv/k?token={secret}"), ""), 200);
        assert_eq!(self.status("PUT /v1/kv/k", ""), 403);
    }

    fn set_policy(&self, policy: &str) -> u16 {
        let request = format!("PUT /v1/acl/default-policy?token={SECRET}");
        self.status(&request, &format!(r#"{{"DefaultPolicy":"{policy}"}}"#))
    }

    /// Returns the log lines that report a change of the default policy to `deny`, in lower case.
    fn changes_to_deny(&self) -> Vec<String> {
        let log = fs::read_to_string(self.dir.join("log")).unwrap();
        log.lines().filter(|it| it.contains("from allow to deny")).map(str::to_lowercase).collect()
    }

    fn instances_in_dns(&self) -> u16 {
        count_instances(self.dns, "web", TIMEOUT).unwrap()
    }

    fn run(&self, line: &str) -> Output {
        let mut program = command();
        program.current_dir(&self.dir).env("CONSUL_HTTP_TOKEN", SECRET);
        let port = self.port;
        output(
            program,
            &words(&format!("--endpoints=127.0.0.1:{port} --command-timeout=60s {line}")),
        )
    }
}

/// Restores a backup, bypassing the command's own ACL check.
fn restore_unchecked(file: &str, run: impl Fn(&str) -> Output) {
    let line = format!("recover keyspace consul --yes --from {file}");
    let mut result = run(&line);
    if result.err.contains("--allow-weaker-acls") {
        result = run(&format!("{line} --allow-weaker-acls"));
    }
    result.ok();
}

/// Regression test: the default policy stored at bootstrap overrode the configuration files.
#[test]
fn a_configured_deny_overrides_a_stored_allow_but_not_the_reverse() {
    let mut server = Server::up("acls-deny", "--consul-config-dir=allow.hcl");
    assert_eq!(server.bootstrap(), 200);
    assert_eq!(server.status("PUT /v1/catalog/register", WEB), 200);
    assert_eq!(server.instances_in_dns(), 1);

    server.restart("--consul-config-dir=deny.hcl");
    assert_eq!(server.status("GET /v1/kv/k?stale", ""), 403);
    assert_eq!(server.status("PUT /v1/kv/k", ""), 403);
    assert_eq!(server.instances_in_dns(), 0);
    assert_eq!(server.set_policy("allow"), 403);
    wait_until("the server logs the change", || !server.changes_to_deny().is_empty());
    assert!(server.changes_to_deny()[0].contains("warn"));

    server.restart("--consul-config-dir=allow.hcl");
    assert_eq!(server.status("PUT /v1/kv/k", ""), 403);
    assert_eq!(server.set_policy("allow"), 200);
    assert_eq!(server.status("PUT /v1/kv/k", ""), 200);

    let both = output(server.command("--consul-config-dir=deny.hcl"), &[ALLOW]);
    assert!(both.err.contains("is deny in the Consul configuration"), "{both:?}");
}

/// Regression test: each request proposed its own write of the policy.
#[test]
fn concurrent_requests_store_deny_once() {
    let mut server = Server::up("acls-once", ALLOW);
    assert_eq!(server.bootstrap(), 200);
    server.restart("--consul-config-dir=deny.hcl");
    let port = server.port;
    let is_rejected =
        || call(port, "GET /v1/kv/k?stale", "", TIMEOUT).is_some_and(|it| it.status == 403);
    std::thread::scope(|scope| {
        for _ in 0..64 {
            scope.spawn(|| wait_until("the request is rejected", is_rejected));
        }
    });
    wait_until("the server logs the change", || !server.changes_to_deny().is_empty());
    assert_eq!(server.changes_to_deny().len(), 1);
}

/// Regression test: before the ACL bootstrap, the flag only logged a warning, and DNS served
/// results even with `deny` in the configuration files.
#[test]
fn deny_blocks_http_and_dns_before_the_acl_bootstrap() {
    let mut server = Server::up("acls-unbootstrapped", "");
    assert_eq!(server.status("PUT /v1/catalog/register", WEB), 200);
    for flag in ["--consul-config-dir=deny.hcl", "--consul-acl-default-policy=deny"] {
        server.restart(flag);
        assert_eq!(server.status("PUT /v1/kv/k", ""), 403, "{flag}");
        assert_eq!(server.instances_in_dns(), 0, "{flag}");
    }
    assert_eq!(server.bootstrap(), 200);
    server.run("service show web").ok();
}

/// Regression test: `root` was rejected until the ACLs were bootstrapped.
#[test]
fn deny_allows_authenticated_users_before_the_acl_bootstrap() {
    let mut server = Server::up("acls-users", "");
    assert_eq!(server.status("PUT /v1/catalog/register", WEB), 200);
    server.run("ctl user add root:pw").ok();
    server.run("ctl user grant-role root root").ok();
    server.run("auth enable").ok();
    server.restart("--consul-acl-default-policy=deny");
    assert_eq!(server.status("PUT /v1/kv/k", ""), 403);
    server.run("--user=root:pw service show web").ok();
}

/// Regression test: restoring a backup taken before the bootstrap disabled ACLs, and anyone could
/// bootstrap them again.
#[test]
#[ignore = "long"]
fn a_restore_that_would_open_the_keyspace_is_rejected() {
    let mut server = Server::up("acls-restore", ALLOW);
    let restore = "recover keyspace consul --yes --from";
    assert_eq!(server.status("PUT /v1/kv/k", ""), 200);
    server.run("snapshot save without.snap").ok();
    assert_eq!(server.bootstrap(), 200);
    server.run("snapshot save allow.snap").ok();
    server.run(&format!("{restore} allow.snap")).ok();
    // Add a rule, so that the anonymous token has some read and write access under both default
    // policies.
    let policy = r#"{"Name":"p","Rules":"key \"public\" { policy = \"write\" }"}"#;
    assert_eq!(server.status(&format!("PUT /v1/acl/policy?token={SECRET}"), policy), 200);
    let anonymous =
        format!("PUT /v1/acl/token/00000000-0000-0000-0000-000000000002?token={SECRET}");
    assert_eq!(server.status(&anonymous, r#"{"Policies":[{"Name":"p"}]}"#), 200);
    assert_eq!(server.set_policy("deny"), 200);
    server.run("snapshot save deny.snap").ok();

    for file in ["without.snap", "allow.snap"] {
        let rejected = server.run(&format!("{restore} {file}"));
        assert_eq!(server.status("PUT /v1/kv/k", ""), 403, "{file}");
        assert_eq!(server.bootstrap(), 403, "{file}");
        assert!(rejected.err.contains("--allow-weaker-acls"), "{rejected:?}");
    }
    server.run(&format!("{restore} deny.snap")).ok();

    // The configuration file takes precedence even over that flag.
    server.restart("--consul-config-dir=deny.hcl");
    assert_eq!(server.status("PUT /v1/kv/k", ""), 403);
    for file in ["allow.snap", "without.snap"] {
        server.run(&format!("{restore} {file} --allow-weaker-acls")).ok();
        assert_eq!(server.status("GET /v1/kv/k", ""), 403, "{file}");
    }
}

/// Regression test: after the keyspace was restored or removed, members served everyone, and anyone
/// could bootstrap ACLs.
#[test]
#[ignore = "needs curl"]
fn a_keyspace_that_has_lost_its_acls_waits_for_an_administrator() {
    let mut server = Server::up("acls-lost", ALLOW);
    assert_eq!(server.status("PUT /v1/catalog/register", WEB), 200);
    server.run("snapshot save without.snap").ok();
    assert_eq!(server.bootstrap(), 200);
    assert_eq!(server.set_policy("deny"), 200);
    server.restore("without.snap");
    server.assert_locked();
    server.restart("");
    server.assert_grants_token(&server.assert_locked());

    server.restart(ALLOW);
    assert_eq!(server.status("GET /v1/kv/k", ""), 403);
    server.run("keyspace remove consul --yes").ok();
    let bootstrap = server.assert_locked();
    server.assert_grants_token(&bootstrap);
    // This is how an operator regains access if the bootstrap response was lost.
    let token = r#"acl/token -d '{"Policies": [{"Name": "global-management"}]}'"#;
    server.assert_grants_token(&bootstrap.replace("acl/bootstrap", token));
}

/// Regression test: a restore reset the default policy to the one in the backup.
#[test]
#[ignore = "long"]
fn a_restore_does_not_change_deny_to_allow_but_a_token_does() {
    let server = Server::up("acls-policy", ALLOW);
    assert_eq!(server.bootstrap(), 200);
    server.run("snapshot save allow.snap").ok();
    for (policy, status) in [("deny", 403), ("allow", 200)] {
        assert_eq!(server.set_policy(policy), 200);
        assert_eq!(server.status("PUT /v1/kv/k", ""), status);
        server.restore("allow.snap");
        assert_eq!(server.status("PUT /v1/kv/k", ""), status, "{policy}");
    }
}

/// Regression test: the first caller of a restored cluster could bootstrap ACLs and take over its
/// data.
#[test]
#[ignore = "needs curl"]
fn only_an_administrator_bootstraps_a_restored_cluster() {
    let mut server = Server::up("acls-new", ALLOW);
    assert_eq!(server.status("PUT /v1/catalog/register", WEB), 200);
    server.run("snapshot save without.snap").ok();
    assert_eq!(server.bootstrap(), 200);
    let url = format!("http://127.0.0.1:{}", server.peer);
    let new = format!(
        "--data-dir=new --name=n --initial-cluster=n={url} --initial-advertise-peer-urls={url} --initial-cluster-token=new"
    );
    server.run(&format!("recover cluster --bump-revision=0 without.snap {new}")).ok();
    server.restart(&format!("{new} --consul-config-dir=deny.hcl"));
    assert_eq!(server.bootstrap(), 403);
    server.assert_grants_token(&server.assert_locked());
}

/// Regression test: a blocking query that was pending during the restore returned the restored
/// value, regardless of its token.
#[test]
#[ignore = "long"]
fn data_restored_without_acls_is_hidden_from_members_agents_and_blocking_queries() {
    let cluster = Cluster::up("acls-members", 3);
    let ports = cluster.ports("consul");
    let endpoints = cluster.endpoints().remove(0);
    let run = |line: &str| {
        output(command(), &words(&format!("--endpoints={endpoints} --command-timeout=60s {line}")))
    };
    let agent = Agent::up("acls-members", &endpoints);
    agent.put("kv/k", "secret");
    agent.put("catalog/register", WEB);
    run("keyspace set consul --replicas 1").ok();
    let file = agent.path("without.snap").display().to_string();
    run(&format!("snapshot save {file}")).ok();
    agent.put("kv/k", "public");
    agent.put("acl/bootstrap", &format!(r#"{{"BootstrapSecret":"{SECRET}"}}"#));

    let read = format!("GET /v1/kv/k?token={SECRET}");
    let hold = |port: &u16| {
        let first = call(*port, &read, "", TIMEOUT).unwrap();
        let request = format!("{read}&index={}", first.header("x-consul-index").unwrap());
        consul::send(&format!("127.0.0.1:{port}"), &request, "", TIMEOUT).unwrap()
    };
    let held: Vec<_> = ports.iter().map(hold).collect();
    restore_unchecked(&file, run);
    for (socket, port) in held.into_iter().zip(ports) {
        let response = Response::read(socket).unwrap();
        assert!(response.status >= 403, "{response:?}");
        wait_until("the error suggests a fix", || {
            let response = call(port, "GET /v1/kv/k?stale", "", TIMEOUT).unwrap();
            assert!(response.status >= 403, "{response:?}");
            response.body.contains("--unix-socket")
        });
    }
    for request in ["GET /v1/kv/k?stale", "GET /v1/agent/services?token=x", "PUT /v1/acl/bootstrap"]
    {
        assert_eq!(agent.call(request, "").status, 403, "{request}");
    }
    assert_eq!(
        agent.call("PUT /v1/agent/service/register?token=x", r#"{"Name":"db"}"#).status,
        403
    );
    assert_eq!(agent.count_instances("web"), 0);
    wait_until("the agent drops the permissions it cached before the bootstrap", || {
        agent.call("GET /v1/agent/services", "").status == 403
    });
}

/// Regression test: restored ACLs gave a false sense of security in a cluster that anyone could
/// back up.
#[test]
#[ignore = "long"]
fn restoring_acls_into_an_open_cluster_requires_confirmation() {
    let mut server = Server::up("acls-open", "");
    assert_eq!(server.bootstrap(), 401);
    server.restart("--open");
    assert_eq!(server.bootstrap(), 200);
    server.run("snapshot save with.snap").ok();
    server.restart("");
    assert_eq!(server.status("GET /v1/kv/k", ""), 403);
    let rejected = server.run("recover keyspace consul --yes --from with.snap");
    assert!(rejected.err.contains("the cluster is open"), "{rejected:?}");
    wait_until("the server logs a warning", || {
        fs::read_to_string(server.dir.join("log")).unwrap().contains("but the cluster is open")
    });
}

#[test]
#[ignore = "long"]
fn doctor_lists_the_agents_that_deny_would_remove_from_dns() {
    let mut server = Server::up("acls-doctor", "");
    let agent = Agent::up("acls-doctor", &format!("127.0.0.1:{}", server.port));
    let is_named = |server: &Server| server.run("doctor").out.contains("1 agent has no token (h1)");
    assert!(!is_named(&server));
    server.restart(ALLOW);
    wait_until("the problem is reported before the bootstrap", || is_named(&server));
    assert_eq!(server.bootstrap(), 200);
    server.restart("");
    wait_until("the problem is reported under the stored policy", || is_named(&server));

    let token = format!(r#"{{"Token":"{SECRET}"}}"#);
    assert_eq!(agent.call("PUT /v1/agent/token/agent", &token).status, 200);
    wait_until("the check passes", || {
        let report = server.run("doctor").out;
        report.contains("checks")
            && !report.contains("has no token")
            && !report.contains("agent-tokens")
    });
}

/// Regression test: the commands reported "healthy" and "no problems found".
#[test]
#[ignore = "long"]
fn status_and_doctor_report_an_api_that_is_locked_because_its_acls_are_missing() {
    let server = Server::up("acls-locked", "--consul-acl-default-policy=deny");
    assert_eq!(server.status("GET /v1/kv/k", ""), 403);
    server.run("status --wait").ok();
    let before = server.run("doctor").out;
    server.run("snapshot save without.snap").ok();
    assert_eq!(server.bootstrap(), 200);
    server.restore("without.snap");
    for verb in ["status", "doctor"] {
        let report = server.run(verb).out;
        assert!(report.contains("lost its ACLs") && report.contains("--unix-socket"), "{report}");
    }
    assert!(before.contains("try: consul acl bootstrap"), "{before}");
}
