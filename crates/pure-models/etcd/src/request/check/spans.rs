//! A set of key ranges with logarithmic-time lookups.
//!
//! With nested transactions, a single request can contain hundreds of thousands of deletions and
//! puts. Comparing them pairwise would stall the lane.

use crate::request::KeyRange;
use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::Bound;

/// A non-empty range of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Span<'a> {
    start: &'a [u8],
    end: SpanEnd<'a>,
}

/// The upper bound of a span. For the same key, the variants are in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SpanEnd<'a> {
    Before(&'a [u8]),
    At(&'a [u8]),
    Never,
}

impl<'a> SpanEnd<'a> {
    /// Returns true if `key` is within this upper bound.
    fn admits(self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < end,
            Self::At(end) => key <= end,
            Self::Never => true,
        }
    }

    const fn bound(self) -> Bound<&'a [u8]> {
        match self {
            Self::Before(end) => Bound::Excluded(end),
            Self::At(end) => Bound::Included(end),
            Self::Never => Bound::Unbounded,
        }
    }

    fn later(self, other: Self) -> Self {
        match (self, other) {
            (Self::Never, _) | (_, Self::Never) => Self::Never,
            (Self::At(key) | Self::Before(key), end) if end.admits(key) => end,
            (end, _) => end,
        }
    }
}

impl<'a> Span<'a> {
    /// Returns the first of `keys` that is in the span.
    pub(super) fn first_of(&self, keys: &BTreeSet<&'a [u8]>) -> Option<&'a [u8]> {
        let bounds = (Bound::Included(self.start), self.end.bound());
        keys.range::<[u8], _>(bounds).next().copied()
    }
}

/// A set of non-overlapping spans, indexed by start key.
#[derive(Default, Debug)]
pub(super) struct SpanSet<'a>(BTreeMap<&'a [u8], SpanEnd<'a>>);

impl<'a> SpanSet<'a> {
    pub(super) fn of(range: &'a KeyRange) -> Self {
        let end = match range {
            KeyRange::One(key) => SpanEnd::At(key),
            KeyRange::Span { end, .. } => SpanEnd::Before(end),
            KeyRange::From(_) => SpanEnd::Never,
        };
        let mut spans = Self::default();
        if !range.is_empty() {
            spans.0.insert(range.start(), end);
        }
        spans
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.0.range(..=key).next_back().is_some_and(|(_, end)| end.admits(key))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Span<'a>> + '_ {
        self.0.iter().map(|(start, end)| Span { start, end: *end })
    }

    /// Adds a span, merging it with any spans that it overlaps. Each span can only be merged away
    /// once, so the cost of merging is amortized.
    pub(super) fn insert(&mut self, span: Span<'a>) {
        let Span { mut start, mut end } = span;
        if let Some((before, its)) = self.0.range(..=start).next_back()
            && its.admits(start)
        {
            start = before;
            end = its.later(end);
        }
        while let Some((next, its)) = self.0.range(start..).next()
            && end.admits(next)
        {
            let next = *next;
            end = end.later(*its);
            self.0.remove(next);
        }
        self.0.insert(start, end);
    }
}
