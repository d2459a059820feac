//! Tests servers invoked as `consul` that leave, are removed with the real Consul CLI, and rejoin.

use crate::as_etcd::words;
use crate::consul_link::{Host, SECRET, write};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::{Output, directory, output, run, send, wait_until};
use crate::tls::logged;
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;

/// Servers that share one configuration, at the addresses `127.56.NETWORK.NUMBER`.
struct Site {
    dir: PathBuf,
    network: u8,
}

impl Site {
    /// Creates the shared configuration. The first three servers bootstrap the cluster.
    fn new(network: u8, settings: &str) -> Self {
        let site = Self { dir: directory(&format!("consul-servers-{network}")), network };
        let join = [1, 2, 3].map(|number| site.ip(number));
        let text =
            format!("server = true\nbootstrap_expect = 3\nretry_join = {join:?}\n{settings}");
        write(&site.dir, "server.hcl", &text);
        site
    }

    fn ip(&self, number: u8) -> String {
        format!("127.56.{}.{number}", self.network)
    }

    fn start(&self, number: u8) -> Host {
        Host::start(&self.dir, &self.ip(number), "-config-file server.hcl")
    }

    fn has_left(&self, number: u8) -> bool {
        !self.dir.join(self.ip(number)).join("trimaran/member").exists()
    }
}

/// Runs the real Consul CLI.
fn consul(at: &Host, token: &str, line: &str) -> Output {
    let mut program = Command::new("consul");
    program.env("CONSUL_HTTP_ADDR", format!("{}:8500", at.ip)).env("CONSUL_HTTP_TOKEN", token);
    output(program, &words(line))
}

fn wait_for_voters(at: &Host, count: usize) {
    at.wait_for_count("/v1/status/peers", count);
    at.wait_for_status(&format!("GET /v1/operator/autopilot/health?token={SECRET}"), 200);
    run(&["--endpoints", &format!("{}:8301", at.ip), "status", "--wait"]).ok();
}

fn peers(at: &Host) -> String {
    consul(at, SECRET, "operator raft list-peers").ok()
}

/// Regression test: servers ignored `leave_on_terminate`.
#[test]
#[ignore = "needs consul"]
fn servers_signalled_together_leave_down_to_min_quorum_and_can_rejoin() {
    let settings =
        "leave_on_terminate = true\nskip_leave_on_interrupt = false\nautopilot { min_quorum = 4 }";
    let site = Site::new(40, settings);
    let [first, _second, mut third, mut fourth, mut fifth] =
        [1, 2, 3, 4, 5].map(|it| site.start(it));
    wait_for_voters(&first, 5);
    send(fourth.process.pid(), Signal::TERM);
    send(fifth.process.pid(), Signal::TERM);
    assert_eq!([fourth.process.wait(), fifth.process.wait()], [Some(0); 2]);
    assert_ne!(site.has_left(4), site.has_left(5), "exactly one server should be able to leave");
    first.wait_for_status("PUT /v1/kv/k", 200);
    let [fourth, _fifth] = [4, 5].map(|it| site.start(it));
    wait_for_voters(&first, 5);

    fourth.stop(Signal::INT);
    assert!(site.has_left(4));
    let _fourth = site.start(4);
    wait_for_voters(&first, 5);

    // Once `consul leave` returns, it must be safe to destroy the machine.
    consul(&third, "", "leave").ok();
    third.process.child.kill().unwrap();
    drop(third);
    first.wait_for_status("PUT /v1/kv/k", 200);
    wait_for_voters(&first, 4);
    let _third = site.start(3);
    wait_for_voters(&first, 5);
}

