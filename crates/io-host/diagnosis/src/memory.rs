//! Relates the quota of a node to the memory that it needs.
//!
//! The peak is at a restart. The node then holds the checkpoint's state and the log since that checkpoint, which grows
//! to half the size of the state. It holds the written values twice, in the log and in the state. With a nearly full
//! quota the measured peak is 2.1 to 2.2 times the data (docs/reference/bounds.md). Large values of etcd's API stay on
//! disk, and count only until a checkpoint has stored them.

/// What a node needs even with no data: the end of the log, requests, buffers and the program.
const FIXED_BYTES: u64 = 256 << 20;

/// The memory that a node needs for this much data and history: 2.5 times its size, plus 256 MiB.
#[must_use]
pub const fn needed_for(data_bytes: u64) -> u64 {
    (data_bytes.saturating_mul(5) / 2).saturating_add(FIXED_BYTES)
}

/// The largest quota, in whole mebibytes, for which this memory is enough. Zero if there is none.
#[must_use]
pub const fn quota_for(memory_bytes: u64) -> u64 {
    (memory_bytes.saturating_sub(FIXED_BYTES) / 5 * 2) >> 20 << 20
}

/// The bytes that all shards of a node with this memory may hold. The fixed part allows for a load that a very small node
/// does not see, so it may always use an eighth.
#[must_use]
pub fn data_limit(memory_bytes: u64) -> u64 {
    quota_for(memory_bytes).max(memory_bytes / 8)
}

/// The default size of the cache of large values, on a node with this memory.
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
