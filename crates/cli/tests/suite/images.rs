//! What the start scripts of etcd's images and its monitoring rely on: log lines, refusals and metrics.

use crate::as_etcd::{called, etcd, words};
use crate::harness::http::{Request, page};
use crate::harness::{Output, Running, directory, output, ports, run, send, wait_until};
use crate::tls::logged;
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;

const CONNECTED: &str = "established TCP streaming connection with remote peer";
const REMOVED: &str = "the member has been permanently removed from the cluster";

/// The directory and ports of three members, and of a fourth.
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

    /// The second member does not check new members.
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

    /// The sum of all series of a metric, which must exist.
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

/// A script starts the server, and stops it at the first of these lines to decide whether to keep its data.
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

    fs::remove_dir_all(site.dir.join("n2.etcd")).expect("its data");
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
fn member_add_is_refused_while_the_others_would_be_no_quorum() {
    let site = Site::new("images-strict");
    let [_first, _second, third] = site.start_all();
    let add = |at, port: u16, more: &str| {
        site.ctl(at, &format!("member add x --peer-urls http://127.0.0.1:{port} {more}"))
    };
    drop(third);
    site.until_connected(0, 1.0);
    let refused = add(0, 1, "");
    assert!(refused.err.contains("etcdserver: unhealthy cluster"), "{refused:?}");
    assert_eq!(site.ctl(0, "member list").ok().lines().count(), 3);
    add(0, 1, "--learner").ok();
    // Otherwise the fourth member would take the place of the third.
    run(&["--endpoints", &site.client(0), "member", "maintenance", "n2"]).ok();
    let (_fourth, log) = site.start(3, &format!("--join {}", site.client(0)));
    logged(&log, CONNECTED);
    site.until_connected(0, 2.0);
    // Three of five would run, but not four of six.
    add(0, 2, "").ok();
    assert!(add(0, 3, "").err.contains("etcdserver: unhealthy cluster"));
    add(1, 3, "").ok();
}

#[test]
fn member_add_is_refused_while_too_few_members_have_started() {
    let site = Site::new("images-unstarted");
    let urls = format!(
        "--listen-client-urls http://{} --listen-peer-urls {}",
        site.client(0),
        site.peer(0)
    );
    let (_node, log) = etcd(&site.dir, "n0", &urls);
    logged(&log, "ready to serve client requests");
    site.ctl(0, "member add b --peer-urls http://127.0.0.1:1").ok();
    let refused = site.ctl(0, "member add c --peer-urls http://127.0.0.1:2");
    assert!(refused.err.contains("not enough started members"), "{refused:?}");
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
        wait_until("another leads", || (0..3).any(|other| other != at && leads(&other)));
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
            reads.push(read.send(&site.client(0)).expect("it listens"));
        }
        site.metric(0, "etcd_server_slow_read_indexes_total") > 0.0
    });
    site.metric(0, "etcd_server_read_indexes_failed_total");
}
