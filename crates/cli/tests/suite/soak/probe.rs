//! Measures a node's memory, threads, open files, metric series and disk usage.

use crate::harness::http::page;
use crate::harness::process_status;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const MIB: f64 = (1 << 20) as f64;
/// The unit of `st_blocks`, regardless of the file system's block size.
const BLOCK_BYTES: f64 = 512.0;

/// Reads a field of `/proc/PID/status`, such as `Threads`.
pub(crate) fn status(pid: i32, field: &str) -> f64 {
    process_status(pid, field).expect("the node runs") as f64
}

/// Returns the memory usage of a process in MiB.
pub(crate) fn memory(pid: i32) -> f64 {
    status(pid, "VmRSS") / 1024.0
}

/// Returns the target of each open file descriptor.
fn descriptors(pid: i32) -> Vec<String> {
    let all = fs::read_dir(format!("/proc/{pid}/fd")).expect("the node runs");
    let target = |entry: std::io::Result<fs::DirEntry>| fs::read_link(entry.ok()?.path()).ok();
    all.filter_map(target).map(|path| path.to_string_lossy().into_owned()).collect()
}

pub(crate) fn open_files(pid: i32) -> f64 {
    descriptors(pid).len() as f64
}

/// Returns the number of deleted files that still use disk space because the process has them open.
pub(crate) fn removed_files(pid: i32) -> f64 {
    descriptors(pid).iter().filter(|path| path.ends_with(" (deleted)")).count() as f64
}

/// Returns the disk usage of a data directory in MiB.
pub(crate) fn disk(directory: &Path) -> f64 {
    let files = fs::read_dir(data_dir::files_in(directory)).expect("the node has a data directory");
    // Files may be removed concurrently.
    let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.blocks() as f64));
    sizes.sum::<f64>() * BLOCK_BYTES / MIB
}

/// Returns the number of series in `/metrics`.
pub(crate) fn series(endpoint: &str) -> f64 {
    let response = page(endpoint, "/metrics");
    assert!(response.starts_with("HTTP/1.0 200"), "{response:.200}");
    let (_, body) = response.split_once("\r\n\r\n").expect("headers and body");
    body.lines().filter(|line| !line.starts_with('#')).count() as f64
}
