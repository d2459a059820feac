//! Key ranges, which are used for routing, authorization and watches.

use bytes::Bytes;
use core::ops::Bound;

/// A range of keys: `start <= key < end` in unsigned byte order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KeyRange {
    /// A single key.
    One(Bytes),
    /// The half-open range from `start` to `end`. It is empty if `end <= start`.
    Span {
        /// The inclusive lower bound.
        start: Bytes,
        /// The exclusive upper bound.
        end: Bytes,
    },
    /// All keys greater than or equal to the given key.
    From(Bytes),
}

impl KeyRange {
    /// Returns the inclusive lower bound of the range.
    #[must_use]
    pub const fn start(&self) -> &Bytes {
        match self {
            Self::One(start) | Self::Span { start, .. } | Self::From(start) => start,
        }
    }

    /// Returns true if the range is a single key.
    #[must_use]
    pub const fn is_one(&self) -> bool {
        matches!(self, Self::One(_))
    }

    /// Returns true if the range cannot contain any key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Span { start, end } => end <= start,
            Self::One(_) | Self::From(_) => false,
        }
    }

    /// Returns true if `key` is in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(one) => one == key,
            Self::Span { start, end } => start <= key && key < &end[..],
            Self::From(start) => start <= key,
        }
    }

    /// Returns the smallest range that contains both `self` and `other`.
    #[must_use]
    pub fn cover(&self, other: &Self) -> Self {
        if self == other {
            return self.clone();
        }
        let end = |range: &Self| match range {
            Self::One(key) => Some(Bytes::from([key, &[0][..]].concat())),
            Self::Span { end, .. } => Some(end.clone()),
            Self::From(_) => None,
        };
        let start = self.start().min(other.start()).clone();
        match end(self).zip(end(other)) {
            Some((one, other)) => Self::Span { start, end: one.max(other) },
            None => Self::From(start),
        }
    }

    /// Returns the bounds for a range lookup in an ordered map. Maps may panic on inverted bounds,
    /// so for an empty range both bounds are set to its start.
    #[must_use]
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let from = Bound::Included(&self.start()[..]);
        match self {
            Self::One(key) => (from, Bound::Included(key)),
            Self::Span { start, end } => (from, Bound::Excluded(end.max(start))),
            Self::From(_) => (from, Bound::Unbounded),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn contains_agrees_with_bounds_and_cover() {
        let b = Bytes::from_static;
        let keys: BTreeSet<Bytes> = [b"a", b"b", b"c"].map(|key| b(key)).into();
        let span = |start, end| KeyRange::Span { start: b(start), end: b(end) };
        let table = [
            (KeyRange::One(b(b"b")), "b"),
            (KeyRange::One(b(b"bb")), ""),
            (span(b"a", b"c"), "ab"),
            (span(b"b", b"b"), ""),
            (span(b"c", b"a"), ""),
            (span(b"b", b""), ""),
            (KeyRange::From(b(b"b")), "bc"),
            (KeyRange::From(b(b"\0")), "abc"),
        ];
        for (range, wanted) in table.clone() {
            for (other, _) in &table {
                let both = [&range, other];
                let cover = range.cover(other);
                let mut inside = keys.iter().filter(|key| both.iter().any(|it| it.contains(key)));
                assert!(inside.all(|key| cover.contains(key)), "{both:?}");
            }
            let filtered: Vec<_> = keys.iter().filter(|key| range.contains(key)).collect();
            let ranged: Vec<_> = keys.range::<[u8], _>(range.bounds()).collect();
            assert_eq!(
                filtered.iter().flat_map(|key| key.iter().copied()).collect::<Vec<_>>(),
                wanted.as_bytes()
            );
            assert_eq!(filtered, ranged, "{range:?}");
            assert!(!range.is_empty() || wanted.is_empty());
        }
    }
}
