//! Estimates how much memory a node needs for a given storage quota.
//!
//! Memory usage peaks during a restart, when the node loads both the checkpoint and the log written
//! since then. That log can grow to half the size of the state, and each value in it is held twice:
//! once in the log and once in the state. With a nearly full quota, the measured peak is 2.1 to 2.2
//! times the data size (docs/reference/limits.md). Large values written through the etcd API are
//! kept on disk, so they only use memory until the next checkpoint.

/// The baseline memory usage of an empty node: the log tail, in-flight requests, buffers and the
/// binary itself.
const FIXED_BYTES: u64 = 256 << 20;

/// Returns the memory needed for `data_bytes` of data and history, which is 2.5 times that size
/// plus 256 MiB.
#[must_use]
pub const fn needed_for(data_bytes: u64) -> u64 {
    (data_bytes.saturating_mul(5) / 2).saturating_add(FIXED_BYTES)
}

/// Returns the largest quota that fits in the given memory, rounded down to whole MiB. Returns 0 if
/// no quota fits.
#[must_use]
pub const fn quota_for(memory_bytes: u64) -> u64 {
    (memory_bytes.saturating_sub(FIXED_BYTES) / 5 * 2) >> 20 << 20
}

/// Returns the maximum combined size of all shards on a node with the given memory.
///
/// The baseline assumes more load than a very small node will see, so the limit is always at least
/// an eighth of the memory.
#[must_use]
pub fn data_limit(memory_bytes: u64) -> u64 {
    quota_for(memory_bytes).max(memory_bytes / 8)
}

/// Returns the default size of the large value cache for a node with the given memory.
#[must_use]
pub fn cache_for(memory_bytes: Option<u64>, usual_bytes: u64) -> u64 {
    memory_bytes.map_or(u64::MAX, |it| it / 16).min(usual_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recommended_quota_fits_the_available_memory() {
        assert_eq!((needed_for(2 << 30), quota_for(5376 << 20)), (5376 << 20, 2 << 30));
        for memory in [300 << 20, 768 << 20, 1_000_000_000] {
            assert!(needed_for(quota_for(memory)) <= memory, "{memory}");
        }
    }
}
