//! Searches a sorted list of byte strings while reading only one of them.
//!
//! A node stores the [`Difference`] between each pair of adjacent keys. Together, the differences
//! form a Patricia trie, which leads to the key that shares the longest prefix with the search key.
//! This is the "blind search" from Ferragina and Grossi, "The String B-tree", 1999.
//!
//! ```text
//! /pods/db-0
//! /pods/db-1     offset 9, '1'
//! /pods/web-0    offset 6, 'w'
//! ```

use core::cmp::Ordering;

/// The bytes of a key. Keys sort by their directory part first, if they have one, and then by the
/// remaining bytes.
#[derive(Clone, Copy, Debug)]
pub struct KeyBytes<'a> {
    bytes: &'a [u8],
    name_at: usize,
}

/// The first position at which a key differs from the previous key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Difference {
    offset: u16,
    /// The greater key's symbol at that offset.
    symbol: u16,
}

impl Difference {
    /// A sentinel for offsets that are too large to represent. It lies beyond the end of every
    /// short key.
    const FAR: Self = Self { offset: u16::MAX, symbol: u16::MAX };

    pub(super) fn between(lower: KeyBytes<'_>, upper: KeyBytes<'_>) -> Self {
        match u16::try_from(lower.common_length(upper)) {
            Ok(offset) if offset < u16::MAX => Self { offset, symbol: upper.symbol(offset.into()) },
            _ => Self::FAR,
        }
    }

    /// Merges this difference with `next`, for when the key between them is removed.
    pub(super) const fn join(self, next: Self) -> Self {
        if self.offset < next.offset { self } else { next }
    }
}

impl<'a> KeyBytes<'a> {
    /// Creates a key that sorts in plain byte order.
    #[inline]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, name_at: 0 }
    }

    /// Creates a key that sorts like the pair `bytes.split_at(name_at)`.
    #[inline]
    pub const fn in_directory(bytes: &'a [u8], name_at: usize) -> Self {
        Self { bytes, name_at }
    }

    /// Returns true if this key is short enough to be searched for using differences.
    #[inline]
    pub(super) const fn is_short(self) -> bool {
        self.bytes.len() < Difference::FAR.offset as usize
    }

    /// Returns the symbol at `offset`. Keys sort by their symbols: the end of a key is lowest,
    /// followed by name bytes and then directory bytes.
    #[inline(always)]
    fn symbol(self, offset: usize) -> u16 {
        match self.bytes.get(offset) {
            None => 0,
            Some(byte) if offset < self.name_at => 0x200 | *byte as u16,
            Some(byte) => 0x100 | *byte as u16,
        }
    }

    /// Returns the length of the common prefix of two keys, in symbols.
    fn common_length(self, other: Self) -> usize {
        let words = count_equal(self.bytes.as_chunks::<8>().0, other.bytes.as_chunks().0);
        let rest = |key: Self| key.bytes.split_at(8 * words).1;
        let length = 8 * words + count_equal(rest(self), rest(other));
        if self.name_at == other.name_at {
            return length;
        }
        length.min(self.name_at).min(other.name_at)
    }

    /// Returns the index of a key that shares the longest prefix with this key.
    pub(super) fn nearest(self, differences: &[Difference]) -> usize {
        let mut nearest = 0;
        let mut rest = differences;
        while let [difference, after @ ..] = rest {
            rest = after;
            if difference.symbol <= self.symbol(difference.offset as usize) {
                nearest = differences.len() - rest.len();
                continue;
            }
            // Skip the following keys, which have the same or an even higher symbol at this offset.
            while let [next, after @ ..] = rest
                && next.offset >= difference.offset
            {
                rest = after;
            }
        }
        nearest
    }

    /// Returns the index of this key, or its insertion point if it is not present. `nearest` is the
    /// key at index `at`, as found by `Self::nearest`.
    pub(super) fn place(
        self,
        differences: &[Difference],
        at: usize,
        nearest: Self,
    ) -> Result<usize, usize> {
        let common = self.common_length(nearest);
        // Neighbours that share a longer prefix with the nearest key are on the same side of the
        // search key.
        let is_alike = |it: &&Difference| usize::from(it.offset) > common;
        let (before, after) = differences.split_at(at);
        match self.symbol(common).cmp(&nearest.symbol(common)) {
            Ordering::Equal => Ok(at),
            Ordering::Less => Err(at - before.iter().rev().take_while(is_alike).count()),
            Ordering::Greater => Err(at + 1 + after.iter().take_while(is_alike).count()),
        }
    }
}

fn count_equal<E: PartialEq>(one: &[E], other: &[E]) -> usize {
    let length = one.len().min(other.len());
    (0..length).find(|at| one.get(*at) != other.get(*at)).unwrap_or(length)
}