/// Regression test: `force-leave` did not remove a server's vote, `remove-peer` was not
/// implemented, and with ACLs enabled a removed server could never rejoin.
#[test]
#[ignore = "needs consul"]
fn with_acls_a_removed_server_stays_out_until_an_operator_adds_it_again() {
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{SECRET}" }} }}"#
    );
    let site = Site::new(41, &acl);
    let [first, mut second, third] = [1, 2, 3].map(|it| site.start(it));
    let agent = Host::start(&site.dir, &site.ip(9), &format!("-retry-join {}", first.ip));
    wait_for_voters(&first, 3);
    agent.wait_for_status(&format!("PUT /v1/kv/k?token={SECRET}"), 200);
    let token = |name: &str, rules: &str| {
        let put = |path: &str, body: String| {
            first.call(&format!("PUT /v1/acl/{path}?token={SECRET}"), &body).unwrap().json()
        };
        put("policy", format!(r#"{{"Name":"{name}","Rules":{rules:?}}}"#));
        let token = put("token", format!(r#"{{"Policies":[{{"Name":"{name}"}}]}}"#));
        token["SecretID"].as_str().unwrap().to_owned()
    };
    let operator = token("operator", r#"operator = "write""#);
    let other = token(
        "other",
        r#"operator = "read" agent_prefix "" { policy = "write" } node_prefix "" { policy = "write" }"#,
    );
    let force_leave = format!("force-leave {}", third.ip);
    let remove_peer = format!("operator raft remove-peer -address {}:8300", second.ip);
    for at in [&first, &agent] {
        for line in [&force_leave, &remove_peer] {
            let rejection = consul(at, &other, line);
            assert!(rejection.err.contains("403"), "{line}: {rejection:?}");
        }
    }
    assert!(consul(&first, &operator, &force_leave).err.contains("is still alive"));

    // Remove the management token, because it would let the server rejoin automatically.
    let file = std::fs::read_to_string(site.dir.join("server.hcl")).unwrap();
    write(&site.dir, "server.hcl", &file.replace(&format!(r#"master = "{SECRET}""#), ""));
    drop(third);
    consul(&agent, &operator, &force_leave).ok();
    wait_for_voters(&first, 2);
    let add = |host: &Host| {
        logged(&host.log, "cannot rejoin the cluster yet");
        assert!(!peers(&first).contains(&host.ip));
        let line = format!(
            "--endpoints {}:8301 member add {1} --peer-urls http://{1}:8300",
            first.ip, host.ip
        );
        run(&words(&line)).ok();
    };
    let mut third = site.start(3);
    add(&third);
    wait_for_voters(&first, 3);

    consul(&agent, &operator, &remove_peer).ok();
    assert_eq!(second.process.wait(), Some(0));
    wait_for_voters(&first, 2);
    assert!(consul(&first, &operator, &remove_peer).err.contains("was not found"));
    let second = site.start(2);
    add(&second);
    wait_for_voters(&first, 3);

    let listed = peers(&first);
    let line = listed.lines().find(|it| it.starts_with(&third.ip)).unwrap();
    consul(&third, &operator, &format!("operator raft remove-peer -id {}", words(line)[1])).ok();
    assert_eq!(third.process.wait(), Some(0));
    wait_for_voters(&first, 2);
}

/// Regression test: the setting that disables dead server cleanup was ignored.
#[test]
#[ignore = "needs consul"]
fn without_cleanup_a_dead_server_keeps_its_vote_until_it_is_forced_to_leave() {
    let site = Site::new(42, "autopilot { cleanup_dead_servers = false }");
    let [first, _second, third] = [1, 2, 3].map(|it| site.start(it));
    wait_for_voters(&first, 3);
    drop(third);
    first.wait_for_status("GET /v1/operator/autopilot/health", 429);
    let fourth = site.start(4);
    logged(&fourth.log, "ready to serve");
    let dead = site.ip(3);
    let votes =
        |ip: &str| peers(&first).lines().any(|it| it.starts_with(ip) && it.contains("true"));
    assert!(votes(&dead));
    consul(&first, "", &format!("force-leave {dead}")).ok();
    assert!(!peers(&first).contains(&dead));
    wait_until("the new server votes", || votes(&fourth.ip));
}

/// Regression test: a server that had just hung was still counted as alive, so the leave broke the
/// quorum.
#[test]
#[ignore = "long"]
fn a_server_does_not_leave_right_after_another_server_hangs() {
    let site = Site::new(43, "");
    let [mut first, second, _third] = [1, 2, 3].map(|it| site.start(it));
    wait_for_voters(&first, 3);
    send(second.process.pid(), Signal::STOP);
    let rejection = first.call("PUT /v1/agent/leave", "").unwrap();
    assert!(rejection.body.contains("no quorum"), "{}: {}", rejection.status, rejection.body);
    first.wait_for_status("PUT /v1/kv/k", 200);
    send(second.process.pid(), Signal::CONT);
    first.wait_for_status("PUT /v1/agent/leave", 200);
    assert_eq!(first.process.wait(), Some(0));
}

#[test]
#[ignore = "long"]
fn at_most_one_of_three_servers_stops_when_all_are_asked_to_leave() {
    let site = Site::new(44, "");
    let servers = [1, 2, 3].map(|it| site.start(it));
    servers.iter().for_each(|it| wait_for_voters(it, 3));
    let statuses = std::thread::scope(|scope| {
        let calls = servers.each_ref().map(|it| {
            let address = format!("{}:8500", it.ip);
            scope.spawn(move || {
                Request::new("PUT /v1/agent/leave").send(&address).and_then(Response::read)
            })
        });
        calls.map(|it| {
            let Response { status, body, .. } = it.join().unwrap().unwrap();
            assert!(status == 200 || body.contains("no quorum"), "{status}: {body}");
            status
        })
    });
    assert!(statuses.iter().filter(|it| **it == 200).count() <= 1, "{statuses:?}");
    for (server, _) in servers.iter().zip(statuses).filter(|(_, status)| *status != 200) {
        server.wait_for_status("PUT /v1/kv/k", 200);
    }
}
