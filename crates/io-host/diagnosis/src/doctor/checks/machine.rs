//! Checks whether a machine and its data directory are suitable for running a node.

use super::disks::{SLOW_SECONDS, STALLING_SECONDS};
use crate::doctor::finding::{Finding, Found, Severity};
use crate::text::size::size;
use base::memory::MemoryShares;
use placement::sizing::DataSize;
use std::time::Duration;

/// The minimum CPU count. A node writes its log concurrently with serving clients and peers.
const CPUS: usize = 2;
/// The minimum open file limit. Every client and peer connection uses a file descriptor.
const FILES: u64 = 4096;
/// The minimum number of log segments that must fit on the disk. The log needs the current segment,
/// a preallocated one, and any segments not yet covered by a checkpoint.
const SEGMENTS: u64 = 4;

/// The input to the machine checks. `None` or an empty list means that the value is unknown.
#[derive(Clone, Default, Debug)]
pub struct MachineFacts {
    /// The data directory path, as given by the user.
    pub dir: String,
    /// The reason why the directory is not writable, if any.
    pub trouble: Option<String>,
    /// The process that holds the directory lock, if any.
    pub holder: Option<String>,
    /// The type of file system that the directory is on.
    pub home: FileSystem,
    /// The measured latencies of small synced writes, in ascending order.
    pub syncs: Vec<Duration>,
    /// The space available to the node in bytes, including the space that the directory already
    /// uses.
    pub space: Option<u64>,
    /// The machine's total memory or the cgroup memory limit, in bytes.
    pub memory: Option<u64>,
    /// The open file limit.
    pub files: Option<u64>,
    /// The number of usable CPUs.
    pub cpus: Option<usize>,
    /// The default segment size, in bytes.
    pub segment: u64,
    /// The default quota, in bytes.
    pub quota: u64,
}

/// The type of file system that a data directory is on.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum FileSystem {
    /// A local disk, or an unrecognized file system.
    #[default]
    Disk,
    /// A network file system, with the name of its type.
    Network(&'static str),
    /// An in-memory file system, such as tmpfs.
    Memory,
    /// The writable layer of a container.
    Layer,
    /// The type cannot be determined on this operating system.
    Unknown,
}

impl MachineFacts {
    /// Returns the sync latency at the given percentile.
    fn sync(&self, hundredths: usize) -> Option<Duration> {
        let at = self.syncs.len().checked_sub(1)? * hundredths / 100;
        self.syncs.get(at).copied()
    }

    /// Returns a one-line summary of the sync latency, if it was measured.
    pub fn sync_summary(&self) -> Option<String> {
        let half = short(self.sync(50)?);
        let most = short(self.sync(99)?);
        Some(format!("sync latency is {half} (p50), {most} (p99)"))
    }
}

fn one(finding: Option<Finding>) -> Found {
    Some(finding.into_iter().collect())
}

pub(super) fn directory(machine: &MachineFacts) -> Found {
    let dir = &machine.dir;
    one(machine.trouble.as_ref().map(|trouble| {
        let problem = format!("cannot write to {dir}: {trouble}");
        let impact = "a server cannot start with this data directory";
        let hint = format!(
            "choose another directory, or create it: sudo install -d -m 700 -o \"$USER\" {dir}"
        );
        Severity::Critical.finding(problem, impact, hint)
    }))
}

pub(super) fn holder(machine: &MachineFacts) -> Found {
    one(machine.holder.as_ref().map(|holder| {
        let problem = format!("{holder} has locked {}", machine.dir);
        let impact = "a second server cannot use the same data directory";
        Severity::Critical.finding(
            problem,
            impact,
            "ignore this if that process is your server; otherwise, choose another directory",
        )
    }))
}

