//! Identifies and signals processes, guarding against PID reuse.

pub(crate) use super::platform::Condition;
use super::platform::{self, ProcessInfo};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// A PID and a start time. Together, they uniquely identify a process until the next reboot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Process {
    pid: u32,
    started_at: u64,
}

impl Process {
    /// Returns the current process.
    pub(crate) fn own() -> Option<Self> {
        Self::of(std::process::id())
    }

    /// Returns the process that currently has this PID.
    pub(crate) fn of(pid: u32) -> Option<Self> {
        let ProcessInfo { started_at, .. } = platform::process(pid)?;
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
        for ProcessInfo { pid, parent, started_at, .. } in platform::processes() {
            children.entry(parent).or_default().push(Self { pid, started_at });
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
        let found = platform::process(self.pid).filter(|it| it.started_at == self.started_at);
        found.map_or(Condition::Gone, |it| it.condition)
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
    fn a_child_is_found_paused_resumed_and_killed() {
        let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        let process = Process::of(child.id()).unwrap();
        let is_descendant = Process::own().unwrap().descendants(&[]).contains(&process);
        let reaches = |signal, condition| {
            process.signal(signal);
            let until = Instant::now() + Duration::from_secs(60);
            while process.condition() != condition && Instant::now() < until {
                std::thread::yield_now();
            }
            process.condition() == condition
        };
        let reached = [
            reaches(Signal::STOP, Condition::Paused),
            reaches(Signal::CONT, Condition::Running),
            // The child has not been reaped yet, so this checks that a zombie counts as gone.
            reaches(Signal::KILL, Condition::Gone),
        ];
        child.kill().and_then(|()| child.wait()).unwrap();
        assert!(is_descendant);
        assert_eq!(reached, [true; 3]);
    }

    #[test]
    fn malformed_identifiers_are_rejected() {
        for text in ["", "1", "1:", ":1", "x:1", "-1:2"] {
            assert_eq!(Process::parse(text), None, "{text:?}");
        }
    }
}
