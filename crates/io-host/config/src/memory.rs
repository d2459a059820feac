//! Detects how much memory is available to the process.

/// Returns the memory available to this process in bytes: the machine's total memory or the lowest
/// cgroup limit, whichever is less.
#[must_use]
pub fn limit() -> Option<u64> {
    crate::platform::memory_limit()
}
