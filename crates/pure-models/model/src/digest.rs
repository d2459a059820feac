//! A fingerprint of the state that two replicas can compare.
//!
//! The digest of a set is the wrapping sum of its elements' hashes. Addition is commutative, so the digest depends
//! only on the contents, not on tree shape or order of operations, and an update costs one addition or subtraction.
//! It detects bugs, not tampering.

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
