//! Tests common operator tasks with minimal command lines, and the command names of the previous
//! release.

use crate::as_etcd::words;
use crate::harness::http::{Request, page};
use crate::harness::{
    Cluster, Output, Running, command, directory, output, program, wait_until, with_clean_env,
};
use crate::tls::certs;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A set of members that each have their own loopback address, so that they can all use the default
/// ports.
struct Site {
    dir: PathBuf,
    subnet: &'static str,
}

impl Site {
    fn new(name: &str, subnet: &'static str) -> Self {
        let site = Self { dir: directory(name), subnet };
        let certs_dir = site.dir.join("certs");
        certs(&certs_dir, &["init"]).ok();
        certs(&certs_dir, &["client", "root"]).ok();
        for number in 1..=4 {
            certs(&certs_dir, &["node", &format!("n{number}"), &site.ip(number)]).ok();
        }
        std::fs::write(site.dir.join("password"), "secret").unwrap();
        site
    }

    fn ip(&self, number: usize) -> String {
        format!("{}.{number}", self.subnet)
    }

    fn initial_cluster(&self) -> String {
        let members = [1, 2, 3].map(|it| format!("n{it}=https://{}:2380", self.ip(it)));
        format!("--initial-cluster {}", members.join(","))
    }

    fn binary(&self) -> Command {
        let mut binary = with_clean_env(Command::new(program()));
        binary.current_dir(&self.dir);
        binary
    }

    /// Starts a member with six flags. `cluster` is the last of them.
    fn start(&self, number: usize, data: &str, cluster: &str) -> Running {
        let line = format!(
            "server --name n{number} --data-dir {data}/n{number} --address {} --certs-dir certs --root-password-file password {cluster}",
            self.ip(number)
        );
        let mut server = self.binary();
        server.args(words(&line)).stderr(Stdio::null());
        Running::start(server)
    }

    fn start_all(&self, data: &str) -> Vec<Running> {
        let members =
            Vec::from_iter((1..=3).map(|it| self.start(it, data, &self.initial_cluster())));
        self.call("status --wait").ok();
        members
    }

    fn call(&self, line: &str) -> Output {
        let endpoints = [1, 2, 3].map(|it| format!("{}:2379", self.ip(it))).join(",");
        output(self.binary(), &words(&format!("--endpoints {endpoints} --certs-dir certs {line}")))
    }

    /// Waits until `status` and `member list` both show the expected role, health and mode for a
    /// member.
    fn wait_for_member(&self, name: &str, expected: [&str; 3]) {
        let shows = |line: &str, key: &str| {
            let listed: Value = serde_json::from_str(&self.call(line).out).unwrap_or_default();
            let mut members = listed["members"].as_array().into_iter().flatten();
            members.any(|it| {
                it[key] == name && ["role", "health", "mode"].map(|field| &it[field]) == expected
            })
        };
        wait_until(&format!("{name} is {expected:?}"), || {
            shows("status -w json", "member") && shows("member list -w json", "name")
        });
    }

    fn revision_of_a_write(&self) -> u64 {
        let response: Value = serde_json::from_str(&self.call("put k v -w json").ok()).unwrap();
        response["header"]["revision"].as_u64().unwrap()
    }
}

#[test]
#[ignore = "long"]
fn a_secure_cluster_needs_six_flags_and_activate_ends_every_maintenance_mode() {
    let site = Site::new("six-flags", "127.97.1");
    let mut members = site.start_all("data");
    let at_first =
        format!("--endpoints {}:2379 --cacert certs/ca.crt --user root:secret get k", site.ip(1));
    assert_ne!(output(site.binary(), &words(&at_first)).code, Some(0), "a certificate is required");
    let with_variable = |flags: &str| {
        let mut client = site.binary();
        client.env("TRIMARAN_CERTS_DIR", "certs");
        output(client, &words(&format!("--endpoints {}:2379 get k{flags}", site.ip(1))))
    };
    with_variable("").ok();
    assert!(with_variable(" --cacert missing.crt").err.contains("missing.crt"), "flags win");
    let _fourth = site.start(4, "data", &format!("--join {}:2379", site.ip(1)));
    wait_until("the node joins", || site.call("member list").out.contains("\nn4 "));
    site.call("status --wait").ok();
    site.call("keyspace create orders --shards 4 --quota 1GiB").ok();
    assert!(site.call("keyspace list").ok().contains(" 1 GiB "));

    site.call("member maintenance n1").ok();
    drop(members.remove(0));
    site.wait_for_member("n1", ["voter", "down", "maintenance"]);
    // The first endpoint is down.
    site.call("snapshot save backup.snap").ok();
    members.push(site.start(1, "data", &site.initial_cluster()));
    site.wait_for_member("n1", ["voter", "up", "maintenance"]);
    assert!(site.call("status --wait").ok().contains("trimaran member activate n1"));
    site.call("member maintenance n1 --drain").ok();
    assert!(site.call("member list").ok().contains(" drained "));
    assert!(site.call("member maintenance n1").err.contains("already drained"));
    site.call("member activate n1").ok();
    wait_until("all members are active", || {
        site.call("member list").out.matches(" active ").count() == 4
    });
    let events = site.call("events --limit 0").ok();
    assert!(events.contains("shard 0 of orders") && !events.contains(" g0 "), "{events}");
}

