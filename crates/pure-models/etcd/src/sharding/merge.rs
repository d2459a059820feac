//! Merges the responses from several shards to a scatter-gather query.

use crate::read::range::RangeResult;
use crate::request::{Delivery, LeaseStatus, Query, RangeQuery, Sort, SortTarget};
use crate::response::{OpResult, REVISION_OF_SEVERAL, Response};
use crate::store::pair::KeyValue;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Ordering;

/// Accumulates the responses to a scatter-gather query.
#[derive(Debug)]
pub struct Merge {
    query: Query,
    sum: Option<OpResult>,
    bytes: u64,
}

impl Merge {
    /// Starts merging the responses to a query that was routed to several shards.
    #[must_use]
    pub const fn new(query: Query) -> Self {
        Self { query, sum: None, bytes: 0 }
    }

    /// Returns the size of the keys and values accumulated so far, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the query to send to a shard. `first` is true for the first shard in
    /// [`model::Route::Many`].
    #[must_use]
    pub fn part(&self, first: bool) -> Query {
        match self.query.clone() {
            // Only the owning shard knows a lease's TTL, but any shard may have keys attached to
            // it.
            Query::Lease(lease) if !first => Query::LeaseKeys(lease.id, LeaseStatus::default()),
            Query::Range(mut range) => {
                // Merging needs the complete result, not a scan.
                range.delivery = Delivery::Whole;
                // Sorting by value needs the values, even for a keys-only query.
                range.keys_only &= !matches!(range.sort, Some((SortTarget::Value, _)));
                Query::Range(range)
            }
            query => query,
        }
    }

    /// Adds one shard's response. If it ends the merge early, as an error does, it is returned as
    /// the final response.
    pub fn add(&mut self, response: Response) -> Option<Response> {
        if let Ok(OpResult::Range(part)) = &response.result {
            self.bytes += bytes_of(&part.kvs);
        }
        match (&mut self.sum, response.result) {
            (sum @ None, Ok(first)) => *sum = Some(first),
            (Some(OpResult::Range(sum)), Ok(OpResult::Range(part))) => {
                sum.count += part.count;
                sum.more |= part.more;
                sum.kvs.extend(part.kvs);
                // Every shard returns up to `limit` pairs, but only `limit` are needed in total.
                if let Query::Range(query) = &self.query
                    && query.limit > 0
                    && sum.kvs.len() as u64 / 2 >= query.limit
                {
                    sort_and_truncate(query, sum);
                    self.bytes = bytes_of(&sum.kvs);
                }
            }
            (
                Some(OpResult::Lease { status, keys }),
                Ok(OpResult::Lease { status: part, keys: more }),
            ) => {
                if part.ttl_s > 0 {
                    *status = part;
                }
                keys.extend(more);
            }
            (Some(OpResult::Leases(ids)), Ok(OpResult::Leases(more))) => ids.extend(more),
            (Some(OpResult::Alarms(alarms)), Ok(OpResult::Alarms(more))) => alarms.extend(more),
            (_, result) => return Some(Response { result, ..response }),
        }
        None
    }

    /// Returns the merged response. Call this after adding the responses of all shards.
    #[must_use]
    pub fn finish(self) -> Response {
        let mut sum = self.sum.unwrap_or(OpResult::Leases(Vec::new()));
        match (&mut sum, &self.query) {
            (OpResult::Range(sum), Query::Range(query)) => {
                sort_and_truncate(query, sum);
                if query.keys_only {
                    sum.kvs.iter_mut().for_each(|pair| pair.value = Bytes::new());
                }
            }
            (OpResult::Lease { status, keys }, Query::Lease(_)) => {
                // If the lease has ended, any keys still attached to it are about to be deleted.
                keys.retain(|_| status.ttl_s > 0);
                keys.sort_unstable();
            }
            (OpResult::Leases(ids), _) => ids.sort_unstable(),
            (OpResult::Alarms(alarms), _) => {
                alarms.sort_unstable();
                alarms.dedup();
            }
            _ => {}
        }
        Response { revision: REVISION_OF_SEVERAL, result: Ok(sum) }
    }
}

/// Applies the query's sort order and limit to the merged pairs.
fn sort_and_truncate(query: &RangeQuery, sum: &mut RangeResult) {
    let sort = query.sort.and_then(|(_, sort)| sort);
    let sort = sort.unwrap_or(Sort { target: SortTarget::Key, descending: false });
    sum.kvs.sort_by(|one, other| order(sort, one, other));
    let limit = usize::try_from(query.limit).unwrap_or(usize::MAX);
    if limit > 0 && sum.kvs.len() > limit {
        sum.kvs.truncate(limit);
        sum.more = true;
    }
}

fn bytes_of(pairs: &[KeyValue]) -> u64 {
    pairs.iter().map(|it| (it.key.len() + it.value.len()) as u64).sum()
}

