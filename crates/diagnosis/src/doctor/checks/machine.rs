//! Checks whether a machine and a data directory are suitable for a node.

use super::disks::{HALTING_SECONDS, SLOW_SECONDS};
use crate::doctor::finding::{Finding, Found, When};
use crate::memory::{needed_for, quota_for};
use crate::size::size;
use std::time::Duration;

/// A node is busy with its log, its sockets and its clients at the same time.
const CPUS: usize = 2;
/// Every client and every member is a socket, and every socket a file.
const FILES: u64 = 4096;
/// The log writes one file while it makes the next, and keeps those that no checkpoint covers.
const SEGMENTS: u64 = 4;
/// While a checkpoint is made there are two whole ones beside it.
const CHECKPOINTS: u64 = 3;

/// The input of the machine checks. `None` or an empty list means unknown.
#[derive(Clone, Default, Debug)]
pub struct MachineFacts {
    /// The directory, as it was named.
    pub dir: String,
    /// Why nothing can be written there.
    pub trouble: Option<String>,
    /// The process that has locked the directory.
    pub holder: Option<String>,
    /// The file system of the directory.
    pub home: FileSystem,
    /// The latencies of small synced writes, in ascending order.
    pub syncs: Vec<Duration>,
    /// Bytes that are free there or belong to the node that is there.
    pub space: Option<u64>,
    /// The memory of the machine, or the limit of the control group.
    pub memory: Option<u64>,
    /// Files that a process may open.
    pub files: Option<u64>,
    /// The number of usable CPUs.
    pub cpus: Option<usize>,
    /// The default segment size, in bytes.
    pub segment: u64,
    /// The default quota, in bytes.
    pub quota: u64,
}

/// What the directory is on.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum FileSystem {
    /// A disk of this machine, as far as can be seen.
    #[default]
    Disk,
    /// A disk of another machine, under this name.
    Network(&'static str),
    /// Memory.
    Memory,
    /// What a container writes beside its image.
    Layer,
}

impl MachineFacts {
    /// The sync latency at this percentile.
    fn sync(&self, hundredths: usize) -> Option<Duration> {
        let at = self.syncs.len().checked_sub(1)? * hundredths / 100;
        self.syncs.get(at).copied()
    }

    /// How fast its disk is, for people.
    pub fn sync_summary(&self) -> Option<String> {
        let (half, most) = (short(self.sync(50)?), short(self.sync(99)?));
        Some(format!("a sync takes {half}, 99 of 100 at most {most}"))
    }
}

fn one(finding: Option<Finding>) -> Found {
    Some(finding.into_iter().collect())
}

pub(super) fn directory(machine: &MachineFacts) -> Found {
    let dir = &machine.dir;
    one(machine.trouble.as_ref().map(|trouble| {
        let (what, why) = (format!("nothing can be written to {dir}: {trouble}"), "no node starts");
        let remedy = format!("take another, or make it: sudo install -d -m 700 -o \"$USER\" {dir}");
        Finding::new(When::Now, what, why, remedy)
    }))
}

pub(super) fn holder(machine: &MachineFacts) -> Found {
    one(machine.holder.as_ref().map(|holder| {
        let what = format!("{holder} has {}", machine.dir);
        let why = "a second node cannot start there";
        Finding::new(When::Now, what, why, "if it is your node all is well; else take another DIR")
    }))
}

pub(super) fn file_system(machine: &MachineFacts) -> Found {
    let dir = &machine.dir;
    let (what, why, remedy) = match machine.home {
        FileSystem::Disk => return Some(Vec::new()),
        FileSystem::Network(name) => (
            format!("{dir} is on another machine ({name})"),
            "when the network halts the node does, and its syncs may promise too much",
            "take a directory on a disk of this machine",
        ),
        FileSystem::Memory => (
            format!("{dir} is in memory"),
            "after a restart of the machine everything in it is gone",
            "take a directory on a disk",
        ),
        FileSystem::Layer => (
            format!("{dir} belongs to this container"),
            "it goes when the container does",
            "mount a volume there",
        ),
    };
    one(Some(Finding::new(When::Soon, what, why, remedy)))
}

pub(super) fn syncs(machine: &MachineFacts) -> Found {
    let longest = machine.sync(99)?.as_secs_f64();
    let when = if longest >= HALTING_SECONDS { When::Soon } else { When::OneDay };
    one((longest >= SLOW_SECONDS).then(|| {
        let what = format!("1 of 100 syncs takes {:.0} ms or longer", longest * 1e3);
        let why = "every write waits for the disks of a majority";
        Finding::new(when, what, why, "take a disk with flash memory that nobody else writes to")
    }))
}

