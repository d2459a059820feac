//! Tags session IDs in a sharded keyspace with the permissions of the user who created the session
//! (docs/design/sharding.md).
//!
//! ```text
//! id   0 | 47 random bits | 16-bit hash of the random bits and the permissions fingerprint
//! ```
//!
//! Because the hash includes the random bits, a collision affects a single session rather than all
//! sessions of two users.

use crate::digest::digest;

const MARK_MASK: u64 = (1 << 16) - 1;

/// Replaces the low bits of a random, positive `id` with the tag for the given permissions
/// fingerprint. Never returns 0.
#[must_use]
pub fn marked_id(id: i64, rights: u64) -> i64 {
    let random = id.cast_unsigned() & !MARK_MASK;
    (random | (digest(&[random, rights]) & MARK_MASK)).max(1).cast_signed()
}

/// Returns true if the session ID is tagged with the given permissions fingerprint.
#[must_use]
pub fn has_mark(id: i64, rights: u64) -> bool {
    marked_id(id, rights) == id
}
