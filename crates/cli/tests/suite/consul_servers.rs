//! Servers under the name `consul` leave, are removed by Consul's own program, and come back.

use crate::as_etcd::words;
use crate::consul_link::{Host, SECRET, write};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::{Output, directory, output, run, send, wait_until};
use crate::tls::logged;
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;

/// Servers with one configuration, at the addresses `127.56.NETWORK.NUMBER`.
struct Site {
    dir: PathBuf,
    network: u8,
}

impl Site {
    /// The first three servers found the cluster.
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

/// Runs Consul's own program.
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

/// Servers ignored `leave_on_terminate`.
#[test]
#[ignore = "needs consul"]
fn servers_that_get_a_signal_together_leave_down_to_the_floor_and_come_back() {
    let settings =
        "leave_on_terminate = true\nskip_leave_on_interrupt = false\nautopilot { min_quorum = 4 }";
    let site = Site::new(40, settings);
    let [first, _second, mut third, mut fourth, mut fifth] =
        [1, 2, 3, 4, 5].map(|it| site.start(it));
    wait_for_voters(&first, 5);
    send(fourth.process.pid(), Signal::TERM);
    send(fifth.process.pid(), Signal::TERM);
    assert_eq!([fourth.process.wait(), fifth.process.wait()], [Some(0); 2]);
    assert_ne!(site.has_left(4), site.has_left(5), "exactly one can be spared");
    first.wait_for_status("PUT /v1/kv/k", 200);
    let [fourth, _fifth] = [4, 5].map(|it| site.start(it));
    wait_for_voters(&first, 5);

    fourth.stop(Signal::INT);
    assert!(site.has_left(4));
    let _fourth = site.start(4);
    wait_for_voters(&first, 5);

    // The reply permits the destruction of the machine.
    consul(&third, "", "leave").ok();
    third.process.child.kill().unwrap();
    drop(third);
    first.wait_for_status("PUT /v1/kv/k", 200);
    wait_for_voters(&first, 4);
    let _third = site.start(3);
    wait_for_voters(&first, 5);
}

/// `force-leave` left a server's vote, `remove-peer` was not served, and with ACLs no removed server came back.
#[test]
#[ignore = "needs consul"]
fn an_operator_removes_servers_which_under_acls_stay_out_until_they_are_added() {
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
            let refusal = consul(at, &other, line);
            assert!(refusal.err.contains("403"), "{line}: {refusal:?}");
        }
    }
    assert!(consul(&first, &operator, &force_leave).err.contains("is still alive"));

    // The management token would admit a server that comes back.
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

/// The setting was ignored.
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

/// The server that hung still counted as alive, and writes stopped.
#[test]
#[ignore = "long"]
fn a_server_does_not_stop_at_a_leave_just_after_another_has_begun_to_hang() {
    let site = Site::new(43, "");
    let [mut first, second, _third] = [1, 2, 3].map(|it| site.start(it));
    wait_for_voters(&first, 3);
    send(second.process.pid(), Signal::STOP);
    let refusal = first.call("PUT /v1/agent/leave", "").unwrap();
    assert!(refusal.body.contains("no quorum"), "{}: {}", refusal.status, refusal.body);
    first.wait_for_status("PUT /v1/kv/k", 200);
    send(second.process.pid(), Signal::CONT);
    first.wait_for_status("PUT /v1/agent/leave", 200);
    assert_eq!(first.process.wait(), Some(0));
}

#[test]
#[ignore = "long"]
fn of_three_servers_that_are_told_to_leave_together_at_most_one_stops() {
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