pub(super) fn space(machine: &MachineFacts) -> Found {
    let (space, MachineFacts { segment, quota, .. }) = (machine.space?, machine);
    let what = format!("{} has room for {}", machine.dir, size(space));
    if space < SEGMENTS * segment {
        let why = format!("the log alone wants {}", size(SEGMENTS * segment));
        let remedy = "free some space, or start the node with a smaller --segment-bytes";
        return one(Some(Finding::new(When::Now, what, why, remedy)));
    }
    let wanted = CHECKPOINTS * quota + SEGMENTS * segment;
    one((space < wanted).then(|| {
        let why = format!("data that grows to its quota wants {}", size(wanted));
        let most = (space - SEGMENTS * segment) / CHECKPOINTS;
        let remedy = format!("start every member with --quota-backend-bytes {}", round(most));
        Finding::new(When::OneDay, what, why, remedy)
    }))
}

pub(super) fn files(machine: &MachineFacts) -> Found {
    let files = machine.files?;
    one((files < FILES).then(|| {
        let what = format!("a process may open {files} files here");
        let why = "each client is one: those beyond are turned away";
        let remedy = "ulimit -n 65536 before the node starts; for systemd: LimitNOFILE=65536";
        Finding::new(When::OneDay, what, why, remedy)
    }))
}

pub(super) fn memory(machine: &MachineFacts) -> Found {
    let (memory, quota) = (machine.memory?, machine.quota);
    one((memory < needed_for(quota)).then(|| {
        let what = format!("there are {} of memory", size(memory));
        let why = format!("data may grow to {}, and is held in memory", size(quota));
        let remedy = match quota_for(memory) {
            0 => "give it more memory".to_owned(),
            quota => format!("start every member with --quota-backend-bytes {quota}"),
        };
        Finding::new(When::OneDay, what, why, remedy)
    }))
}

pub(super) fn cpus(machine: &MachineFacts) -> Found {
    let cpus = machine.cpus?;
    one((cpus < CPUS).then(|| {
        let (what, why) =
            ("there is one CPU", "clients, log and other members wait for each other");
        Finding::new(When::OneDay, what, why, "give it two or more")
    }))
}

fn short(time: Duration) -> String {
    match time.as_micros() {
        micros @ ..1000 => format!("{micros} µs"),
        micros => format!("{:.1} ms", micros as f64 / 1e3),
    }
}

/// Whole mebibytes, for a flag.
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

    /// What a check says of a good machine with one thing changed.
    fn told(
        check: fn(&MachineFacts) -> Found,
        change: impl FnOnce(&mut MachineFacts),
    ) -> (When, String) {
        let mut machine = good();
        assert_eq!(check(&machine), Some(Vec::new()));
        change(&mut machine);
        let found = check(&machine).unwrap().remove(0);
        (found.when, found.what)
    }

    #[test]
    fn a_directory_must_be_free_and_writable() {
        let found = told(directory, |it| it.trouble = Some("it is a file".into()));
        assert_eq!(found, (When::Now, "nothing can be written to data: it is a file".into()));
        let found = told(holder, |it| it.holder = Some("process 7".into()));
        assert_eq!(found, (When::Now, "process 7 has data".into()));
    }

    #[test]
    fn only_a_disk_of_ones_own_keeps_what_it_promises() {
        let on = |home| told(file_system, |it| it.home = home);
        assert_eq!(on(FileSystem::Network("NFS")).1, "data is on another machine (NFS)");
        assert_eq!(on(FileSystem::Memory).1, "data is in memory");
        assert_eq!(on(FileSystem::Layer).1, "data belongs to this container");
    }

    #[test]
    fn slow_syncs_are_told_by_the_hundredth() {
        let with = |ms, times: usize| {
            told(syncs, |it| it.syncs.extend(vec![Duration::from_millis(ms); times]))
        };
        assert_eq!(with(40, 10), (When::OneDay, "1 of 100 syncs takes 40 ms or longer".into()));
        assert_eq!(with(600, 10).0, When::Soon);
        let mut once = good();
        once.syncs.push(Duration::from_secs(9));
        assert_eq!(syncs(&once), Some(Vec::new()), "one is no rule");
        assert_eq!(syncs(&MachineFacts::default()), None);
        let sync_summary = good().sync_summary().unwrap();
        assert_eq!(sync_summary, "a sync takes 1.0 ms, 99 of 100 at most 1.0 ms");
        assert_eq!(short(Duration::from_nanos(90_400)), "90 µs");
    }

    #[test]
    fn room_must_do_for_the_log_now_and_for_checkpoints_one_day() {
        assert_eq!(told(space, |it| it.space = Some(100 << 20)).0, When::Now);
        let (when, what) = told(space, |it| it.space = Some(4 << 30));
        assert_eq!((when, what.as_str()), (When::OneDay, "data has room for 4.3 GB"));
    }

    #[test]
    fn a_small_machine_is_told_what_it_lacks() {
        assert_eq!(told(files, |it| it.files = Some(1024)).1, "a process may open 1024 files here");
        assert_eq!(told(memory, |it| it.memory = Some(1 << 30)).1, "there are 1.1 GB of memory");
        assert_eq!(told(cpus, |it| it.cpus = Some(1)).1, "there is one CPU");
        for check in [space, files, memory, cpus] {
            assert_eq!(check(&MachineFacts::default()), None, "nobody knows");
        }
    }
}
