//! Tests the log lines, errors and metrics that etcd container startup scripts and monitoring
//! depend on.

use crate::as_etcd::{called, etcd, words};
use crate::harness::http::{Request, page};
use crate::harness::{Output, Running, directory, output, ports, run, send, wait_until};
use crate::tls::logged;
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;

const CONNECTED: &str = "established TCP streaming connection with remote peer";
const REMOVED: &str = "the member has been permanently removed from the cluster";

/// The directory and ports for three members and an optional fourth.
struct Site {
    dir: PathBuf,
    clients: [u16; 4],
    peers: [u16; 4],
}

impl Site {
    fn new(name: &str) -> Self {
        Self { dir: directory(name), clients: ports(), peers: ports() }
    }

    fn client(&self, at: usize) -> String {
        format!("127.0.0.1:{}", self.clients.get(at).expect("a member"))
    }

    fn peer(&self, at: usize) -> String {
        format!("http://127.0.0.1:{}", self.peers.get(at).expect("a member"))
    }

    fn start(&self, at: usize, more: &str) -> (Running, PathBuf) {
        let all = [0, 1, 2].map(|at| format!("n{at}={}", self.peer(at))).join(",");
        let members = if more.contains("--join") {
            more.into()
        } else {
            format!("--initial-cluster {all} {more}")
        };
        let urls = format!(
            "--listen-client-urls http://{} --listen-peer-urls {}",
            self.client(at),
            self.peer(at)
        );
        etcd(&self.dir, &format!("n{at}"), &format!("{urls} {members}"))
    }

    /// Starts three members. The second runs with `--strict-reconfig-check=false`.
    fn start_all(&self) -> [Running; 3] {
        let all =
            [self.start(0, ""), self.start(1, "--strict-reconfig-check=false"), self.start(2, "")];
        all.map(|(running, log)| {
            logged(&log, r#""status":"SERVING""#);
            logged(&log, CONNECTED);
            running
        })
    }

    fn ctl(&self, at: usize, line: &str) -> Output {
        let line = format!("--endpoints {} --command-timeout 60s {line}", self.client(at));
        output(called("etcdctl", &self.dir), &words(&line))
    }

    /// Returns the sum over all series of a metric. Panics if the metric does not exist.
    fn metric(&self, at: usize, name: &str) -> f64 {
        let page = page(&self.client(at), "/metrics");
        let series = page.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
        let values = series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.reduce(|sum, value| sum + value).expect(name)
    }

    fn until_connected(&self, at: usize, count: f64) {
        wait_until("the links are known", || {
            (self.metric(at, "etcd_network_active_peers") - count).abs() < 0.5
        });
    }
}

/// Startup scripts run the server until it logs one of these lines, and use that line to decide
/// whether to keep the data.
#[test]
#[ignore = "long"]
fn a_restarted_node_logs_whether_it_is_still_a_member() {
    let site = Site::new("images-member");
    let [_first, _second, third] = site.start_all();
    drop(third);
    let (third, log) = site.start(2, "");
    logged(&log, CONNECTED);
    drop(third);
    site.ctl(0, "member remove n2").ok();
    let (mut third, log) = site.start(2, "");
    assert_eq!(third.wait(), Some(0));
    let text = fs::read_to_string(log).expect("a log");
    assert!(text.contains(REMOVED) && !text.contains(CONNECTED), "{text}");

    fs::remove_dir_all(site.dir.join("n2.etcd")).expect("remove directory");
    let (_third, log) = site.start(2, "--initial-cluster-token other");
    logged(&log, r#""error":"cluster ID mismatch""#);
    let (mut twin, log) = etcd(
        &site.dir,
        "twin",
        &format!("--listen-peer-urls {} --listen-client-urls http://127.0.0.1:0", site.peer(0)),
    );
    assert_eq!(twin.wait(), Some(1));
    logged(&log, r#"{"level":"fatal""#);
}

#[test]
#[ignore = "long"]
fn member_add_is_rejected_if_the_running_members_would_not_form_a_quorum() {
    let site = Site::new("images-strict");
    let [_first, _second, third] = site.start_all();
    let add = |at, port: u16, more: &str| {
        site.ctl(at, &format!("member add x --peer-urls http://127.0.0.1:{port} {more}"))
    };
    drop(third);
    site.until_connected(0, 1.0);
    let rejected = add(0, 1, "");
    assert!(rejected.err.contains("etcdserver: unhealthy cluster"), "{rejected:?}");
    assert_eq!(site.ctl(0, "member list").ok().lines().count(), 3);
    add(0, 1, "--learner").ok();
    // Without maintenance mode, the fourth member would replace the third.
    run(&["--endpoints", &site.client(0), "member", "maintenance", "n2"]).ok();
    let (_fourth, log) = site.start(3, &format!("--join {}", site.client(0)));
    logged(&log, CONNECTED);
    site.until_connected(0, 2.0);
    // Three running members are a quorum of five, but not of six.
    add(0, 2, "").ok();
    assert!(add(0, 3, "").err.contains("etcdserver: unhealthy cluster"));
    add(1, 3, "").ok();
}

#[test]
fn member_add_is_rejected_while_too_few_members_have_started() {
    let site = Site::new("images-unstarted");
    let urls = format!(
        "--listen-client-urls http://{} --listen-peer-urls {}",
        site.client(0),
        site.peer(0)
    );
    let (_node, log) = etcd(&site.dir, "n0", &urls);
    logged(&log, "ready to serve client requests");
    site.ctl(0, "member add b --peer-urls http://127.0.0.1:1").ok();
    let rejected = site.ctl(0, "member add c --peer-urls http://127.0.0.1:2");
    assert!(rejected.err.contains("not enough started members"), "{rejected:?}");
}

#[test]
#[ignore = "long"]
fn metrics_count_late_heartbeats_slow_reads_and_lost_peers() {
    let site = Site::new("images-metrics");
    let all = site.start_all();
    site.ctl(0, "lease grant 60").ok();
    page(&site.client(0), "/readyz");
    for name in [
        "etcd_debugging_lease_granted_total",
        "etcd_disk_wal_write_bytes_total",
        "etcd_network_known_peers",
        "etcd_server_healthchecks_total",
        "os_fd_used",
        "process_virtual_memory_bytes",
    ] {
        assert!(site.metric(0, name) > 0.0, "{name}");
    }
    // The leader is paused until another member has replaced it, which takes several heartbeats.
    wait_until("a paused leader has counted late heartbeats", || {
        let leads = |at: &usize| site.metric(*at, "etcd_server_is_leader") > 0.0;
        let Some((at, leader)) = all.iter().enumerate().find(|(at, _)| leads(at)) else {
            return false;
        };
        send(leader.pid(), Signal::STOP);
        wait_until("another member becomes leader", || {
            (0..3).any(|other| other != at && leads(&other))
        });
        send(leader.pid(), Signal::CONT);
        site.metric(at, "etcd_server_heartbeat_send_failures_total") > 0.0
    });
    let [_first, second, third] = all;
    drop((second, third));
    site.until_connected(0, 0.0);
    assert!(site.metric(0, "etcd_network_disconnected_peers_total") >= 2.0);
    let read = Request { body: r#"{"key":"YQ=="}"#, ..Request::new("POST /v3/kv/range") };
    let mut reads = Vec::new();
    wait_until("a read without a quorum is counted", || {
        if reads.len() < 100 {
            reads.push(read.send(&site.client(0)).expect("send request"));
        }
        site.metric(0, "etcd_server_slow_read_indexes_total") > 0.0
    });
    site.metric(0, "etcd_server_read_indexes_failed_total");
}
