//! Counts the system calls of running processes with strace.

use super::counters::thread_statuses;
use crate::harness::cluster::status_field;
use crate::load::gap::send_signal;
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use xtask::Result;

const ATTACH_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Strace {
    child: Child,
    summary: PathBuf,
}

impl Drop for Strace {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Strace {
    /// Returns when all threads of these processes are traced.
    pub(super) fn attach(pids: &[u32], dir: &Path) -> Result<Self> {
        let summary = dir.join("strace.txt");
        let mut command = Command::new("strace");
        command.args(["-q", "-c", "-f", "-o"]).arg(&summary);
        command.args(pids.iter().map(|pid| format!("-p{pid}")));
        let child = command.spawn().map_err(|error| format!("strace: {error}"))?;
        let mut strace = Self { child, summary };
        let start = Instant::now();
        while thread_statuses(pids)?.iter().any(|it| status_field(it, "TracerPid:") == 0) {
            if strace.child.try_wait()?.is_some() || start.elapsed() > ATTACH_TIMEOUT {
                return Err("strace cannot attach".into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(strace)
    }

    /// Returns the number of calls per operation, the most frequent first.
    pub(super) fn detach(mut self, operations: f64) -> Result<Vec<(String, f64)>> {
        send_signal(self.child.id(), Signal::INT)?;
        self.child.wait()?;
        Ok(parse(&std::fs::read_to_string(&self.summary)?, operations))
    }
}

fn parse(summary: &str, operations: f64) -> Vec<(String, f64)> {
    let row = |line: &str| {
        let mut columns = line.split_whitespace();
        let count: f64 = columns.nth(3)?.parse().ok()?;
        let name = columns.next_back().filter(|name| *name != "total")?;
        Some((name.to_string(), count / operations))
    };
    let mut calls: Vec<_> = summary.lines().filter_map(row).collect();
    calls.sort_by(|(_, one), (_, other)| other.total_cmp(one));
    calls
}

#[cfg(test)]
mod tests {
    #[test]
    fn strace_summary_is_parsed() {
        let summary = "\
% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 60.11    0.100000          12       100        10 futex
 39.89    0.050000           5       300           epoll_wait
------ ----------- ----------- --------- --------- ----------------
100.00    0.150000           7       400        10 total
";
        assert_eq!(
            super::parse(summary, 100.0),
            [("epoll_wait".into(), 3.0), ("futex".into(), 1.0)]
        );
    }
}
