//! Tests range responses.

use crate::build::{Keyspace, all, at, delete, one, put, query, span, text};
use crate::shortcuts::Shortcuts;
use base::Revision;
use etcd::{KeyRange, KvError, RangeQuery, Sort, SortTarget};

/// Returns a keyspace with revisions 2 to 6, in which `b` was written twice.
fn five() -> Keyspace {
    Keyspace::with(&[("b", "9"), ("d", "1"), ("a", "5"), ("c", "3"), ("b", "2")])
}

fn sorted(target: SortTarget, order: Option<bool>) -> RangeQuery {
    let sort = order.map(|descending| Sort { target, descending });
    RangeQuery { sort: Some((target, sort)), ..query(all()) }
}

#[test]
fn range_returns_keys_in_byte_order() {
    let keyspace = five();
    assert_eq!(text(&keyspace.range(&query(all())).kvs), "a=5 b=2 c=3 d=1");
    assert_eq!(text(&keyspace.range(&query(span("b", "d"))).kvs), "b=2 c=3");
    assert_eq!(text(&keyspace.range(&query(one("c"))).kvs), "c=3");
    assert_eq!(text(&keyspace.range(&query(KeyRange::From("c".into()))).kvs), "c=3 d=1");
    assert_eq!(keyspace.range(&query(span("d", "b"))).count, 0, "backwards is empty");
}

#[test]
fn limit_truncates_sets_more_and_does_not_affect_count() {
    let keyspace = five();
    for (limit, wanted, more) in
        [(0, "a=5 b=2 c=3 d=1", false), (3, "a=5 b=2 c=3", true), (4, "a=5 b=2 c=3 d=1", false)]
    {
        let response = keyspace.range(&RangeQuery { limit, ..query(all()) });
        assert_eq!(
            (text(&response.kvs).as_str(), response.more, response.count),
            (wanted, more, 4)
        );
    }
}

#[test]
fn count_only_returns_no_kvs_and_does_not_set_more() {
    let keyspace = five();
    let response = keyspace.range(&RangeQuery { count_only: true, limit: 1, ..query(all()) });
    assert_eq!((response.kvs.len(), response.more, response.count), (0, false, 4));
    let response = keyspace.range(&RangeQuery { count_only: true, ..at(3, all()) });
    assert_eq!(response.count, 2, "as it was");
}

#[test]
fn keys_only_omits_only_the_value() {
    let keyspace = five();
    let response = keyspace.range(&RangeQuery { keys_only: true, ..query(one("b")) });
    let mut wanted = keyspace.get("b").unwrap();
    wanted.value.clear();
    assert_eq!(response.kvs, [wanted]);
}

#[test]
fn every_target_sorts_both_ways() {
    let keyspace = five();
    let table = [
        (SortTarget::Key, "a=5 b=2 c=3 d=1", "d=1 c=3 b=2 a=5"),
        (SortTarget::Version, "a=5 c=3 d=1 b=2", "b=2 a=5 c=3 d=1"),
        (SortTarget::Create, "b=2 d=1 a=5 c=3", "c=3 a=5 d=1 b=2"),
        (SortTarget::Modified, "d=1 a=5 c=3 b=2", "b=2 c=3 a=5 d=1"),
        (SortTarget::Value, "d=1 b=2 c=3 a=5", "a=5 c=3 b=2 d=1"),
    ];
    for (target, up, down) in table {
        assert_eq!(text(&keyspace.range(&sorted(target, Some(false))).kvs), up, "{target:?}");
        assert_eq!(text(&keyspace.range(&sorted(target, Some(true))).kvs), down, "{target:?}");
    }
}

/// A sort normally covers the whole range before the limit is applied. With order NONE and a sort
/// target, etcd instead takes limit + 1 keys in key order, sorts them, and then applies the limit.
#[test]
fn sort_order_none_with_a_target_limits_before_sorting() {
    let keyspace = five();
    let limited = |order| RangeQuery { limit: 2, ..sorted(SortTarget::Value, order) };
    assert_eq!(text(&keyspace.range(&limited(Some(false))).kvs), "d=1 b=2");
    let trap = keyspace.range(&limited(None));
    assert_eq!((text(&trap.kvs).as_str(), trap.more, trap.count), ("b=2 c=3", true, 4));
}

/// A filter requires reading the whole range, even with order NONE and a sort target.
#[test]
fn revision_filters_apply_before_sort_and_limit() {
    let keyspace = five();
    let newer = RangeQuery { modified: (4, 0), limit: 2, ..query(all()) };
    let response = keyspace.range(&newer);
    assert_eq!((text(&response.kvs).as_str(), response.more, response.count), ("a=5 b=2", true, 4));
    let trap = RangeQuery { sort: Some((SortTarget::Value, None)), ..newer };
    assert_eq!(text(&keyspace.range(&trap).kvs), "b=2 c=3");
}

#[test]
fn filter_bounds_are_inclusive_and_zero_is_off() {
    let keyspace = five();
    let table = [
        ((0, 0), (0, 0), "a=5 b=2 c=3 d=1"),
        ((3, 5), (0, 0), "a=5 c=3 d=1"),
        ((0, 4), (0, 0), "a=5 d=1"),
        ((0, 0), (3, 0), "a=5 c=3 d=1"),
        ((0, 0), (0, 2), "b=2"),
        ((5, 6), (2, 4), "b=2"),
    ];
    for (modified, create, wanted) in table {
        let response = keyspace.range(&RangeQuery { modified, create, ..query(all()) });
        assert_eq!((text(&response.kvs).as_str(), response.count), (wanted, 4));
    }
}

#[test]
fn range_rejects_future_and_compacted_revisions() {
    let keyspace = five();
    assert_eq!(keyspace.rejected(&at(7, all())), KvError::FutureRevision);
    assert_eq!(keyspace.rejected(&at(0, all())), KvError::Compacted { oldest: Revision(1) });
    assert_eq!(keyspace.range(&at(1, all())).count, 0);
    assert_eq!(keyspace.range(&at(6, all())).count, 4);
}

#[test]
fn historical_range_reports_the_current_revision() {
    assert_eq!(five().0.range(&at(2, all())).revision, Revision(6));
}

#[test]
fn range_rejects_an_empty_key() {
    assert_eq!(five().rejected(&query(one(""))), KvError::EmptyKey);
    assert_eq!(five().rejected(&query(span("", "z"))), KvError::EmptyKey);
}

#[test]
fn count_excludes_deleted_keys() {
    let mut keyspace = five();
    keyspace.delete(delete(span("b", "d")));
    keyspace.put(put("c", "8"));
    assert_eq!(text(&keyspace.range(&query(all())).kvs), "a=5 c=8 d=1");
    assert_eq!(keyspace.range(&at(7, all())).count, 2);
    assert_eq!(keyspace.range(&RangeQuery { limit: 1, ..at(6, span("b", "z")) }).count, 3);
}
