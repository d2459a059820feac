//! Reads process statistics from the operating system. Unavailable values are 0.

use crate::clock;
use rustix::fs::statvfs;
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs;
use std::path::Path;

/// Field positions: the start time in `/proc/self/stat`, counted after the name, and the resident pages in
/// `/proc/self/statm`.
const STARTED: usize = 19;
const RESIDENT: usize = 1;

/// Resource usage of this process.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ProcessStats {
    pub(crate) memory: u64,
    pub(crate) descriptors: u64,
    pub(crate) descriptors_max: u64,
    pub(crate) started: f64,
    pub(crate) clock: f64,
    /// Bytes of the disk that has the data directory, and those that are free.
    pub(crate) disk: u64,
    pub(crate) disk_free: u64,
}

/// Collects the statistics; `data_dir` selects the disk.
pub(crate) fn process(data_dir: &Path) -> ProcessStats {
    let disk = statvfs(data_dir).map_or((0, 0), |it| {
        (it.f_blocks.saturating_mul(it.f_frsize), it.f_bavail.saturating_mul(it.f_frsize))
    });
    ProcessStats {
        disk: disk.0,
        disk_free: disk.1,
        memory: memory().unwrap_or(0),
        descriptors: fs::read_dir("/proc/self/fd").map_or(0, |all| all.count() as u64),
        descriptors_max: files_max(),
        started: started().unwrap_or(0.0),
        clock: clock::wall_ms() as f64 / 1000.0,
    }
}

/// How many files the process may have open.
pub(crate) fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit on open files to the hard limit. Each connection needs a descriptor, and the default is low
/// for compatibility with old programs.
pub(crate) fn raise_file_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // On failure the current limit remains.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

fn memory() -> Option<u64> {
    let pages = fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = pages.split(' ').nth(RESIDENT)?.parse().ok()?;
    Some(pages.saturating_mul(page_size() as u64))
}

/// The process start time, in seconds since 1970.
fn started() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    let booted: f64 = stat.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()?;
    let own = fs::read_to_string("/proc/self/stat").ok()?;
    // The name is in parentheses and may contain any character.
    let (_, behind) = own.rsplit_once(") ")?;
    let ticks: f64 = behind.split(' ').nth(STARTED)?.parse().ok()?;
    Some(booted + ticks / clock_ticks_per_second() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    #[test]
    #[cfg(target_os = "linux")]
    fn a_process_knows_itself() {
        let process = process(".".as_ref());
        assert!((1..process.disk).contains(&process.disk_free), "{process:?}");
        assert!(process.memory > 0 && process.descriptors >= 3, "{process:?}");
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        assert!(process.started > 0.0 && process.started <= now + 60.0, "{process:?} at {now}");
    }
}
