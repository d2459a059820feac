//! Marks the id of a session in a sharded keyspace with the rights of the user who began it
//! (docs/decisions/0030-leases-in-other-shards.md).
//!
//! ```text
//! id   0 | 47 random bits | 16 bits of the hash of those and the fingerprint of the rights
//! ```
//!
//! The hash covers the random bits, so a chance match concerns one session, and not all those of two users.

use crate::digest::digest;

const MARK_MASK: u64 = (1 << 16) - 1;

/// The id that keeps the high bits of a random, positive `id`, and has the mark of these rights. It is not 0.
#[must_use]
pub fn marked_id(id: i64, rights: u64) -> i64 {
    let random = id.cast_unsigned() & !MARK_MASK;
    (random | (digest(&[random, rights]) & MARK_MASK)).max(1).cast_signed()
}

/// Whether a session was begun with these rights.
#[must_use]
pub fn has_mark(id: i64, rights: u64) -> bool {
    marked_id(id, rights) == id
}