pub(super) fn file_system(machine: &MachineFacts) -> Found {
    let dir = &machine.dir;
    let finding = |place: &str, impact, hint| {
        one(Some(Severity::Warning.finding(format!("{dir} is {place}"), impact, hint)))
    };
    let local = "choose a directory on a local disk";
    match machine.home {
        FileSystem::Disk => Some(Vec::new()),
        FileSystem::Unknown => None,
        FileSystem::Network(name) => {
            let impact = "a network outage would stall the server, and syncs may not be durable";
            finding(&format!("on a network file system ({name})"), impact, local)
        }
        FileSystem::Memory => {
            finding("on an in-memory file system", "all data will be lost on reboot", local)
        }
        FileSystem::Layer => {
            let impact = "all data will be lost when the container is removed";
            finding("in the container's writable layer", impact, "mount a volume at this path")
        }
    }
}

pub(super) fn syncs(machine: &MachineFacts) -> Found {
    let longest = machine.sync(99)?.as_secs_f64();
    let severity = if longest >= STALLING_SECONDS { Severity::Warning } else { Severity::Notice };
    one((longest >= SLOW_SECONDS).then(|| {
        let problem = format!("the p99 sync latency is {:.0} ms", longest * 1e3);
        let impact = "writes are slower, because each write must be synced to disk on a majority of \
             members";
        severity.finding(problem, impact, "use a dedicated SSD")
    }))
}

pub(super) fn space(machine: &MachineFacts) -> Found {
    let space = machine.space?;
    let MachineFacts { segment, quota, .. } = machine;
    let problem = format!("{} has {} available", machine.dir, size(space));
    if space < SEGMENTS * segment {
        let impact = format!("the log alone needs {}", size(SEGMENTS * segment));
        let hint = "free up disk space, or start the server with a smaller --segment-bytes";
        return one(Some(Severity::Critical.finding(problem, impact, hint)));
    }
    // The worst case for disk usage is a single node that stores only large values.
    let needed = |bytes| DataSize { small: 0, large: bytes }.disk_bytes(2, *segment);
    let wanted = needed(*quota);
    one((space < wanted).then(|| {
        let impact = format!("storing a full quota of data requires up to {}", size(wanted));
        let hint = match space.checked_sub(needed(0)) {
            Some(rest) => {
                let most = rest / (needed(1) - needed(0));
                format!("start every member with --quota-backend-bytes {}", round(most))
            }
            None => "free up disk space, or start the server with a smaller --segment-bytes".into(),
        };
        Severity::Notice.finding(problem, impact, hint)
    }))
}

pub(super) fn files(machine: &MachineFacts) -> Found {
    let files = machine.files?;
    one((files < FILES).then(|| {
        let problem = format!("the open file limit is only {files}");
        let impact = "each client connection uses a file descriptor, and new connections are refused at \
             the limit";
        let hint = "run `ulimit -n 65536` before starting the server, or set LimitNOFILE=65536 in the \
             systemd unit";
        Severity::Notice.finding(problem, impact, hint)
    }))
}

pub(super) fn memory(machine: &MachineFacts) -> Found {
    let memory = machine.memory?;
    let quota = machine.quota;
    one((memory < MemoryShares::limit_for(quota)).then(|| {
        let problem = format!("only {} of memory is available", size(memory));
        let impact = format!(
            "a full quota of {} requires {} of memory, unless most of the data is in large values",
            size(quota),
            size(MemoryShares::limit_for(quota))
        );
        let hint = match MemoryShares::data_for(memory) {
            0 => "add more memory".to_owned(),
            quota => format!("start every member with --quota-backend-bytes {quota}"),
        };
        Severity::Notice.finding(problem, impact, hint)
    }))
}

pub(super) fn cpus(machine: &MachineFacts) -> Found {
    let cpus = machine.cpus?;
    one((cpus < CPUS).then(|| {
        let problem = "only one CPU is available";
        let impact = "client requests, log writes and replication compete for it";
        Severity::Notice.finding(problem, impact, "give the server at least two CPUs")
    }))
}

