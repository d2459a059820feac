//! Reads the counters that the kernel and the servers keep anyway.

use crate::harness::cluster::{Cluster, status_field};
use std::fs;
use xtask::Result;

/// The totals of all processes so far, each with its name and source.
pub(super) fn read(cluster: &Cluster) -> Result<[(&'static str, f64); 5]> {
    let threads = thread_statuses(&cluster.pids())?;
    let switches = |name| threads.iter().map(|it| status_field(it, name)).sum::<u64>() as f64;
    let metric = |name| cluster.nodes.iter().map(|node| node.metric(name)).sum::<Result<f64>>();
    Ok([
        ("voluntary switches (/proc)", switches("voluntary_ctxt_switches:")),
        ("involuntary switches (/proc)", switches("nonvoluntary_ctxt_switches:")),
        ("log syncs (/metrics)", metric("etcd_disk_wal_fsync_duration_seconds_count")?),
        ("bytes to the device (/sys)", cluster.device_bytes().unwrap_or(f64::NAN)),
        ("bytes to peers (/metrics)", metric("etcd_network_peer_sent_bytes_total")?),
    ])
}

/// The `status` file of every thread of these processes.
pub(super) fn thread_statuses(pids: &[u32]) -> Result<Vec<String>> {
    let mut statuses = Vec::new();
    for pid in pids {
        let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
        // A thread may end before its file is read.
        statuses.extend(threads.filter_map(|it| fs::read_to_string(it.path().join("status")).ok()));
    }
    Ok(statuses)
}
