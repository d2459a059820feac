//! The result of reading a range from the store.

use super::pair::Pair;
use alloc::vec::Vec;
use base::Revision;

/// The revision of a keyspace before its first write.
pub const REVISION_EMPTY: Revision = Revision(1);

/// Some pairs of a range, and how many there are.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangePage {
    /// The first pairs in key order, as many as were asked for.
    pub pairs: Vec<Pair>,
    /// How many pairs the whole range has.
    pub count: u64,
    /// How many keys were visited. Deleted ones count until they are swept, so this may differ between replicas.
    pub visited: u64,
}