fn short(time: Duration) -> String {
    match time.as_micros() {
        micros @ ..1000 => format!("{micros} µs"),
        micros => format!("{:.1} ms", micros as f64 / 1e3),
    }
}

/// Rounds down to whole MiB, for use as a flag value.
const fn round(bytes: u64) -> u64 {
    bytes >> 20 << 20
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: u64 = 1 << 40;

    fn good() -> MachineFacts {
        MachineFacts {
            dir: "data".into(),
            syncs: vec![Duration::from_millis(1); 200],
            space: Some(GOOD),
            memory: Some(GOOD),
            files: Some(65536),
            cpus: Some(4),
            segment: 64 << 20,
            quota: 2 << 30,
            ..MachineFacts::default()
        }
    }

    /// Applies `change` to a machine that passes the check, and returns the resulting finding.
    fn reported(
        check: fn(&MachineFacts) -> Found,
        change: impl FnOnce(&mut MachineFacts),
    ) -> (Severity, String) {
        let mut machine = good();
        assert_eq!(check(&machine), Some(Vec::new()));
        change(&mut machine);
        let found = check(&machine).unwrap().remove(0);
        (found.severity, found.problem)
    }

    #[test]
    fn unwritable_or_locked_data_directory_is_critical() {
        let found = reported(directory, |it| it.trouble = Some("it is a file".into()));
        assert_eq!(found, (Severity::Critical, "cannot write to data: it is a file".into()));
        let found = reported(holder, |it| it.holder = Some("process 7".into()));
        assert_eq!(found, (Severity::Critical, "process 7 has locked data".into()));
    }

    #[test]
    fn network_memory_and_container_file_systems_are_reported() {
        let on = |home| reported(file_system, |it| it.home = home);
        assert_eq!(on(FileSystem::Network("NFS")).1, "data is on a network file system (NFS)");
        assert_eq!(on(FileSystem::Memory).1, "data is on an in-memory file system");
        assert_eq!(on(FileSystem::Layer).1, "data is in the container's writable layer");
    }

    #[test]
    fn slow_syncs_are_judged_by_the_99th_percentile() {
        let with = |ms, times: usize| {
            reported(syncs, |it| it.syncs.extend(vec![Duration::from_millis(ms); times]))
        };
        assert_eq!(with(40, 10), (Severity::Notice, "the p99 sync latency is 40 ms".into()));
        assert_eq!(with(600, 10).0, Severity::Warning);
        let mut once = good();
        once.syncs.push(Duration::from_secs(9));
        assert_eq!(syncs(&once), Some(Vec::new()), "a single outlier is ignored");
        assert_eq!(syncs(&MachineFacts::default()), None);
        let sync_summary = good().sync_summary().unwrap();
        assert_eq!(sync_summary, "sync latency is 1.0 ms (p50), 1.0 ms (p99)");
        assert_eq!(short(Duration::from_nanos(90_400)), "90 µs");
    }

    #[test]
    fn space_must_suffice_for_the_log_and_for_checkpoints() {
        assert_eq!(reported(space, |it| it.space = Some(100 << 20)).0, Severity::Critical);
        let (severity, problem) = reported(space, |it| it.space = Some(4 << 30));
        assert_eq!((severity, problem.as_str()), (Severity::Notice, "data has 4.3 GB available"));
    }

    #[test]
    fn low_file_limit_memory_or_cpu_count_is_reported() {
        assert_eq!(
            reported(files, |it| it.files = Some(1024)).1,
            "the open file limit is only 1024"
        );
        assert_eq!(
            reported(memory, |it| it.memory = Some(1 << 30)).1,
            "only 1.1 GB of memory is available"
        );
        assert_eq!(reported(cpus, |it| it.cpus = Some(1)).1, "only one CPU is available");
        for check in [space, files, memory, cpus] {
            assert_eq!(check(&MachineFacts::default()), None, "the value is unknown");
        }
    }
}
