//! State digests, which let two replicas check that they have the same state.
//!
//! The digest of a set is the wrapping sum of its elements' hashes. Since addition is commutative,
//! the digest depends only on the contents, not on the tree shape or the order of operations, and
//! each update costs a single addition or subtraction. Digests are meant to detect bugs, and do not
//! protect against tampering.

use base::checksum::hash64;

/// Hashes a sequence of numbers.
#[must_use]
pub fn digest<const N: usize>(numbers: &[u64; N]) -> u64 {
    hash64(numbers.map(u64::to_le_bytes).as_flattened())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_depends_on_the_order_of_its_inputs() {
        assert_ne!(digest(&[1, 0]), digest(&[0, 1]));
    }
}
