//! A low-priority runtime for connections with watches, limited to half of the cores. Ten thousand watchers can
//! saturate a machine, and must not delay a put.

use rustix::process::{getpid, getpriority_process, setpriority_process};
use std::cell::Cell;
use std::io;
use std::num::NonZeroUsize;
use std::thread::{self, available_parallelism};
use tokio::runtime::{Builder, Runtime};

/// The nice increment. Under contention other threads get nine times as much CPU; otherwise these are not limited.
const NICER: i32 = 10;

thread_local! {
    static HERE: Cell<bool> = const { Cell::new(false) };
}

/// The runtime of connections with watches.
pub(crate) fn watch_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_name("watches")
        .worker_threads(low_priority_threads())
        .on_thread_start(lower_priority)
        .enable_all()
        .build()
}

/// How many threads a pool of low priority may have.
pub(crate) fn low_priority_threads() -> usize {
    (available_parallelism().map_or(1, NonZeroUsize::get) / 2).max(1)
}

/// Gives the calling thread the low priority.
pub(crate) fn lower_priority() {
    HERE.set(true);
    // The main thread is the base, because this one may have inherited the low priority. A second increment would starve it.
    let nice = getpriority_process(Some(getpid()));
    // On Linux this affects only the calling thread. A failure costs only fairness.
    let _ = nice.and_then(|nice| setpriority_process(None, nice + NICER));
}

/// Yields the CPU if this is a thread of the watch runtime. The nice value is not enough: the kernel does not preempt
/// at once when a higher-priority thread wakes, and a put passes through many threads. Called after each socket
/// write, so a put waits for at most one.
pub(crate) fn yield_if_low_priority() {
    if HERE.get() {
        thread::yield_now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list on a connection with watches started a converter with the lowest priority of all.
    #[test]
    #[cfg(target_os = "linux")]
    fn a_thread_that_a_worker_starts_has_the_same_priority() {
        let nice = || getpriority_process(None).unwrap();
        let expected = (nice() + NICER).min(19);
        let runtime = watch_runtime().unwrap();
        let task = runtime.spawn(async move {
            let started = tokio::task::spawn_blocking(nice).await.unwrap();
            [nice(), started]
        });
        assert_eq!(runtime.block_on(task).unwrap(), [expected; 2]);
    }
}
