//! Divides a node's memory limit among everything that uses memory.
//!
//! A share is for the whole node, so it does not grow with the number of groups or connections.
//!
//! ```text
//! | data | copies | process | clients | writes | reads | caches |
//! |-- 2 * data ---|---------------- working memory -------------|
//!                    2/8       3/8       1/8     1/8      1/8
//! ```
//!
//! Data can be in memory twice, while a checkpoint is written from a snapshot or installed beside
//! the state that it replaces. As long as the data is below its limit, the caches and large responses
//! borrow the unused memory. It is taken back as the data grows.

const MIB: u64 = 1 << 20;

/// The memory that is set aside before any is given to data.
const FIXED_BYTES: u64 = 256 * MIB;

/// The working memory that a node needs to serve the largest default request. A node whose limit
/// leaves less than this may exceed that limit.
const WORKING_BYTES_MIN: u64 = 96 * MIB;

/// The working memory of a node whose limit is unknown.
const WORKING_BYTES_UNLIMITED: u64 = 4096 * MIB;

/// The shares of a node's memory, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryShares {
    /// The limit for the keys, values and history of all replicas, or `None` if the node's memory
    /// limit is unknown.
    pub data: Option<u64>,
    /// The memory for everything else.
    pub working: u64,
}

impl MemoryShares {
    /// The shares of a node whose memory limit is unknown.
    pub const UNLIMITED: Self = Self { data: None, working: WORKING_BYTES_UNLIMITED };

    /// Divides `limit` bytes. Data gets two fifths of what exceeds 256 MiB, and at least an eighth
    /// of the limit.
    #[must_use]
    pub fn of(limit: Option<u64>) -> Self {
        let Some(limit) = limit else { return Self::UNLIMITED };
        let data = Self::data_for(limit).max(limit / 8);
        Self { data: Some(data), working: (limit - 2 * data).max(WORKING_BYTES_MIN) }
    }

    /// Returns the memory limit that a node needs in order to hold `data_bytes` of data and
    /// history.
    #[must_use]
    pub const fn limit_for(data_bytes: u64) -> u64 {
        (data_bytes.saturating_mul(5) / 2).saturating_add(FIXED_BYTES)
    }

    /// Returns the amount of data for which `limit` is enough, in whole MiB. This is the inverse of
    /// [`Self::limit_for`], and is 0 for a very small limit.
    #[must_use]
    pub const fn data_for(limit: u64) -> u64 {
        limit.saturating_sub(FIXED_BYTES) / 5 * 2 / MIB * MIB
    }

    /// Returns the memory for client connections, their calls and their unsent responses, on a node
    /// that holds `stored` bytes of data.
    #[must_use]
    pub fn clients(self, stored: u64) -> u64 {
        self.working / 8 * 3 + self.loan(stored)
    }

    /// Returns the memory for writes on their way from the proposal to the state machine, including
    /// their copies in the WAL buffer and in the queues to and from peers.
    #[must_use]
    pub const fn writes(self) -> u64 {
        self.working / 8
    }

    /// Returns the memory for results that the event loop holds for readers: values read from disk,
    /// parts of forwarded responses, and changes that watches have not received yet.
    #[must_use]
    pub const fn reads(self) -> u64 {
        self.working / 8
    }

    /// Returns the memory for everything that can be dropped at any time, on a node that holds
    /// `stored` bytes of data. That is applied log entries and the cache of large values.
    #[must_use]
    pub fn caches(self, stored: u64) -> u64 {
        self.working / 8 + self.loan(stored)
    }

    /// Returns the memory beyond the limit for data that is kept for the keyspaces that did not fill
    /// the node. It comes out of the share for the process.
    #[must_use]
    pub fn data_reserve(self) -> u64 {
        self.data.map_or(0, |most| (most / 8).min(self.working / 16))
    }

    /// Returns the unused part of the share for data, on a node that holds `stored` bytes of it.
    #[must_use]
    pub fn loan(self, stored: u64) -> u64 {
        self.data.map_or(0, |most| most.saturating_sub(stored))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_leave_a_quarter_of_the_working_memory_to_the_process() {
        for limit in [128 * MIB, 300 * MIB, 512 * MIB, 1_000_000_000, 64 << 30] {
            let shares = MemoryShares::of(Some(limit));
            let most = shares.data.unwrap();
            for stored in [0, most / 3, most] {
                let used = 2 * stored + shares.clients(stored) + shares.caches(stored);
                let used = used + shares.writes() + shares.reads();
                assert!(used + shares.working / 4 <= limit, "{stored} of {limit}");
            }
        }
    }

    #[test]
    fn the_recommended_limit_holds_the_data() {
        assert_eq!(MemoryShares::limit_for(2 << 30), 5376 * MIB);
        for data in [100 * MIB, 2 << 30, 8 << 30] {
            assert_eq!(MemoryShares::of(Some(MemoryShares::limit_for(data))).data, Some(data));
        }
    }
}
