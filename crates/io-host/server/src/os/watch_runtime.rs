//! A low-priority runtime for connections with watches, limited to half of the cores. Ten thousand
//! watchers can saturate a machine, but they must not delay writes.

use super::platform;
use std::cell::Cell;
use std::io;
use std::num::NonZeroUsize;
use std::thread::{self, available_parallelism};
use tokio::runtime::{Builder, Runtime};

thread_local! {
    static HERE: Cell<bool> = const { Cell::new(false) };
}

/// Creates the runtime for connections with watches.
pub(crate) fn watch_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_name("watches")
        .worker_threads(low_priority_threads())
        .on_thread_start(lower_priority)
        .enable_all()
        .build()
}

/// Returns the maximum number of threads in a low-priority pool.
pub(crate) fn low_priority_threads() -> usize {
    (available_parallelism().map_or(1, NonZeroUsize::get) / 2).max(1)
}

/// Lowers the priority of the calling thread.
pub(crate) fn lower_priority() {
    HERE.set(true);
    platform::lower_thread_priority();
}

/// Yields the CPU if the calling thread has low priority.
///
/// The nice value alone is not enough, because the kernel does not preempt immediately when a
/// higher-priority thread wakes, and a put passes through many threads. This is called after each
/// socket write, so a put waits for at most one such write.
pub(crate) fn yield_if_low_priority() {
    if HERE.get() {
        thread::yield_now();
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod tests {
    use super::platform::NICER;
    use super::*;
    use rustix::process::getpriority_process;

    /// Regression test: a range read on a connection with watches started a converter thread whose
    /// priority was lowered twice.
    #[test]
    fn thread_spawned_by_a_low_priority_worker_has_the_same_priority() {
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
