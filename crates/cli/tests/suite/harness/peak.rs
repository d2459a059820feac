//! Measures the peak memory of running processes.

use super::process_status;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// Runs `work`, and returns its result with the peak anonymous resident memory of each process in
/// MiB. That is the memory that a container's limit cannot reclaim.
pub(crate) fn peak_memory<T, const N: usize>(
    pids: [i32; N],
    work: impl FnOnce() -> T,
) -> (T, [u64; N]) {
    let (running, stopped) = mpsc::channel::<()>();
    let sampler = std::thread::spawn(move || {
        let mut peaks = [0; N];
        loop {
            for (peak, pid) in peaks.iter_mut().zip(pids) {
                *peak = (process_status(pid, "RssAnon").unwrap_or(0) >> 10).max(*peak);
            }
            if stopped.recv_timeout(Duration::from_millis(5)) != Err(RecvTimeoutError::Timeout) {
                return peaks;
            }
        }
    });
    let result = work();
    drop(running);
    (result, sampler.join().expect("join thread"))
}