fn order(sort: Sort, one: &KeyValue, other: &KeyValue) -> Ordering {
    let by_key = one.key.cmp(&other.key);
    let order = match sort.target {
        SortTarget::Version => one.version.cmp(&other.version),
        SortTarget::Value => one.value.cmp(&other.value),
        SortTarget::Key | SortTarget::Create | SortTarget::Modified => by_key,
    };
    // Ties remain in ascending key order, as they do within a single shard.
    (if sort.descending { order.reverse() } else { order }).then(by_key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::KvError;
    use crate::request::LeaseQuery;
    use base::Revision;
    use model::KeyRange;

    fn query(limit: u64, sort: Option<Sort>) -> RangeQuery {
        RangeQuery {
            limit,
            sort: sort.map(|sort| (sort.target, Some(sort))),
            ..RangeQuery::of(KeyRange::From(Bytes::new()))
        }
    }

    fn part(keys: &[&'static str]) -> RangeResult {
        let pair = |key: &&'static str| KeyValue {
            key: Bytes::from(*key),
            create: Revision(2),
            modified: Revision(2),
            version: 1,
            lease: 0,
            value: Bytes::new(),
            extension: Bytes::new(),
        };
        RangeResult { kvs: keys.iter().map(pair).collect(), more: false, count: keys.len() as u64 }
    }

    fn merged(query: Query, parts: [OpResult; 2]) -> OpResult {
        let mut merge = Merge::new(query);
        for part in parts {
            assert_eq!(merge.add(Response { revision: Revision(7), result: Ok(part) }), None);
        }
        let Response { revision, result } = merge.finish();
        assert_eq!(
            revision, REVISION_OF_SEVERAL,
            "a merged response must not have the revision of a single shard"
        );
        result.unwrap()
    }

    fn keys(limit: u64, sort: Option<Sort>) -> (Vec<Bytes>, bool, u64) {
        let parts = [part(&["b", "d"]), part(&["a", "c"])].map(OpResult::Range);
        let OpResult::Range(range) = merged(Query::Range(query(limit, sort)), parts) else {
            panic!("a range")
        };
        (range.kvs.into_iter().map(|kv| kv.key).collect(), range.more, range.count)
    }

    #[test]
    fn shard_results_are_merged_sorted_and_limited() {
        assert_eq!(keys(0, None), (vec!["a".into(), "b".into(), "c".into(), "d".into()], false, 4));
        assert_eq!(keys(2, None), (vec!["a".into(), "b".into()], true, 4));
        let sort = Sort { target: SortTarget::Key, descending: true };
        assert_eq!(keys(1, Some(sort)), (vec!["d".into()], true, 4));
        let sort = Sort { target: SortTarget::Version, descending: true };
        assert_eq!(keys(1, Some(sort)), (vec!["a".into()], true, 4), "ties are in key order");
    }

    #[test]
    fn keys_only_range_can_be_sorted_by_value_across_shards() {
        let sort = Sort { target: SortTarget::Value, descending: false };
        let range = RangeQuery { keys_only: true, ..query(0, Some(sort)) };
        let of_shard = Merge::new(Query::Range(range.clone())).part(true);
        assert!(matches!(of_shard, Query::Range(it) if !it.keys_only));
        let mut pairs = part(&["a", "b"]);
        pairs.kvs[0].value = "greater".into();
        let mut merge = Merge::new(Query::Range(range));
        merge.add(Response { revision: REVISION_OF_SEVERAL, result: Ok(OpResult::Range(pairs)) });
        assert_eq!(merge.finish().result, Ok(OpResult::Range(part(&["b", "a"]))));
    }

    #[test]
    fn lease_query_merges_the_owners_ttl_with_keys_of_all_shards() {
        let request = LeaseQuery { id: 5, renew: false };
        let lease = Query::Lease(request);
        let status = |ttl_s, remaining_ms| LeaseStatus { ttl_s, remaining_ms };
        let of = |status, keys: &[&'static str]| OpResult::Lease {
            status,
            keys: keys.iter().map(|key| Bytes::from(*key)).collect(),
        };
        for (owner, keys) in [(status(9, 700), &["a", "b", "c"][..]), (status(0, 0), &[])] {
            let parts = [of(status(0, 0), &["a", "c"]), of(owner, &["b"])];
            assert_eq!(merged(lease.clone(), parts), of(owner, keys));
        }
        let rejected = Response { revision: Revision(7), result: Err(KvError::EmptyKey) };
        assert_eq!(Merge::new(lease).add(rejected.clone()), Some(rejected));
    }

    #[test]
    fn range_that_depends_on_revisions_cannot_be_merged() {
        let of = |target| Some(Sort { target, descending: false });
        assert!(
            RangeQuery::can_be_merged(&query(0, None))
                && RangeQuery::can_be_merged(&query(0, of(SortTarget::Value)))
        );
        assert!(!RangeQuery::can_be_merged(&query(0, of(SortTarget::Modified))));
        assert!(!RangeQuery::can_be_merged(&RangeQuery {
            revision: Some(Revision(3)),
            ..query(0, None)
        }));
        assert!(!RangeQuery::can_be_merged(&RangeQuery { modified: (1, 0), ..query(0, None) }));
    }
}
