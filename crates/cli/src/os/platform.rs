//! Platform-specific ways to inspect processes, signals, sockets and file systems.
//!
//! The Linux variant documents each function, and the portable variant says how it differs.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::*;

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

/// An entry in the process table.
pub(crate) struct ProcessInfo {
    pub(crate) pid: u32,
    pub(crate) parent: u32,
    /// The start time, in a unit that depends on the platform.
    pub(crate) started_at: u64,
    pub(crate) condition: Condition,
}

/// A listening Unix socket.
pub(crate) struct ListedSocket {
    pub(crate) inode: u64,
    pub(crate) path: std::path::PathBuf,
}

/// The client end of a TCP connection.
pub(crate) struct Connection {
    pub(crate) source_port: u16,
    /// The process that opened the connection, if it is one of those that the caller asked about.
    pub(crate) owner: Option<u32>,
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    use super::{Condition, Connection, ListedSocket, ProcessInfo};
    use diagnosis::doctor::checks::machine::FileSystem;
    use rustix::fs::statfs;
    use rustix::process::{getpid, set_child_subreaper};
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};
    use std::{fs, io};

    /// Whether [`adopt_orphans`] has any effect.
    pub(crate) const ADOPTS_ORPHANS: bool = true;

    /// The flags value of a listening socket in `/proc/net/unix`.
    const LISTENING: &str = "00010000";

    /// File systems that are not backed directly by a local disk, keyed by Linux magic number.
    const FILE_SYSTEMS: &[(u64, FileSystem)] = &[
        (0x6969, FileSystem::Network("NFS")),
        (0xff53_4d42, FileSystem::Network("CIFS")),
        (0xfe53_4d42, FileSystem::Network("SMB")),
        (0x517b, FileSystem::Network("SMB")),
        (0x0102_1997, FileSystem::Network("9P")),
        (0x00c3_6400, FileSystem::Network("Ceph")),
        (0x0102_1994, FileSystem::Memory),
        (0x8584_58f6, FileSystem::Memory),
        (0x794c_7630, FileSystem::Layer),
    ];

    /// Looks up a process, using fields 3, 4, 20 and 22 of `/proc/PID/stat`.
    pub(crate) fn process(pid: u32) -> Option<ProcessInfo> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The process name in field 2 can contain any character, so count fields from its closing
        // parenthesis.
        let (_, fields) = stat.rsplit_once(')')?;
        let mut fields = fields.split_ascii_whitespace();
        let state = fields.next()?.chars().next()?;
        let parent = fields.next()?.parse().ok()?;
        let threads: u64 = fields.nth(15)?.parse().ok()?;
        let started_at = fields.nth(1)?.parse().ok()?;
        let condition = match state {
            'X' | 'x' => Condition::Gone,
            'Z' if threads <= 1 => Condition::Gone,
            'T' | 't' => Condition::Paused,
            _ => Condition::Running,
        };
        Some(ProcessInfo { pid, parent, started_at, condition })
    }

    /// Lists all processes.
    pub(crate) fn processes() -> Vec<ProcessInfo> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| process(entry.file_name().to_str()?.parse().ok()?)).collect()
    }

    /// Makes this process the new parent of any descendant whose parent exits.
    pub(crate) fn adopt_orphans() -> io::Result<()> {
        Ok(set_child_subreaper(Some(getpid()))?)
    }

    /// Returns a path to this binary that works even if an upgrade has replaced it on disk.
    pub(crate) fn own_executable() -> io::Result<PathBuf> {
        Ok("/proc/self/exe".into())
    }

    /// Returns true if this process ignores the signal with the given number.
    pub(crate) fn is_signal_ignored(number: i32) -> bool {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
        mask & 1 << (number - 1) != 0
    }

    /// Lists the listening Unix sockets in this network namespace (see proc_net(5)).
    pub(crate) fn listening_unix_sockets() -> Vec<ListedSocket> {
        let parse = |line: &str| {
            let (fields, path) = line.split_at_checked(line.find('/')?)?;
            let [_, _, _, LISTENING, _, _, inode] = Vec::from_iter(fields.split_whitespace())[..]
            else {
                return None;
            };
            Some(ListedSocket { inode: inode.parse().ok()?, path: path.into() })
        };
        let table = fs::read("/proc/net/unix").unwrap_or_default();
        String::from_utf8_lossy(&table).lines().filter_map(parse).collect()
    }

    /// Lists the TCP connections to `port` on 127.0.0.1, and tells which of `pids` opened each one.
    pub(crate) fn connections_to(port: u16, pids: &[u32]) -> io::Result<Vec<Connection>> {
        let table = fs::read_to_string("/proc/net/tcp")?;
        let mut owners = BTreeMap::new();
        for pid in pids {
            let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten();
            let targets = files.flatten().filter_map(|file| fs::read_link(file.path()).ok());
            owners.extend(targets.map(|target| (target, *pid)));
        }
        let listener = format!("{:08X}:{port:04X}", u32::from_ne_bytes([127, 0, 0, 1]));
        // Columns 2, 3 and 10 are a socket's local address, remote address and inode (proc_net(5)).
        let parse = |line: &str| {
            let mut columns = line.split_whitespace();
            let (_, from) = columns.nth(1)?.split_once(':')?;
            columns.next().filter(|to| *to == listener)?;
            let socket = PathBuf::from(format!("socket:[{}]", columns.nth(6)?));
            let source_port = u16::from_str_radix(from, 16).ok()?;
            Some(Connection { source_port, owner: owners.get(&socket).copied() })
        };
        Ok(table.lines().filter_map(parse).collect())
    }

    /// Returns the type of the file system that contains `dir`.
    pub(crate) fn file_system(dir: &Path) -> FileSystem {
        // The magic number is always 32 bits, but its type is signed on some platforms.
        let kind = statfs(dir).map(|about| about.f_type as u64 & 0xffff_ffff);
        let known =
            |kind| FILE_SYSTEMS.iter().find(|(number, _)| *number == kind).map(|(_, home)| *home);
        kind.ok().and_then(known).unwrap_or_default()
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable {
    use super::{Condition, Connection, ListedSocket, ProcessInfo};
    use diagnosis::doctor::checks::machine::FileSystem;
    use std::io;
    use std::path::{Path, PathBuf};
    use std::process::Command;
    use sysinfo::{Pid, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System};

    pub(crate) const ADOPTS_ORPHANS: bool = false;

    pub(crate) fn process(pid: u32) -> Option<ProcessInfo> {
        let pids = [Pid::from_u32(pid)];
        let found =
            list(ProcessesToUpdate::Some(&pids), ProcessRefreshKind::nothing().with_tasks());
        found.into_iter().find(|it| it.pid == pid)
    }

    pub(crate) fn processes() -> Vec<ProcessInfo> {
        list(ProcessesToUpdate::All, ProcessRefreshKind::nothing().without_tasks())
    }

    fn list(which: ProcessesToUpdate<'_>, fields: ProcessRefreshKind) -> Vec<ProcessInfo> {
        // Start afresh each time. On macOS, sysinfo only reads the state of a process that is new to it.
        let Ok(mut system) = System::new() else { return Vec::new() };
        system.refresh_processes_specifics(which, false, fields);
        system.processes().values().map(describe).collect()
    }

    fn describe(process: &sysinfo::Process) -> ProcessInfo {
        let has_other_threads = process.tasks().is_some_and(|tasks| !tasks.is_empty());
        let condition = match process.status() {
            ProcessStatus::Dead => Condition::Gone,
            ProcessStatus::Zombie if !has_other_threads => Condition::Gone,
            ProcessStatus::Stop | ProcessStatus::Tracing => Condition::Paused,
            _ => Condition::Running,
        };
        ProcessInfo {
            pid: process.pid().as_u32(),
            parent: process.parent().map_or(0, Pid::as_u32),
            started_at: process.start_time(),
            condition,
        }
    }

    pub(crate) fn adopt_orphans() -> io::Result<()> {
        Ok(())
    }

    /// Returns the path that this binary was started from, which an upgrade may have replaced.
    pub(crate) fn own_executable() -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    /// Asks a shell, because calling `sigaction` requires unsafe code. The shell inherits the ignored
    /// signals, and POSIX does not allow it to trap those.
    pub(crate) fn is_signal_ignored(number: i32) -> bool {
        let script = format!("trap 'exit 1' {number}; kill -{number} $$; exit 0");
        Command::new("/bin/sh").args(["-c", &script]).output().is_ok_and(|it| it.status.success())
    }

    /// Finds nothing, so the user has to name the socket.
    pub(crate) fn listening_unix_sockets() -> Vec<ListedSocket> {
        Vec::new()
    }

    /// Uses lsof, which is part of macOS. Connections from other processes are not listed.
    pub(crate) fn connections_to(port: u16, pids: &[u32]) -> io::Result<Vec<Connection>> {
        let pids = Vec::from_iter(pids.iter().map(u32::to_string)).join(",");
        // Ignore the exit status, because lsof also fails if it finds nothing.
        let output =
            Command::new("lsof").args(["-nPw", "-Fpn", "-a", "-iTCP", "-p", &pids]).output();
        let output =
            output.map_err(|why| io::Error::other(format!("failed to run lsof: {why}")))?;
        // Each `pPID` line is followed by an `nSOURCE->DESTINATION` line for each connection.
        let destination = format!("->127.0.0.1:{port}");
        let source_port =
            |name: &str| name.strip_suffix(&destination)?.rsplit_once(':')?.1.parse().ok();
        let mut owner = None;
        let mut found = Vec::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            if let Some(pid) = line.strip_prefix('p') {
                owner = pid.parse().ok();
            } else if let Some(source_port) = line.strip_prefix('n').and_then(source_port) {
                found.push(Connection { source_port, owner });
            }
        }
        Ok(found)
    }

    pub(crate) fn file_system(_: &Path) -> FileSystem {
        FileSystem::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::Signal;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn the_owner_of_a_connection_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        let source_port = client.local_addr().unwrap().port();
        let own = std::process::id();
        // A scan can miss a socket while other tests open and close theirs.
        let mut scans = (0..10).flat_map(|_| connections_to(address.port(), &[own]).unwrap());
        assert!(scans.any(|it| it.source_port == source_port && it.owner == Some(own)));
    }

    #[test]
    fn a_signal_with_the_default_action_is_not_reported_as_ignored() {
        assert!(!is_signal_ignored(Signal::USR2.as_raw()));
    }
}
