//! Evaluates range queries by collecting, filtering, sorting and truncating pairs, in that order.

use crate::error::KvError;
use crate::request::{RangeQuery, Sort, SortTarget};
use crate::store::pair::{Fields, KeyValue, Pair};
use crate::store::{RangePage, Store};
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use core::cmp::{Ordering, Reverse};
use model::value::ValueNeeds;
use model::{KeyRange, Meter};

/// The result of a range query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeResult {
    /// The matching key-value pairs.
    pub kvs: Vec<KeyValue>,
    /// Whether any pairs were omitted because of `limit`.
    pub more: bool,
    /// The number of keys in the range, ignoring the limit and filters.
    pub count: u64,
}

/// Rejects a query at a compacted or future revision.
pub(crate) fn check_window(store: &Store, query: &RangeQuery) -> Result<(), KvError> {
    query.revision.map_or(Ok(()), |at| check_revision(store, at))
}

/// Rejects a compacted or future revision.
pub(crate) fn check_revision(store: &Store, at: Revision) -> Result<(), KvError> {
    if at > store.revision() {
        Err(KvError::FutureRevision)
    } else if at < base::mutant!(CompactedRevisionServed, store.oldest(), store.oldest().prev()) {
        Err(KvError::Compacted { oldest: store.oldest() })
    } else {
        Ok(())
    }
}

/// Evaluates `query`, reading at `newest` unless the query specifies a revision.
pub(crate) fn evaluate(
    store: &Store,
    query: &RangeQuery,
    newest: Revision,
    meter: &mut Meter,
) -> RangeResult {
    let at = query.revision.unwrap_or(newest);
    if let KeyRange::One(key) = &query.range
        && !query.count_only
        && !filters(query)
    {
        // Fast path: a single key needs no sorting or truncation.
        let kv =
            store.get(key, at).map(|kv| respond(kv.clone(), query.keys_only, &mut meter.needs));
        let kvs = kv.map_or_else(Vec::new, |kv| vec![kv]);
        return RangeResult { more: false, count: kvs.len() as u64, kvs };
    }
    let page = store.range_within(&query.range, at, fetched(query), meter.visits_to_interrupt());
    meter.charge(Meter::VISIT * page.visited);
    if meter.is_interrupted() {
        return RangeResult::default();
    }
    response(page, query, &mut meter.needs)
}

/// Builds the response from the fetched pairs and their count.
pub(crate) fn response(page: RangePage, query: &RangeQuery, needs: &mut ValueNeeds) -> RangeResult {
    let mut returned = ValueNeeds::default();
    let respond = |kv| respond(kv, query.keys_only, &mut returned);
    let result = reply_with(page, query, needs, |pairs| pairs.into_iter().map(respond).collect());
    needs.add(returned);
    result
}

/// Like [`response`], but registers the values used for sorting in `sorted`, and calls `response`
/// to convert the selected pairs.
pub(crate) fn reply_with(
    page: RangePage,
    query: &RangeQuery,
    sorted: &mut ValueNeeds,
    respond: impl FnOnce(Vec<Pair>) -> Vec<KeyValue>,
) -> RangeResult {
    let looked = if query.count_only { page.count } else { page.pairs.len() as u64 };
    let count = base::mutant!(CountStopsAtLimit, page.count, looked);
    let mut pairs = page.pairs;
    if filters(query) {
        pairs.retain(|kv| passes(query, &kv.metadata()));
    }
    sort(&mut pairs, query, sorted);
    let more = !query.count_only && cut(&mut pairs, query.limit);
    RangeResult { kvs: respond(pairs), more, count }
}

/// Returns true if the query returns values or sorts by them.
pub(crate) fn reads_values(query: &RangeQuery) -> bool {
    !query.count_only && !query.keys_only || sorts_by_value(query)
}

pub(crate) fn sorts_by_value(query: &RangeQuery) -> bool {
    let target = query.sort.map(|(target, order)| order.map_or(target, |order| order.target));
    !query.count_only && target == Some(SortTarget::Value)
}

/// Returns the number of pairs to fetch. This is one more than the limit, which is enough to
/// determine `more`. Filtering and sorting need all pairs, except for sort order NONE with a
/// non-key target, where etcd truncates before it sorts.
pub(crate) fn fetched(query: &RangeQuery) -> usize {
    if query.count_only {
        return 0;
    }
    let all = query.limit == 0 || filters(query) || sorts_before_limit(query);
    if all {
        usize::MAX
    } else {
        usize::try_from(query.limit).unwrap_or(usize::MAX).saturating_add(1)
    }
}

fn filters(query: &RangeQuery) -> bool {
    query.modified != (0, 0) || query.create != (0, 0)
}

fn sorts_before_limit(query: &RangeQuery) -> bool {
    match query.sort {
        None | Some((_, None)) => false,
        Some((_, Some(order))) => order.descending || order.target != SortTarget::Key,
    }
}

fn passes(query: &RangeQuery, kv: &Fields<'_>) -> bool {
    let within =
        |(low, high), revision: Revision| revision.0 >= low && (high == 0 || revision.0 <= high);
    within(query.modified, kv.modified) && within(query.create, kv.create)
}

/// Sorts the pairs as the query requests. Ties remain in ascending key order, even in a descending
/// sort.
fn sort(pairs: &mut [Pair], query: &RangeQuery, needs: &mut ValueNeeds) {
    let Some((target, order)) = query.sort else { return };
    let Sort { target, descending } = order.unwrap_or(Sort { target, descending: false });
    let compare: fn(Fields<'_>, Fields<'_>) -> Ordering = match target {
        SortTarget::Key => |a, b| a.key.cmp(b.key),
        SortTarget::Version => |a, b| a.version.cmp(&b.version),
        SortTarget::Create => |a, b| a.create.cmp(&b.create),
        SortTarget::Modified => |a, b| a.modified.cmp(&b.modified),
        SortTarget::Value if descending => {
            return pairs.sort_by_cached_key(|kv| Reverse(kv.value(needs)));
        }
        SortTarget::Value => return pairs.sort_by_cached_key(|kv| kv.value(needs)),
    };
    if descending {
        pairs.sort_by(|a, b| compare(b.metadata(), a.metadata()));
    } else {
        pairs.sort_by(|a, b| compare(a.metadata(), b.metadata()));
    }
}

/// Truncates the pairs to `limit`. Returns true if any were dropped.
fn cut(pairs: &mut Vec<Pair>, limit: u64) -> bool {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let more = limit != 0 && pairs.len() > limit;
    if more {
        pairs.truncate(limit);
    }
    more
}

/// Converts a pair for a response. A large value that is not in memory is left empty and recorded
/// in `needs`.
pub(crate) fn respond(kv: Pair, keys_only: bool, needs: &mut ValueNeeds) -> KeyValue {
    let mut kv =
        kv.into_key_value(|value| if keys_only { Bytes::new() } else { needs.bytes_of(value) });
    if keys_only {
        kv.value = Bytes::new();
    }
    kv
}
