//! Platform-specific process statistics, socket options and thread priorities.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::*;

/// The resource usage of this process. Unavailable values are 0.
#[derive(Default)]
pub(crate) struct Usage {
    pub(crate) memory: u64,
    pub(crate) virtual_memory: u64,
    pub(crate) cpu_seconds: f64,
    /// The start time, in seconds since the Unix epoch.
    pub(crate) started: f64,
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    use super::Usage;
    use rustix::param::{clock_ticks_per_second, page_size};
    use rustix::process::{getpid, getpriority_process, setpriority_process};
    use socket2::Socket;
    use std::time::Duration;
    use std::{fs, io};

    /// The directory that lists the open file descriptors of this process.
    pub(crate) const OPEN_FILES: &str = "/proc/self/fd";

    /// Field indexes of the CPU times and the start time in `/proc/self/stat` (counting from after the
    /// process name), and of the virtual and resident pages in `/proc/self/statm`.
    const USER_TIME: usize = 11;
    const SYSTEM_TIME: usize = 12;
    const STARTED: usize = 19;
    const VIRTUAL: usize = 0;
    const RESIDENT: usize = 1;

    /// Maximum unsent data in the kernel's socket buffer. The rest stays in the send queue, where it
    /// can be measured.
    const UNSENT_BYTES_MAX: u32 = 128 << 10;

    /// The nice increment for low-priority threads. Under contention, other threads get nine times as
    /// much CPU time. Without contention, it has no effect.
    pub(crate) const NICER: i32 = 10;

    pub(crate) fn usage() -> Usage {
        Usage {
            memory: memory_at(RESIDENT).unwrap_or(0),
            virtual_memory: memory_at(VIRTUAL).unwrap_or(0),
            cpu_seconds: [USER_TIME, SYSTEM_TIME].into_iter().filter_map(seconds_at).sum(),
            started: started().unwrap_or(0.0),
        }
    }

    /// Reads a field of `/proc/self/statm` and converts it to bytes.
    fn memory_at(field: usize) -> Option<u64> {
        let pages = fs::read_to_string("/proc/self/statm").ok()?;
        let pages: u64 = pages.split(' ').nth(field)?.parse().ok()?;
        Some(pages.saturating_mul(page_size() as u64))
    }

    /// Returns the process start time, in seconds since the Unix epoch.
    fn started() -> Option<f64> {
        let stat = fs::read_to_string("/proc/stat").ok()?;
        let booted: f64 =
            stat.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()?;
        Some(booted + seconds_at(STARTED)?)
    }

    /// Reads a field of `/proc/self/stat` and converts it to seconds.
    fn seconds_at(field: usize) -> Option<f64> {
        let own = fs::read_to_string("/proc/self/stat").ok()?;
        // The name is in parentheses and may contain any character.
        let (_, behind) = own.rsplit_once(") ")?;
        let ticks: f64 = behind.split(' ').nth(field)?.parse().ok()?;
        Some(ticks / clock_ticks_per_second() as f64)
    }

    pub(crate) fn limit_unsent(socket: &Socket) -> io::Result<()> {
        socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
    }

    /// Closes the connection if sent data remains unacknowledged for `timeout`.
    pub(crate) fn set_user_timeout(socket: &Socket, timeout: Duration) -> io::Result<()> {
        socket.set_tcp_user_timeout(Some(timeout))
    }

    pub(crate) fn lower_thread_priority() {
        // Start from the main thread's priority. This thread may have inherited the low priority
        // already, and lowering it twice would starve it.
        let nice = getpriority_process(Some(getpid()));
        // On Linux, this affects only the calling thread. A failure only affects fairness, so ignore
        // it.
        let _ = nice.and_then(|nice| setpriority_process(None, nice + NICER));
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable {
    use super::Usage;
    use socket2::Socket;
    use std::io;
    use std::time::Duration;
    use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

    pub(crate) const OPEN_FILES: &str = "/dev/fd";

    pub(crate) fn usage() -> Usage {
        let pid = Pid::from_u32(std::process::id());
        let fields = ProcessRefreshKind::nothing().without_tasks().with_memory().with_cpu();
        let Ok(mut system) = System::new() else { return Usage::default() };
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, fields);
        system.process(pid).map_or_else(Usage::default, |process| Usage {
            memory: process.memory(),
            virtual_memory: process.virtual_memory(),
            cpu_seconds: process.accumulated_cpu_time() as f64 / 1000.0,
            started: process.start_time() as f64,
        })
    }

    /// Does nothing, so only the size of the socket buffer limits the unsent data.
    pub(crate) fn limit_unsent(_: &Socket) -> io::Result<()> {
        Ok(())
    }

    /// Does nothing, so the kernel's default retransmission limit applies.
    pub(crate) fn set_user_timeout(_: &Socket, _: Duration) -> io::Result<()> {
        Ok(())
    }

    /// Does nothing, because POSIX specifies that `setpriority` affects the whole process.
    pub(crate) fn lower_thread_priority() {}
}
