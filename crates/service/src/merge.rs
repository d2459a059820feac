//! Merges the responses of several shards to a scatter-gather query.

use crate::request::{Answer, Query};
use alloc::vec::Vec;
use base::RequestId;
use bytes::Bytes;
use core::cmp::Ordering;
use kv::command::{
    KeyValue, LeaseStatus, OpReply, REVISION_OF_SEVERAL, RangeQuery, RangeReply, Reply, Sort,
    SortTarget,
};

/// A scatter-gather query in progress.
#[derive(Debug)]
pub struct Merge {
    /// The request that waits for the result.
    pub id: RequestId,
    /// The number of shards that have not responded yet.
    left: usize,
    /// The greatest term in which one of them answered.
    term: u64,
    sum: Merged,
}

/// The responses merged so far.
#[derive(Debug)]
enum Merged {
    Range {
        query: RangeQuery,
        sum: RangeReply,
    },
    /// The owning shard reports a lease's TTL. Any shard may have keys attached to it.
    Lease {
        status: LeaseStatus,
        keys: Vec<Bytes>,
    },
    Leases(Vec<i64>),
}

impl Merge {
    /// Whether a range query can be merged. It must not depend on revisions, which are not comparable across shards.
    pub fn supports(query: &RangeQuery) -> bool {
        let by_revision = |target| matches!(target, SortTarget::Create | SortTarget::Modified);
        let sorted = match query.sort {
            None => true,
            Some((_, None)) => false,
            Some((_, Some(sort))) => !by_revision(sort.target),
        };
        sorted && query.revision.is_none() && query.modified == (0, 0) && query.create == (0, 0)
    }

    /// Starts a merge over `shards` responses; `None` if this kind of query cannot be merged.
    pub fn new(id: RequestId, query: &Query, shards: usize) -> Option<Self> {
        let sum = match query {
            Query::Kv(kv::command::Query::Range(query)) => {
                Merged::Range { query: query.clone(), sum: RangeReply::default() }
            }
            Query::Lease(_) => Merged::Lease { status: LeaseStatus::default(), keys: Vec::new() },
            Query::Leases => Merged::Leases(Vec::new()),
            _ => return None,
        };
        Some(Self { id, left: shards, term: 1, sum })
    }

    /// Adds one shard's response. Returns the merged result after the last one, or a shard's error immediately.
    pub fn add(&mut self, term: u64, answer: Answer) -> Option<Answer> {
        self.left = self.left.saturating_sub(1);
        self.term = self.term.max(term);
        match (&mut self.sum, answer) {
            (Merged::Range { sum, .. }, Answer::Kv(Reply { revision, result })) => {
                let part = match result {
                    Ok(OpReply::Range(part)) => part,
                    result => return Some(Answer::Kv(Reply { revision, result })),
                };
                sum.count += part.count;
                sum.more |= part.more;
                sum.kvs.extend(part.kvs);
            }
            (Merged::Lease { status, keys }, Answer::Lease { status: part, keys: more }) => {
                if part.ttl_s > 0 {
                    *status = part;
                }
                keys.extend(more);
            }
            (Merged::Leases(ids), Answer::Leases(more)) => ids.extend(more),
            (_, other) => return Some(other),
        }
        (self.left == 0).then(|| self.finish())
    }

    /// The highest term among the responses. Informational only.
    pub const fn term(&self) -> u64 {
        self.term
    }

    fn finish(&mut self) -> Answer {
        match core::mem::replace(&mut self.sum, Merged::Leases(Vec::new())) {
            Merged::Range { query, sum } => {
                let result = Ok(OpReply::Range(in_order(&query, sum)));
                Answer::Kv(Reply { revision: REVISION_OF_SEVERAL, result })
            }
            Merged::Lease { status, mut keys } => {
                // Keys still attached to an ended lease are about to be deleted.
                keys.retain(|_| status.ttl_s > 0);
                keys.sort_unstable();
                Answer::Lease { status, keys }
            }
            Merged::Leases(mut ids) => {
                ids.sort_unstable();
                Answer::Leases(ids)
            }
        }
    }
}

/// Applies the query's sort order and limit to the merged pairs.
fn in_order(query: &RangeQuery, mut sum: RangeReply) -> RangeReply {
    let sort = query.sort.and_then(|(_, sort)| sort);
    let sort = sort.unwrap_or(Sort { target: SortTarget::Key, descending: false });
    sum.kvs.sort_by(|one, other| order(sort, one, other));
    let limit = usize::try_from(query.limit).unwrap_or(usize::MAX);
    if limit > 0 && sum.kvs.len() > limit {
        sum.kvs.truncate(limit);
        sum.more = true;
    }
    if query.keys_only {
        sum.kvs.iter_mut().for_each(|pair| pair.value = Bytes::new());
    }
    sum
}

