//! Memory accounting. The costs are constants, because all replicas must compute the same total on
//! every platform and build. They are upper bounds, at roughly twice the typical overhead.

use super::pair::Pair;

/// The overhead of a version: the pair's header, its tree slot, and slack in the tree and the
/// allocator.
pub(crate) const VERSION: u64 = 320;

/// The overhead of a change in the history, including its revision's record.
pub(super) const CHANGE: u64 = 128;

/// Returns the accounted size of a version. A tombstone counts as a version without a value.
pub(super) fn of_version(kv: &Pair) -> u64 {
    VERSION + kv.bytes()
}
