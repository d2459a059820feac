//! Finds the place of a key among sorted byte strings, and reads only one of them.
//!
//! A node keeps the [`Difference`] between each key and the next. Together they are a Patricia trie of its keys, which
//! leads to the key that has the longest prefix in common with the wanted one. That is the blind search of Ferragina
//! and Grossi, "The String B-tree", 1999.
//!
//! ```text
//! /pods/db-0
//! /pods/db-1     offset 9, '1'
//! /pods/web-0    offset 6, 'w'
//! ```

use core::cmp::Ordering;

/// The bytes by which a key sorts: first those of its directory, if it has one, and then the rest.
#[derive(Clone, Copy, Debug)]
pub struct KeyBytes<'a> {
    bytes: &'a [u8],
    name_at: usize,
}

/// The first place at which a key differs from the key before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Difference {
    offset: u16,
    /// What the greater key has there.
    symbol: u16,
}

impl Difference {
    /// It stands for every offset that is too large, and lies beyond the end of every short key.
    const FAR: Self = Self { offset: u16::MAX, symbol: u16::MAX };

    pub(super) fn between(lower: KeyBytes<'_>, upper: KeyBytes<'_>) -> Self {
        match u16::try_from(lower.common_length(upper)) {
            Ok(offset) if offset < u16::MAX => Self { offset, symbol: upper.symbol(offset.into()) },
            _ => Self::FAR,
        }
    }

    /// The difference that remains when the key between this one and `next` is removed.
    pub(super) const fn join(self, next: Self) -> Self {
        if self.offset < next.offset { self } else { next }
    }
}

impl<'a> KeyBytes<'a> {
    /// A key that sorts as these bytes do.
    #[inline]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, name_at: 0 }
    }

    /// A key that sorts as `bytes.split_at(name_at)` does.
    #[inline]
    pub const fn in_directory(bytes: &'a [u8], name_at: usize) -> Self {
        Self { bytes, name_at }
    }

    /// Whether differences can find this key.
    #[inline]
    pub(super) const fn is_short(self) -> bool {
        self.bytes.len() < Difference::FAR.offset as usize
    }

    /// Keys sort as their symbols do: the end is the lowest, then come the bytes of names, then those of directories.
    #[inline(always)]
    fn symbol(self, offset: usize) -> u16 {
        match self.bytes.get(offset) {
            None => 0,
            Some(byte) if offset < self.name_at => 0x200 | *byte as u16,
            Some(byte) => 0x100 | *byte as u16,
        }
    }

    /// The number of symbols with which both keys begin.
    fn common_length(self, other: Self) -> usize {
        let words = count_equal(self.bytes.as_chunks::<8>().0, other.bytes.as_chunks().0);
        let rest = |key: Self| key.bytes.split_at(8 * words).1;
        let length = 8 * words + count_equal(rest(self), rest(other));
        if self.name_at == other.name_at {
            return length;
        }
        length.min(self.name_at).min(other.name_at)
    }

    /// The index of a key that has the longest prefix in common with this one.
    pub(super) fn nearest(self, differences: &[Difference]) -> usize {
        let mut nearest = 0;
        let mut rest = differences;
        while let [difference, after @ ..] = rest {
            rest = after;
            if difference.symbol <= self.symbol(difference.offset as usize) {
                nearest = differences.len() - rest.len();
                continue;
            }
            // The next keys have the same symbol at this offset, or a still higher one.
            while let [next, after @ ..] = rest
                && next.offset >= difference.offset
            {
                rest = after;
            }
        }
        nearest
    }

    /// The index of this key, or where it belongs, given the `nearest` key and its index `at`.
    pub(super) fn place(
        self,
        differences: &[Difference],
        at: usize,
        nearest: Self,
    ) -> Result<usize, usize> {
        let common = self.common_length(nearest);
        // Neighbours that have more in common with the nearest key lie on the same side of this one.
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
