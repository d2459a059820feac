//! Tests that a hung disk and the duration of the stall are reported everywhere an operator would
//! look.

use crate::harness::disk::SlowDisk;
use crate::harness::http::page;
use crate::harness::{Cluster, Output, run, text, wait_until, with_clean_env};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Far longer than any test.
const FOREVER: Duration = Duration::from_secs(3600);

/// Restarts a node on a disk that can be slowed down.
fn restart(cluster: &Cluster, node: &str) -> SlowDisk {
    cluster.dev(&["kill", node]).ok();
    let disk = SlowDisk::new(&cluster.dir.join(format!("{node}.delay")));
    let [slowsync, delay] = disk.words();
    let mut start = with_clean_env(Command::new(slowsync));
    start.args([delay, env!("CARGO_BIN_EXE_trimaran"), "dev", "--dir", text(&cluster.dir)]);
    // Discard the output. The `slowsync` helper lives as long as the node, so waiting for EOF would
    // block.
    let start = start.args(["start", node]).stdout(Stdio::null()).stderr(Stdio::null()).status();
    assert!(start.expect("run command").success(), "{node} starts again");
    disk
}

/// Runs a command with long timeouts, so that a slow machine does not make members look
/// unresponsive.
fn run_cli(cluster: &Cluster, words: &[&str]) -> Output {
    let endpoints = cluster.endpoints().join(",");
    let long_timeout =
        ["--endpoints", &endpoints, "--dial-timeout", "60s", "--command-timeout", "60s"];
    run(&[&long_timeout, words].concat())
}

fn lines(log: &Path, part: &str) -> usize {
    let log = std::fs::read_to_string(log).expect("read log");
    log.lines().filter(|line| line.contains(part)).count()
}

#[test]
fn round_trip_time_to_each_peer_is_exported_as_a_metric() {
    let cluster = Cluster::up("round-trips", 3);
    let endpoint = &cluster.endpoints()[0];
    let measured = "etcd_network_peer_round_trip_time_seconds_count{To=";
    wait_until("both latencies are measured", || {
        let numbers = page(endpoint, "/metrics");
        numbers.lines().filter(|line| line.starts_with(measured)).count() == 2
    });
}

/// Regression test: with two of three disks hung, no write succeeded. `status` still reported that
/// a failure could be tolerated, `/readyz` returned "ok", and nothing was logged.
#[test]
#[ignore = "needs seccomp notifications"]
fn stalled_disk_is_reported_by_status_doctor_readyz_and_the_log() {
    let cluster = Cluster::up("stall", 3);
    run_cli(&cluster, &["status", "--wait"]).ok();
    let leader = cluster.leader().name;
    let others: Vec<_> = cluster.ps().into_iter().filter(|node| node.name != leader).collect();
    let [one, two] = others.as_slice() else { panic!("expected two other nodes: {others:?}") };
    let unresponsive = "the disk has not answered for ";
    let disks = [one, two].map(|node| restart(&cluster, &node.name));
    run_cli(&cluster, &["status", "--wait"]).ok();

    disks[0].delay(FOREVER);
    run_cli(&cluster, &["put", "a", "b"]).ok();
    let mut output = String::new();
    wait_until("status reports reduced fault tolerance", || {
        output = run_cli(&cluster, &["status"]).ok();
        output.starts_with("degraded: cannot tolerate another member failure\n")
    });
    assert!(output.contains(&format!("  {}: {unresponsive}", one.name)), "{output}");
    let ready = page(&one.endpoint, "/readyz");
    assert!(ready.contains("[-]disk_stall failed: the disk has been unresponsive for "), "{ready}");
    assert!(
        page(&one.endpoint, "/livez").ends_with("\r\n\r\nok\n"),
        "the liveness check should still pass"
    );
    wait_until("the other nodes are ready", || {
        page(&two.endpoint, "/readyz").ends_with("\r\n\r\nok\n")
    });

    disks[1].delay(FOREVER);
    wait_until("no write is possible", || {
        // A stall is only detected while an operation is waiting for the disk.
        run(&["--endpoints", &two.endpoint, "--command-timeout", "100ms", "put", "a", "c"]);
        let Output { code, out, .. } = run_cli(&cluster, &["status"]);
        output = out;
        code == Some(5)
    });
    assert!(output.starts_with("no quorum: some or all keys cannot be written\n"), "{output}");
    assert!(
        output
            .contains("  default: too many disks are stalled or unreadable to complete a write\n"),
        "{output}"
    );
    let found = run_cli(&cluster, &["doctor"]).out;
    assert!(found.contains(&format!("critical {}: {unresponsive}", two.name)), "{found}");
    let ready = page(&cluster.node(&leader).endpoint, "/readyz");
    assert!(
        ready.contains("[-]disk_stall failed: writes may be delayed by unresponsive disks on "),
        "{ready}"
    );

    disks.iter().for_each(|disk| disk.delay(Duration::ZERO));
    // The leader learns of the recovery from the next heartbeats.
    wait_until("fault tolerance is restored", || {
        run_cli(&cluster, &["status"]).out.starts_with("healthy: can tolerate 1 member failure\n")
    });
    for node in [one, two] {
        let log = cluster.dir.join(format!("{}.log", node.name));
        let told = ["disk is unresponsive", "disk is responding again"].map(|it| lines(&log, it));
        // The real disk may also have stalled, so there can be more than one report.
        assert!(told[0] > 0 && told[0] == told[1], "{}: {told:?}", node.name);
    }
}
