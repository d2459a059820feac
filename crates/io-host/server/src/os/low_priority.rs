//! Low-priority threads for CPU-heavy work, such as hashing passwords and encoding large responses.
//! They use at most half of the cores, and never serve a socket.

pub(crate) use super::platform::lower_thread_priority;
use std::io;
use std::num::NonZeroUsize;
use std::thread::available_parallelism;
use tokio::runtime::{Builder, Runtime};

/// Creates the runtime for low-priority work.
pub(crate) fn low_priority_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_name("low-priority")
        .worker_threads(low_priority_threads())
        .on_thread_start(lower_thread_priority)
        .enable_all()
        .build()
}

/// Returns the maximum number of threads in a low-priority pool.
pub(crate) fn low_priority_threads() -> usize {
    (available_parallelism().map_or(1, NonZeroUsize::get) / 2).max(1)
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod tests {
    use super::*;
    use crate::os::platform::NICER;
    use rustix::process::getpriority_process;

    /// Regression test: a thread started by a low-priority worker had its priority lowered again.
    #[test]
    fn thread_spawned_by_a_low_priority_worker_has_the_same_priority() {
        let nice = || getpriority_process(None).unwrap();
        let expected = (nice() + NICER).min(19);
        let runtime = low_priority_runtime().unwrap();
        let task = runtime.spawn(async move {
            let started = tokio::task::spawn_blocking(nice).await.unwrap();
            [nice(), started]
        });
        assert_eq!(runtime.block_on(task).unwrap(), [expected; 2]);
    }
}