fn order(sort: Sort, one: &KeyValue, other: &KeyValue) -> Ordering {
    let by_key = one.key.cmp(&other.key);
    let order = match sort.target {
        SortTarget::Version => one.version.cmp(&other.version),
        SortTarget::Value => one.value.cmp(&other.value),
        SortTarget::Key | SortTarget::Create | SortTarget::Modified => by_key,
    };
    // Ties stay in key order in either direction, as within one shard.
    (if sort.descending { order.reverse() } else { order }).then(by_key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::LeaseQuery;
    use base::Revision;
    use kv::command::KeyRange;

    fn query(limit: u64, sort: Option<Sort>) -> RangeQuery {
        RangeQuery {
            limit,
            sort: sort.map(|sort| (sort.target, Some(sort))),
            ..RangeQuery::of(KeyRange::From(Bytes::new()))
        }
    }

    fn part(keys: &[&'static str]) -> RangeReply {
        let pair = |key: &&'static str| KeyValue {
            key: Bytes::from(*key),
            create: Revision(2),
            modified: Revision(2),
            version: 1,
            lease: 0,
            value: Bytes::new(),
            extension: Bytes::new(),
        };
        RangeReply { kvs: keys.iter().map(pair).collect(), more: false, count: keys.len() as u64 }
    }

    fn keys(limit: u64, sort: Option<Sort>) -> (Vec<Bytes>, bool, u64) {
        let request = Query::Kv(kv::command::Query::Range(query(limit, sort)));
        let mut merge = Merge::new(RequestId(1), &request, 2).expect("a range");
        let status = |revision, keys: &[&'static str]| {
            let result = Ok(OpReply::Range(part(keys)));
            Answer::Kv(Reply { revision: Revision(revision), result })
        };
        assert_eq!(merge.add(3, status(7, &["b", "d"])), None);
        let whole = merge.add(2, status(5, &["a", "c"])).expect("that was the last");
        let Answer::Kv(Reply { revision, result: Ok(OpReply::Range(range)) }) = whole else {
            panic!("a range")
        };
        assert_eq!((revision, merge.term()), (REVISION_OF_SEVERAL, 3), "neither 7 nor 5 is true");
        (range.kvs.into_iter().map(|kv| kv.key).collect(), range.more, range.count)
    }

    #[test]
    fn parts_are_put_in_order_and_cut() {
        assert_eq!(keys(0, None), (vec!["a".into(), "b".into(), "c".into(), "d".into()], false, 4));
        assert_eq!(keys(2, None), (vec!["a".into(), "b".into()], true, 4));
        let sort = Sort { target: SortTarget::Key, descending: true };
        assert_eq!(keys(1, Some(sort)), (vec!["d".into()], true, 4));
        let sort = Sort { target: SortTarget::Version, descending: true };
        assert_eq!(keys(1, Some(sort)), (vec!["a".into()], true, 4), "ties are in key order");
    }

    #[test]
    fn keys_can_be_sorted_by_values_that_the_client_does_not_get() {
        let sort = Sort { target: SortTarget::Value, descending: false };
        let range = RangeQuery { keys_only: true, ..query(0, Some(sort)) };
        let of_shard = Query::Kv(kv::command::Query::Range(range.clone())).part(true);
        assert!(matches!(of_shard, Query::Kv(kv::command::Query::Range(it)) if !it.keys_only));
        let mut pairs = part(&["a", "b"]);
        pairs.kvs[0].value = "greater".into();
        assert_eq!(in_order(&range, pairs), part(&["b", "a"]));
    }

    #[test]
    fn a_lease_lives_in_one_shard_and_has_keys_in_all() {
        let request = LeaseQuery { id: 5, renew: false };
        let lease = Query::Lease(request);
        let status = |ttl_s, remaining_ms| LeaseStatus { ttl_s, remaining_ms };
        let of = |status, keys: &[&'static str]| Answer::Lease {
            status,
            keys: keys.iter().map(|key| Bytes::from(*key)).collect(),
        };
        for (owner, keys) in [(status(9, 700), &["a", "b", "c"][..]), (status(0, 0), &[])] {
            let mut merge = Merge::new(RequestId(1), &lease, 2).expect("a lease");
            assert_eq!(merge.add(1, of(status(0, 0), &["a", "c"])), None);
            assert_eq!(merge.add(1, of(owner, &["b"])), Some(of(owner, keys)));
        }
        let mut merge = Merge::new(RequestId(1), &lease, 2).expect("a lease");
        let rejected = Answer::Alarms(Vec::new());
        assert_eq!(merge.add(1, rejected.clone()), Some(rejected));
    }

    #[test]
    fn nothing_may_depend_on_revisions() {
        let of = |target| Some(Sort { target, descending: false });
        assert!(
            Merge::supports(&query(0, None)) && Merge::supports(&query(0, of(SortTarget::Value)))
        );
        assert!(!Merge::supports(&query(0, of(SortTarget::Modified))));
        assert!(!Merge::supports(&RangeQuery { revision: Some(Revision(3)), ..query(0, None) }));
        assert!(!Merge::supports(&RangeQuery { modified: (1, 0), ..query(0, None) }));
    }
}
