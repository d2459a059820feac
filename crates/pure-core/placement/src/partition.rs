//! Selects the part of a key that determines its shard.
//!
//! Hashing the whole key spreads keys most evenly, but scatters related keys across shards. Hashing
//! only a prefix puts all keys with that prefix in one shard, where a single transaction or range
//! read can cover them.
//!
//! ```text
//!   delimiter   depth   key                hashed part
//!   (any)       0       orders/7/line/1    orders/7/line/1
//!   '/'         1       orders/7/line/1    orders/
//!   '/'         2       orders/7/line/1    orders/7/
//!   '/'         1       /orders/7/line     /orders/
//! ```

use crate::map::{SLOTS, slot};

/// The rule that selects the hashed prefix of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Partition {
    /// The byte that ends a key component.
    pub delimiter: u8,
    /// The number of leading components to hash, including their delimiters. The whole key is
    /// hashed if this is 0 or the key has fewer components.
    pub depth: u8,
    /// If true, a delimiter at the very start of a key does not end a component. Most etcd keys
    /// start with `/`, so counting it would put all of them in one shard. This is false for
    /// keyspaces that were partitioned before cluster version 3, because their keys have already
    /// been placed.
    pub skips_leading_delimiter: bool,
}

impl Partition {
    /// Returns the part of `key` that is hashed.
    #[must_use]
    pub fn part<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        self.end(key).and_then(|end| key.get(..end)).unwrap_or(key)
    }

    /// Returns the length of the hashed prefix, or `None` if the whole key is hashed.
    fn end(&self, key: &[u8]) -> Option<usize> {
        let last = usize::from(self.depth).checked_sub(1)?;
        let first = usize::from(self.skips_leading_delimiter);
        let mut ends =
            key.iter().enumerate().skip(first).filter(|(_, byte)| **byte == self.delimiter);
        ends.nth(last).map(|(at, _)| at + 1)
    }

    /// Returns the hashed prefix that all keys in the range `start..end` share, or `None` if the
    /// range may span several shards.
    #[must_use]
    pub fn common<'k>(&self, start: &'k [u8], end: &[u8]) -> Option<&'k [u8]> {
        let part = start.get(..self.end(start)?)?;
        // Every key in the range has the prefix if `end` also has it, or if `end` is the first key
        // after those that do.
        let (last, before) = part.split_last()?;
        let behind = end.split_last().is_some_and(|(end, rest)| {
            rest == before && last.checked_add(1).is_some_and(|next| next == *end)
        });
        (end.starts_with(part) || behind).then_some(part)
    }
}

/// Returns the shard number for the hashed part of a key, assuming that the slots are divided
/// evenly among `shards` shards.
#[must_use]
pub fn shard(part: &[u8], shards: usize) -> usize {
    slot(part) * shards / SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::ShardMap;
    use crate::place::Placed;

    const WHOLE: Partition = Partition { delimiter: b'/', depth: 0, skips_leading_delimiter: true };
    const ONE: Partition = Partition { depth: 1, ..WHOLE };
    const TWO: Partition = Partition { depth: 2, ..WHOLE };

    #[test]
    fn a_leading_delimiter_counts_only_under_the_old_rule() {
        assert_eq!(ONE.part(b"/orders/7"), b"/orders/");
        assert_eq!(ONE.common(b"/orders/", b"/orders0"), Some(&b"/orders/"[..]));
        assert_eq!(ONE.common(b"/", b"0"), None, "the range spans many shards");
        let old = Partition { skips_leading_delimiter: false, ..ONE };
        assert_eq!(old.part(b"/orders/7"), b"/");
    }

    #[test]
    fn the_depth_selects_the_key_prefix_that_is_hashed() {
        let key = b"orders/7/line";
        assert_eq!(WHOLE.part(key), key);
        assert_eq!(ONE.part(key), b"orders/");
        assert_eq!(TWO.part(key), b"orders/7/");
        assert_eq!(
            TWO.part(b"orders/7"),
            b"orders/7",
            "a key with fewer components should be hashed in full"
        );
    }

    #[test]
    fn a_range_is_in_one_shard_only_if_all_its_keys_are() {
        assert_eq!(
            ONE.common(b"a/", b"a0"),
            Some(&b"a/"[..]),
            "a prefix range should be in one shard"
        );
        assert_eq!(ONE.common(b"a/b", b"a/c"), Some(&b"a/"[..]));
        assert_eq!(ONE.common(b"a/b", b"b"), None);
        assert_eq!(ONE.common(b"a", b"b"), None);
        assert_eq!(TWO.common(b"a/", b"a0"), None);
        assert_eq!(WHOLE.common(b"a/", b"a0"), None);
        let high = Partition { delimiter: 0xff, ..ONE };
        assert_eq!(high.common(b"a\xff", b"b"), None, "a delimiter of 0xff has no successor byte");
    }

    #[test]
    fn the_shard_function_agrees_with_the_initial_shard_map() {
        for count in [1, 3, 12, 100] {
            let map = ShardMap::new(vec![Placed::default(); count]).unwrap();
            for key in ["a", "b", "greeting", "/registry/pods/a"] {
                assert_eq!(shard(key.as_bytes(), count), map.shard(key.as_bytes()));
            }
        }
    }
}
