//! Streams a large range in parts from a snapshot, so that a slow client uses little memory
//! regardless of the size of the range.

use super::range::{self, RangeResult};
use crate::request::{Delivery, RangeQuery};
use crate::store::Store;
use crate::store::pair::{Fields, KeyValue, Pair};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::Revision;
use base::limits::{RANGE_BYTES_AT_ONCE, RANGE_PAIRS_AT_ONCE};
use bytes::Bytes;
use model::value::ValueNeeds;
use model::{KeyRange, Meter};

/// The approximate size of a pair's numeric fields in a response.
pub(crate) const PAIR_HEAD_BYTES: u64 = 16;

/// A cursor over the unread part of a range. Clones advance independently over the same snapshot.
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
    /// Starts scanning a range that has `count` pairs at revision `at`. `query` must satisfy
    /// [`RangeQuery::is_plain`].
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

    /// Returns the keyspace's revision at the time of the request.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the number of pairs in the entire range, ignoring the limit.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns true if any pairs are omitted because of the limit.
    #[must_use]
    pub const fn more(&self) -> bool {
        self.more
    }

    /// Returns the number of pairs that have not been read yet.
    pub(crate) const fn left(&self) -> u64 {
        self.left
    }

    /// Returns up to `count` pairs without loading their large values.
    pub(crate) fn next_pairs(&mut self, count: usize) -> Vec<Pair> {
        let pairs: Vec<Pair> = self.peek(u64::MAX, count).into_iter().cloned().collect();
        self.pass(pairs.len(), pairs.last().cloned());
        pairs
    }

    /// Returns the next batch of pairs, stopping once their size reaches `bytes`. The batch is
    /// empty at the end of the scan.
    ///
    /// # Errors
    /// Returns the large values that have to be loaded first. The scan does not advance.
    pub fn next_part(&mut self, bytes: u64) -> Result<Vec<KeyValue>, ValueNeeds> {
        self.next_part_of(bytes, usize::MAX)
    }

    /// Like [`Self::next_part`], but returns at most `count` pairs.
    pub(crate) fn next_part_of(
        &mut self,
        bytes: u64,
        count: usize,
    ) -> Result<Vec<KeyValue>, ValueNeeds> {
        let part = self.peek(bytes, count);
        let mut needs = ValueNeeds::default();
        let respond = |pair: &&Pair| range::respond(Pair::clone(pair), self.keys_only, &mut needs);
        let kvs = part.iter().map(respond).collect();
        if !needs.is_met() {
            return Err(needs);
        }
        self.pass(part.len(), part.last().copied().cloned());
        Ok(kvs)
    }

    /// Like [`Self::next_part`], but passes borrowed pairs to `read` to avoid an allocation per
    /// pair. The second argument to `read` is true for the last batch.
    ///
    /// # Errors
    /// Returns the large values that have to be loaded first. The scan does not advance.
    pub fn lend_part<T>(
        &mut self,
        bytes: u64,
        read: impl FnOnce(&[Fields<'_>], bool) -> T,
    ) -> Result<T, ValueNeeds> {
        let part = self.peek(bytes, usize::MAX);
        let mut needs = ValueNeeds::default();
        let load = |pair: &&Pair| needs.get(pair.large().filter(|_| !self.keys_only)?);
        let values: Vec<_> = part.iter().map(load).collect();
        if !needs.is_met() {
            return Err(needs);
        }
        let mut all = Vec::with_capacity(part.len());
        for (pair, large) in part.iter().zip(&values) {
            let mut fields = pair.metadata();
            if let Some(large) = large {
                fields.value = large.as_ref();
            } else if self.keys_only {
                fields.value = &[];
            }
            all.push(fields);
        }
        let result = read(&all, part.is_empty() || part.len() as u64 == self.left);
        self.pass(part.len(), part.last().copied().cloned());
        Ok(result)
    }

    /// Skips up to `count` pairs without loading large values, calling `measure` with each pair and
    /// the length of its value in a response. Returns true if more pairs may follow.
    pub fn measure(&mut self, count: u64, mut measure: impl FnMut(&Fields<'_>, usize)) -> bool {
        let mut passed = 0;
        let mut last = None;
        for pair in self.store.pairs(&self.range, self.at).take(count.min(self.left) as usize) {
            let fields = pair.metadata();
            let value_bytes = fields.value.len() + pair.large_bytes() as usize;
            measure(&fields, if self.keys_only { 0 } else { value_bytes });
            passed += 1;
            last = Some(pair);
        }
        self.pass(passed, last.cloned());
        passed as u64 == count
    }

    fn peek(&self, bytes: u64, count: usize) -> Vec<&Pair> {
        let mut part = Vec::new();
        let mut sum = 0;
        for pair in self.store.pairs(&self.range, self.at).take(count) {
            if part.len() as u64 == self.left || sum >= bytes {
                break;
            }
            sum += PAIR_HEAD_BYTES
                + if self.keys_only { pair.key().len() as u64 } else { pair.bytes() };
            part.push(pair);
        }
        part
    }

    fn pass(&mut self, count: usize, last: Option<Pair>) {
        self.left -= count as u64;
        if let Some(last) = last.filter(|_| self.left > 0) {
            // Resume at the immediate successor of the last key.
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

/// Evaluates `query`, or returns a scan if the result is large and the caller can read it in parts.
pub(crate) fn respond_or_scan(
    store: &Store,
    query: &RangeQuery,
    meter: &mut Meter,
) -> Result<RangeResult, Box<Scan>> {
    let newest = store.revision();
    if query.delivery == Delivery::Whole || !query.is_plain() {
        return Ok(range::evaluate(store, query, newest, meter));
    }
    let at = query.revision.unwrap_or(newest);
    let limit = range::fetched(query).min(RANGE_PAIRS_AT_ONCE + 1);
    let page = store.range_within(&query.range, at, limit, meter.visits_to_interrupt());
    meter.charge(Meter::VISIT * page.visited);
    // A stream may span many shards, whose small results would add up to a large one.
    if query.delivery == Delivery::Stream || is_large(query, &page.pairs) {
        return Err(Box::new(Scan::new(store, query, at, page.count)));
    }
    Ok(range::response(page, query, &mut meter.needs))
}

/// Returns true if the result is too large to return in one piece.
fn is_large(query: &RangeQuery, first: &[Pair]) -> bool {
    let bytes: u64 = first.iter().map(Pair::bytes).sum();
    first.len() > RANGE_PAIRS_AT_ONCE || (!query.keys_only && bytes > RANGE_BYTES_AT_ONCE)
}