/// Regression test: the guide's formula for the revision bump was easy to get wrong, and without a
/// bump both restores continued from the same revision.
#[test]
#[ignore = "long"]
fn restoring_one_backup_twice_never_reuses_a_revision() {
    let site = Site::new("restore-twice", "127.97.2");
    let members = site.start_all("data");
    site.call("snapshot save backup.snap").ok();
    let mut highest = site.revision_of_a_write();
    drop(members);
    for data in ["first", "second"] {
        let line = format!("recover cluster backup.snap {}", site.initial_cluster());
        let plan = output(site.binary(), &words(&line));
        assert_eq!(plan.code, Some(1), "nothing is restored yet: {plan:?}");
        assert!(plan.err.starts_with("Nothing has been restored yet."), "{plan:?}");
        for (line, number) in plan.out.lines().filter(|it| !it.starts_with('#')).zip(1..) {
            run_in_shell(&site.dir, &format!("{line} --data-dir {data}/n{number}"));
        }
        let _members = site.start_all(data);
        let revision = site.revision_of_a_write();
        assert!(revision > highest, "revision {revision} follows {highest}");
        highest = revision;
    }
}

/// Regression test: each restore added the full clock value to the revision of the previous
/// restore, so a later `recover cluster` moved revisions backwards.
#[test]
fn restoring_keyspaces_does_not_put_revisions_ahead_of_the_clock() {
    let cluster = Cluster::up("restore-clock", 1);
    let backup = cluster.dir.join("backup.snap");
    for name in ["a", "b"] {
        call(&cluster, &format!("keyspace create {name}")).ok();
    }
    call(&cluster, &format!("snapshot save {}", backup.display())).ok();
    let mut highest = 1_000_000_000;
    for name in ["a", "b", "a"] {
        call(&cluster, &format!("recover keyspace {name} --from {} --yes", backup.display())).ok();
        let response = call(&cluster, &format!("--keyspace {name} put k v -w json")).ok();
        let revision = serde_json::from_str::<Value>(&response).unwrap()["header"]["revision"]
            .as_u64()
            .unwrap();
        assert!(
            highest < revision && revision < offline::safe_bump().amount(0).unwrap(),
            "revision {revision} follows {highest}"
        );
        highest = revision;
    }
}

fn run_in_shell(dir: &Path, line: &str) {
    let mut shell = with_clean_env(Command::new("sh"));
    shell.current_dir(dir);
    output(shell, &["-c", line]).ok();
}

fn call(cluster: &Cluster, line: &str) -> Output {
    let endpoints = cluster.endpoints().join(",");
    output(command(), &words(&format!("--endpoints {endpoints} {line}")))
}

/// Regression test: with `--partition /`, all keys that started with a slash were placed in the
/// same shard.
#[test]
fn keys_with_a_leading_delimiter_are_spread_over_the_shards() {
    let cluster = Cluster::up("leading-delimiter", 1);
    call(&cluster, "keyspace create orders --shards 2 --partition /").ok();
    for order in 0..16 {
        call(&cluster, &format!("--keyspace orders put /{order}/total 1")).ok();
    }
    let is_spread = |name: &str| {
        let shards: Vec<Value> =
            serde_json::from_str(&call(&cluster, &format!("shard list {name} -w json")).ok())
                .unwrap();
        shards.iter().all(|it| it["keys"] != "0")
    };
    assert!(is_spread("orders"));
    assert_eq!(call(&cluster, "--keyspace orders del --prefix /7/").ok(), "1\n");
    call(&cluster, "keyspace set orders --shards 3").ok();
    assert!(is_spread("orders"));
    let backup = cluster.dir.join("backup.snap");
    call(&cluster, &format!("snapshot save {}", backup.display())).ok();
    call(&cluster, &format!("recover keyspace orders --from {} --as copy", backup.display())).ok();
    assert!(is_spread("copy"));
}

