//! The result of reading a range from the store.

use super::pair::Pair;
use alloc::vec::Vec;
use base::Revision;

/// The revision of a keyspace before its first write.
pub const REVISION_EMPTY: Revision = Revision(1);

/// The first pairs in a range, along with the total count.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangePage {
    /// The first pairs in key order, up to the requested limit.
    pub pairs: Vec<Pair>,
    /// The number of pairs in the entire range.
    pub count: u64,
    /// The number of keys visited. This includes deleted keys that have not been swept, so it may
    /// differ between replicas.
    pub visited: u64,
}
