//! Streams a large range in parts from a snapshot, so that a slow client costs little memory regardless of the size
//! of the range.

use super::range::{self, RangeResult};
use crate::request::RangeQuery;
use crate::store::Store;
use crate::store::pair::{KeyValue, Pair};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::Revision;
use base::limits::{RANGE_BYTES_AT_ONCE, RANGE_PAIRS_AT_ONCE};
use bytes::Bytes;
use model::value::ValueNeeds;
use model::{KeyRange, Meter};

/// A cursor over the unread part of a range. A clone advances independently over the same snapshot.
#[derive(Clone, Debug)]
pub struct Scan {
    store: Store,
    at: Revision,
    range: KeyRange,
    /// The maximum number of pairs still to return.
    left: u64,
    keys_only: bool,
    revision: Revision,
    count: u64,
    more: bool,
}

impl Scan {
    /// Starts a scan at revision `at` of a range with `count` pairs. `query` must satisfy [`RangeQuery::is_plain`].
    fn new(store: &Store, query: &RangeQuery, at: Revision, count: u64) -> Self {
        let left = if query.limit == 0 { count } else { count.min(query.limit) };
        Self {
            store: store.without_history(),
            at,
            range: query.range.clone(),
            left,
            keys_only: query.keys_only,
            revision: store.revision(),
            count,
            more: left < count,
        }
    }

    /// The keyspace's revision when the range was asked for.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// How many pairs the whole range has, whatever the limit.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Whether the limit cut something off.
    #[must_use]
    pub const fn more(&self) -> bool {
        self.more
    }

    /// Returns the next pairs, stopping once their size reaches `bytes`. Empty at the end.
    ///
    /// # Errors
    /// Large values must be read first. The scan has not moved.
    pub fn next_part(&mut self, bytes: u64) -> Result<Vec<KeyValue>, ValueNeeds> {
        let part = self.peek(bytes);
        let mut needs = ValueNeeds::default();
        let kvs = part
            .iter()
            .map(|pair| range::answer(pair.clone(), self.keys_only, &mut needs))
            .collect();
        if !needs.is_met() {
            return Err(needs);
        }
        self.pass(&part);
        Ok(kvs)
    }

    /// The same with zeros in place of large values, so that a response can be measured without reading them.
    pub fn next_blank_part(&mut self, bytes: u64) -> Vec<KeyValue> {
        let part = self.peek(bytes);
        self.pass(&part);
        let blank = |pair: Pair| {
            if self.keys_only {
                range::answer(pair, true, &mut ValueNeeds::default())
            } else {
                pair.into_blank()
            }
        };
        part.into_iter().map(blank).collect()
    }

    fn peek(&self, bytes: u64) -> Vec<Pair> {
        let mut part = Vec::new();
        let mut sum = 0;
        for pair in self.store.pairs(&self.range, self.at) {
            if part.len() as u64 == self.left || sum >= bytes {
                break;
            }
            sum += (pair.bytes() - if self.keys_only { pair.large_bytes() } else { 0 }).max(1);
            part.push(pair.clone());
        }
        part
    }

    fn pass(&mut self, part: &[Pair]) {
        self.left -= part.len() as u64;
        if let Some(last) = part.last() {
            // The immediate successor of the last key.
            let start = Bytes::from([last.key(), &[0]].concat());
            self.store.forget_below(&start);
            self.range = match &self.range {
                KeyRange::Span { end, .. } => KeyRange::Span { start, end: end.clone() },
                KeyRange::One(_) | KeyRange::From(_) => KeyRange::From(start),
            };
        }
    }
}

/// Scans are equal if they are at the same position in the same state.
impl PartialEq for Scan {
    fn eq(&self, other: &Self) -> bool {
        (self.revision, self.at, self.left) == (other.revision, other.at, other.left)
            && self.range == other.range
    }
}

impl Eq for Scan {}

/// Answers `query`, or returns a scan if the result is large and the caller can read it in parts.
pub(crate) fn answer_or_scan(
    store: &Store,
    query: &RangeQuery,
    meter: &mut Meter,
) -> Result<RangeResult, Box<Scan>> {
    let newest = store.revision();
    if !query.in_parts || !query.is_plain() {
        return Ok(range::evaluate(store, query, newest, meter));
    }
    let at = query.revision.unwrap_or(newest);
    let page = store.range(&query.range, at, range::fetched(query).min(RANGE_PAIRS_AT_ONCE + 1));
    meter.charge(Meter::VISIT * page.visited);
    if is_large(query, &page.pairs) {
        return Err(Box::new(Scan::new(store, query, at, page.count)));
    }
    Ok(range::response(page, query, &mut meter.needs))
}

/// Whether there is too much for one answer.
fn is_large(query: &RangeQuery, first: &[Pair]) -> bool {
    let bytes: u64 = first.iter().map(Pair::bytes).sum();
    first.len() > RANGE_PAIRS_AT_ONCE || (!query.keys_only && bytes > RANGE_BYTES_AT_ONCE)
}
