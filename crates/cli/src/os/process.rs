//! Identifies and signals processes, guarding against PID reuse.

use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// A PID and a start time in kernel clock ticks. Together, they uniquely identify a process until
/// the next reboot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Process {
    pid: u32,
    started_at: u64,
}

/// The state of a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Condition {
    /// The process is running or sleeping.
    Running,
    /// The process was stopped by SIGSTOP.
    Paused,
    /// The process has exited.
    Gone,
}

impl Process {
    /// Returns the current process.
    pub(crate) fn own() -> Option<Self> {
        Self::of(std::process::id())
    }

    /// Returns the process that currently has this PID.
    pub(crate) fn of(pid: u32) -> Option<Self> {
        let ProcStat { started_at, .. } = read_stat(pid)?;
        Some(Self { pid, started_at })
    }

    /// Parses the format produced by `Display`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (pid, started_at) = text.split_once(':')?;
        Some(Self { pid: pid.parse().ok()?, started_at: started_at.parse().ok()? })
    }

    /// Returns all descendants of this process, parents first. Excludes the processes in `skipped`
    /// and their descendants.
    pub(crate) fn descendants(self, skipped: &[Self]) -> Vec<Self> {
        let mut children: BTreeMap<u32, Vec<Self>> = BTreeMap::new();
        for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let pid = entry.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some((pid, stat)) = pid.and_then(|pid| Some((pid, read_stat(pid)?))) {
                children
                    .entry(stat.parent)
                    .or_default()
                    .push(Self { pid, started_at: stat.started_at });
            }
        }
        let mut found = Vec::new();
        let mut parents = vec![self];
        while let Some(parent) = parents.pop() {
            let mut next = children.remove(&parent.pid).unwrap_or_default();
            next.retain(|child| !skipped.contains(child));
            found.extend(&next);
            parents.extend(next);
        }
        found
    }

    pub(crate) fn pid(self) -> u32 {
        self.pid
    }

    /// Returns the process state. A zombie only counts as gone once all its threads have exited,
    /// because it may hold files and ports until then.
    pub(crate) fn condition(self) -> Condition {
        match read_stat(self.pid) {
            Some(seen) if seen.started_at != self.started_at => Condition::Gone,
            None
            | Some(
                ProcStat { state: 'X' | 'x', .. } | ProcStat { state: 'Z', threads: 0..=1, .. },
            ) => Condition::Gone,
            Some(ProcStat { state: 'T' | 't', .. }) => Condition::Paused,
            Some(_) => Condition::Running,
        }
    }

    pub(crate) fn alive(self) -> bool {
        self.condition() != Condition::Gone
    }

    /// Sends a signal. Returns false if the process has exited.
    pub(crate) fn signal(self, signal: Signal) -> bool {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        self.alive() && pid.is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// Waits until the process has exited. Returns false on timeout.
    pub(crate) fn wait_gone(self, limit: Duration) -> bool {
        let until = Instant::now() + limit;
        while self.alive() {
            if Instant::now() >= until {
                return false;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        true
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.pid, self.started_at)
    }
}

/// Fields 3, 4, 20 and 22 of `/proc/PID/stat`.
struct ProcStat {
    state: char,
    parent: u32,
    threads: u64,
    started_at: u64,
}

fn read_stat(pid: u32) -> Option<ProcStat> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The process name in field 2 can contain any character, so count fields from its closing
    // parenthesis.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace();
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    let threads = fields.nth(15)?.parse().ok()?;
    let started_at = fields.nth(1)?.parse().ok()?;
    Some(ProcStat { state, parent, threads, started_at })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_identified_by_its_start_time_too() {
        let own = Process::own().expect("this process");
        assert_eq!(own.condition(), Condition::Running);
        assert_eq!(Process::parse(&own.to_string()), Some(own));
        let earlier = Process { started_at: own.started_at - 1, ..own };
        assert_eq!(earlier.condition(), Condition::Gone);
        assert!(!earlier.signal(Signal::TERM));
    }

    #[test]
    fn malformed_identifiers_are_rejected() {
        for text in ["", "1", "1:", ":1", "x:1", "-1:2"] {
            assert_eq!(Process::parse(text), None, "{text:?}");
        }
    }
}