#[test]
#[ignore = "long"]
fn doctor_reports_a_shard_with_most_of_the_keys() {
    let cluster = Cluster::up("skewed-data", 1);
    call(&cluster, "keyspace create orders --shards 3 --partition /").ok();
    // All benchmark keys start with `bench/`, and `bench get` writes each key before reading it.
    call(&cluster, "bench get --keyspace orders --keys 1000 --seconds 1 --val-size 1KiB").ok();
    let report = call(&cluster, "doctor").out;
    assert!(report.contains("has 1000 of the keyspace's 1000 keys"), "{report}");
    call(&cluster, "keyspace set orders --partition /:2 --yes").ok();
    assert!(!call(&cluster, "doctor").out.contains("of the keyspace's 1000 keys"));
}

#[test]
fn a_partition_rule_that_puts_all_keys_in_one_shard_is_reported() {
    let cluster = Cluster::up("one-partition", 1);
    call(&cluster, "keyspace create orders").ok();
    for order in 0..20 {
        call(&cluster, &format!("--keyspace orders put /orders/{order}/total 1")).ok();
    }
    assert_eq!(call(&cluster, "--keyspace orders get --prefix / --count-only").ok(), "20\n");
    assert_eq!(call(&cluster, "ctl get --prefix / --count-only").code, Some(128));
    let warns = |flags: &str| {
        let Output { out, err, code } = call(&cluster, &format!("keyspace set orders {flags}"));
        assert_eq!(code, Some(0), "{out}{err}");
        (out + &err).contains("every key starts with \"/orders/\"")
    };
    assert!(!warns("--shards 2 --dry-run"));
    assert!(!warns("--shards 2 --partition /:2 --dry-run"));
    assert!(warns("--shards 2 --partition / --yes"));
    wait_until("doctor reports the skew", || {
        call(&cluster, "doctor").out.contains("has 20 of the keyspace's 20 keys")
    });
    assert!(warns("--shards 3 --dry-run"));
    call(&cluster, "--keyspace orders put /users/1/name x").ok();
    assert!(!warns("--shards 3 --dry-run"));
}

#[test]
fn only_a_browser_is_redirected_to_the_dashboard() {
    let cluster = Cluster::up("root-redirect", 1);
    let endpoint = cluster.node("n1").endpoint;
    let browser = Request { headers: "accept: text/html\r\n", ..Request::new("GET /") };
    let response = std::io::read_to_string(browser.send(&endpoint).unwrap()).unwrap();
    assert!(response.contains(" 302 ") && response.contains("location: ui/"), "{response}");
    assert!(page(&endpoint, "/").contains(" 404 "));
}

#[test]
#[ignore = "long"]
fn dev_accepts_leader_wherever_it_takes_a_node() {
    let cluster = Cluster::relayed("dev-leader", 3, &[]);
    let before = cluster.leader();
    cluster.dev(&["restart", "leader"]).ok();
    assert_ne!(cluster.node(&before.name).pid, before.pid);
    for line in ["slow leader 0ms", "on leader put k v", "logs leader"] {
        wait_until(line, || cluster.dev(&words(line)).code == Some(0));
    }
    let logs = cluster.dev(&["logs"]).ok();
    assert!(
        ["n1  ", "n2  ", "n3  "].iter().all(|name| logs.lines().any(|it| it.starts_with(name))),
        "{logs}"
    );
    assert!(logs.contains(" INFO  leader changed group=") && !logs.contains("\"msg\""), "{logs}");
    for _ in 0..2 {
        assert_eq!(cluster.dev(&["demo"]).ok().matches("\ndemo  ").count(), 12);
    }
    let logs = cluster.dev(&["logs"]).ok();
    assert!(logs.lines().any(|it| it.contains("group=demo/") && it.contains("leader=n")), "{logs}");
    wait_until("the leader is cut off", || cluster.dev(&["partition", "leader"]).code == Some(0));
}
