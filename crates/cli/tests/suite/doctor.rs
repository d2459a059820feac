//! Tests that `doctor` reports nothing for a healthy cluster, and reports a lost node or a full
//! keyspace.

use crate::harness::{Cluster, Output, command, run, text, wait_until};

/// Runs a command with long timeouts, so that a slow machine does not make members look
/// unresponsive.
fn at(cluster: &Cluster, words: &[&str]) -> Output {
    let endpoints = cluster.endpoints().join(",");
    let mut command = command();
    command.args(["--endpoints", &endpoints, "--dial-timeout", "60s", "--command-timeout", "60s"]);
    command.args(words).output().expect("run command").into()
}

/// The checks that depend on the test machine, whose disk may be slow or nearly full.
const MACHINE_CHECKS: [&str; 4] = ["disks", "space", "files", "memory"];

/// Returns the names of the checks with findings, excluding `MACHINE_CHECKS`.
fn found(cluster: &Cluster) -> Vec<String> {
    let output = at(cluster, &["doctor", "-w", "json"]).out;
    if !output.contains("\"unknown\":[]") {
        // A member that has just started may not report all of its data yet.
        return vec!["unknown".into()];
    }
    let names = output.split("\"check\":\"").skip(1).filter_map(|rest| rest.split('"').next());
    names.filter(|name| !MACHINE_CHECKS.contains(name)).map(str::to_owned).collect()
}

#[test]
#[ignore = "long"]
fn doctor_warns_near_the_quota_and_then_reports_the_nospace_alarm() {
    let small = ["--with", "quota-backend-bytes=2000000"];
    let cluster = Cluster::up_with("doctor", 3, &small);
    at(&cluster, &["keyspace", "create", "orders", "--shards", "6"]).ok();
    wait_until("doctor finds no problems", || found(&cluster).is_empty());
    let output = at(&cluster, &["doctor"]).ok();
    assert!(
        output.contains("all members are on one machine, which is only suitable for development"),
        "{output}"
    );

    let value = "x".repeat(100_000);
    let mut keys = 0;
    let mut put = || {
        keys += 1;
        at(&cluster, &["put", &format!("key{keys}"), &value]).code == Some(0)
    };
    while !found(&cluster).contains(&"quota".to_owned()) {
        assert!(put(), "doctor should warn before the quota is reached");
    }
    let output = at(&cluster, &["doctor"]).ok();
    assert!(output.contains("warning  default has used 8"), "{output}");
    assert!(output.contains("% of its 2.0 MB quota: "), "{output}");

    while put() {}
    wait_until("the alarm is raised", || found(&cluster).contains(&"alarms".to_owned()));
    let output = at(&cluster, &["doctor"]);
    assert_eq!(output.code, Some(5), "{output:?}");
    assert!(output.out.starts_with("critical alarm NOSPACE is active on n"), "{output:?}");
}

#[test]
fn doctor_reports_an_unreachable_node_and_a_locked_data_directory() {
    let cluster = Cluster::up("doctor-gone", 3);
    wait_until("doctor finds no problems", || found(&cluster).is_empty());
    cluster.dev(&["kill", "n2"]).ok();
    let output = at(&cluster, &["doctor"]);
    assert_eq!(output.code, Some(5), "{output:?}");
    assert!(
        output.out.starts_with(
            "critical n2 is down: the cluster cannot tolerate another member failure\n"
        )
    );
    assert!(output.out.contains("trimaran member remove n2\n"), "{output:?}");
    cluster.dev(&["start", "n2"]).ok();
    wait_until("doctor finds no problems again", || found(&cluster).is_empty());

    // Run the local checks on a directory that is in use, and on one that does not exist.
    let taken = run(&["doctor", "--data-dir", text(&cluster.dir.join("n1"))]);
    assert_eq!(taken.code, Some(5), "{taken:?}");
    assert!(taken.out.contains("a second server cannot use the same data directory"), "{taken:?}");
    let free = cluster.dir.join("free/node");
    let output = run(&["doctor", "--data-dir", text(&free)]).ok();
    assert!(output.contains("; sync latency is "), "{output}");
    assert!(!cluster.dir.join("free").exists(), "doctor must not create the directory");
}
