//! Tests watch events.

use crate::build::{Keyspace, all, delete, one, op_delete, op_put, put, span, story, txn};
use base::Revision;
use etcd::{Changes, KeyRange, WatchFilter};
use model::contract::DataModel;
use std::sync::Arc;

fn of(range: KeyRange) -> WatchFilter {
    WatchFilter { range, no_put: false, no_delete: false, want_previous: false }
}

/// Returns a keyspace with revisions 2 to 6.
fn sample() -> Keyspace {
    let mut keyspace = Keyspace::with(&[("a", "1"), ("b", "1"), ("a", "2")]);
    keyspace.txn(txn([op_put("d", "1"), op_put("c", "1"), op_delete(one("a"))]));
    keyspace.delete(delete(span("b", "d")));
    keyspace
}

#[test]
fn events_are_ordered_by_revision_then_by_operation() {
    let page = sample().0.changes(&of(all()), Revision(2), 100).unwrap();
    let wanted = ["2: a=1", "3: b=1", "4: a=2", "5: d=1 c=1 -a", "6: -b -c"];
    assert_eq!((story(&page.events), page.next), (wanted.map(String::from).into(), Revision(7)));
}

#[test]
fn page_ends_at_a_revision_boundary_and_returns_the_next_revision() {
    let keyspace = sample();
    let page = keyspace.0.changes(&of(all()), Revision(4), 2).unwrap();
    assert_eq!((story(&page.events).len(), page.next), (2, Revision(6)));
    let deletions = WatchFilter { no_put: true, ..of(all()) };
    let page = keyspace.0.changes(&deletions, Revision(2), 2).unwrap();
    assert_eq!((page.events.len(), page.next), (0, Revision(4)), "empty, but more to come");
    let page = keyspace.0.changes(&of(all()), Revision(6), 1).unwrap();
    assert_eq!((story(&page.events), page.next), (vec!["6: -b -c".into()], Revision(7)));
    let page = keyspace.0.changes(&of(all()), Revision(2), 0).unwrap();
    assert_eq!(page.next, Revision(3), "a page always goes on");
}

#[test]
fn filters_select_events_by_type_and_key() {
    let keyspace = sample();
    let told = |filter| story(&keyspace.0.changes(&filter, Revision(4), 100).unwrap().events);
    assert_eq!(told(WatchFilter { no_put: true, ..of(all()) }), ["5: -a", "6: -b -c"]);
    assert_eq!(told(WatchFilter { no_delete: true, ..of(all()) }), ["4: a=2", "5: d=1 c=1"]);
    assert_eq!(told(of(one("c"))), ["5: c=1", "6: -c"]);
    assert!(told(WatchFilter { no_put: true, no_delete: true, ..of(all()) }).is_empty());
}

#[test]
fn prev_kv_is_included_if_requested_and_present() {
    let keyspace = sample();
    let told = |want_previous| {
        let filter = WatchFilter { want_previous, ..of(one("a")) };
        let page = keyspace.0.changes(&filter, Revision(2), 100).unwrap();
        let previous = page.events.iter().flat_map(|batch| batch.changes.iter());
        previous
            .map(|change| change.previous.as_ref().map(|kv| kv.modified().0))
            .collect::<Vec<_>>()
    };
    assert_eq!(told(true), [None, Some(2), Some(4)]);
    assert_eq!(told(false), [None, None, None]);
}

#[test]
fn watch_from_a_future_revision_skips_earlier_events() {
    let mut keyspace = sample();
    let page = keyspace.0.changes(&of(all()), Revision(9), 100).unwrap();
    assert_eq!((page.events.len(), page.next), (0, Revision(9)));
    for value in ["7", "8", "9"] {
        keyspace.put(put("f", value));
    }
    let page = keyspace.0.changes(&of(all()), Revision(9), 100).unwrap();
    assert_eq!(story(&page.events), ["9: f=9"]);
}

#[test]
fn a_tombstone_holds_its_key_and_its_revision_only() {
    let page = sample().0.changes(&of(one("b")), Revision(6), 1).unwrap();
    let kv = page.events[0].changes[0].kv.fields();
    assert_eq!((kv.create.0, kv.modified.0, kv.version, kv.value.len()), (0, 6, 0, 0));
}

/// A thousand unfiltered watches should only cost a thousand pointers.
#[test]
fn unfiltered_revision_is_shared_between_watches() {
    let keyspace = sample();
    let filter = WatchFilter { want_previous: true, ..of(all()) };
    let pages = [1, 100].map(|max| keyspace.0.changes(&filter, Revision(5), max).unwrap());
    let [one, other]: [&Changes; 2] = pages.each_ref().map(|page| &page.events[0]);
    assert!(Arc::ptr_eq(&one.changes, &other.changes));
}

/// Many clients reject messages larger than 4 MiB.
#[test]
fn page_size_is_limited_in_bytes() {
    let mut keyspace = Keyspace::with(&[]);
    let value = "v".repeat(300 << 10);
    for _ in 0..8 {
        keyspace.put(put("a", &value));
    }
    keyspace.put(put("a", &"v".repeat(2 << 20)));
    let mut from = Revision(2);
    let mut sizes = Vec::new();
    while from <= keyspace.0.revision() {
        let page = keyspace.0.changes(&of(all()), from, 100).unwrap();
        sizes.push(page.events.len());
        from = page.next;
    }
    assert_eq!(sizes, [3, 3, 2, 1], "one revision alone is told whatever its size");
}

/// Regression test: 200 single-key watches that started 50,000 revisions in the past each read all
/// of those revisions.
#[test]
fn a_watch_of_few_keys_visits_no_changes_of_other_keys() {
    let mut keyspace = Keyspace::with(&[("b1", "first")]);
    for round in 0..5 {
        let puts: Vec<_> = (0..100).map(|at| op_put(&format!("c{round}-{at}"), "v")).collect();
        keyspace.txn(txn(puts));
    }
    keyspace.txn(txn([op_put("b2", "2"), op_put("a", "1"), op_delete(one("b1"))]));
    for (range, last) in [(one("b1"), "8: -b1"), (span("b", "c"), "8: b2=2 -b1")] {
        let page = keyspace.0.changes(&of(range), Revision(2), 3).unwrap();
        assert_eq!(story(&page.events), ["2: b1=first", last]);
        assert_eq!(page.next, Revision(9));
        assert!(page.visited <= 5, "{}", page.visited);
    }
}
