//! Relates the quota of a node to the memory that it needs.

/// What a node needs beside its data, however little that is: the end of the log, requests, buffers and the program.
const MARGIN_BYTES_MIN: u64 = 256 << 20;

/// The memory that a node needs for so many bytes of data and history.
#[must_use]
pub fn needed_for(data_bytes: u64) -> u64 {
    data_bytes.saturating_add(MARGIN_BYTES_MIN.max(data_bytes / 2))
}

/// The largest quota, in whole mebibytes, for which this memory is enough. Zero if there is none.
#[must_use]
pub fn quota_for(memory_bytes: u64) -> u64 {
    (memory_bytes / 3 * 2).min(memory_bytes.saturating_sub(MARGIN_BYTES_MIN)) >> 20 << 20
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quota_that_is_advised_fits() {
        assert_eq!((needed_for(2 << 30), quota_for(3 << 30)), (3 << 30, 2 << 30));
        for memory in [300 << 20, 768 << 20, 1_000_000_000] {
            assert!(needed_for(quota_for(memory)) <= memory, "{memory}");
        }
    }
}
