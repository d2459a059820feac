//! Tests transactions.

use crate::build::{
    Keyspace, all, at, bytes, compare, delete, one, op_delete, op_put, put, query, span, text, txn,
    when,
};
use crate::shortcuts::Shortcuts;
use base::Revision;
use etcd::{Compare, CompareHow, CompareWith, KvError, OpResult, Put, RangeResult, Txn, TxnOp};
use model::contract::DataModel;

use CompareHow::{Equal, Greater, Less, NotEqual};

fn holds(keyspace: &Keyspace, compare: Compare) -> bool {
    match keyspace.0.read_txn(&when(compare, vec![], vec![])).result {
        Ok(OpResult::Txn(response)) => response.succeeded,
        other => panic!("{other:?}"),
    }
}

/// Returns a keyspace in which `a` was created at revision 2 and updated at 4. It has version 2,
/// the value "m" and no lease.
fn sample() -> Keyspace {
    Keyspace::with(&[("a", "x"), ("b", "n"), ("a", "m")])
}

#[test]
fn compare_supports_every_target_and_operator() {
    let keyspace = sample();
    let number = |with: fn(i64) -> CompareWith, stored: i64| {
        [stored - 1, stored, stored + 1].map(|given| {
            [Equal, NotEqual, Greater, Less]
                .map(|how| holds(&keyspace, compare(one("a"), how, with(given))))
        })
    };
    let wanted =
        [[false, true, true, false], [true, false, false, false], [false, true, false, true]];
    assert_eq!(number(CompareWith::Version, 2), wanted);
    assert_eq!(number(CompareWith::Create, 2), wanted);
    assert_eq!(number(CompareWith::Modified, 4), wanted);
    assert_eq!(number(CompareWith::Lease, 0), wanted);
    let values = ["l", "m", "n"].map(|given| {
        [Equal, NotEqual, Greater, Less]
            .map(|how| holds(&keyspace, compare(one("a"), how, CompareWith::Value(bytes(given)))))
    });
    assert_eq!(values, wanted);
}

#[test]
fn a_missing_key_is_all_zeros_and_its_value_compares_false() {
    let keyspace = sample();
    for missing in [one("x"), span("x", "z"), span("z", "x")] {
        let is = |how, with| holds(&keyspace, compare(missing.clone(), how, with));
        assert!(is(Equal, CompareWith::Version(0)) && is(Equal, CompareWith::Create(0)));
        assert!(is(Equal, CompareWith::Modified(0)) && is(Equal, CompareWith::Lease(0)));
        assert!(is(Greater, CompareWith::Version(-1)) && !is(NotEqual, CompareWith::Version(0)));
        for how in [Equal, NotEqual, Greater, Less] {
            assert!(!is(how, CompareWith::Value(bytes(""))));
        }
    }
}

#[test]
fn range_compare_must_hold_for_every_key() {
    let keyspace = sample();
    assert!(holds(&keyspace, compare(all(), Greater, CompareWith::Version(0))));
    assert!(!holds(&keyspace, compare(all(), Greater, CompareWith::Version(1))), "b has 1");
    assert!(holds(&keyspace, compare(span("a", "b"), Greater, CompareWith::Version(1))));
}

#[test]
fn success_branch_runs_only_if_all_compares_hold() {
    let mut keyspace = sample();
    let yes = compare(one("a"), Equal, CompareWith::Version(2));
    let no = compare(one("b"), Equal, CompareWith::Version(2));
    let choice = |compare| Txn {
        compare,
        success: vec![op_put("r", "yes")],
        failure: vec![op_put("r", "no")],
    };
    assert!(keyspace.txn_ok(choice(vec![yes.clone()])).succeeded);
    assert_eq!(keyspace.get("r").unwrap().value, "yes");
    assert!(!keyspace.txn_ok(choice(vec![yes, no])).succeeded);
    assert_eq!(keyspace.get("r").unwrap().value, "no");
    assert!(keyspace.txn_ok(choice(vec![])).succeeded, "no condition holds");
}

#[test]
fn operations_see_earlier_writes_and_each_returns_a_result() {
    let mut keyspace = sample();
    let read = || TxnOp::Range(query(all()));
    let response = keyspace.txn_ok(txn([
        read(),
        op_put("c", "1"),
        read(),
        op_delete(one("a")),
        read(),
        TxnOp::Range(at(4, all())),
    ]));
    let texts: Vec<_> = response
        .results
        .iter()
        .map(|response| match response {
            OpResult::Range(RangeResult { kvs, .. }) => text(kvs),
            OpResult::Put { .. } => "put".into(),
            OpResult::DeleteRange { deleted, .. } => format!("deleted {deleted}"),
            _ => unreachable!(),
        })
        .collect();
    let wanted = ["a=m b=n", "put", "a=m b=n c=1", "deleted 1", "b=n c=1", "a=m b=n"];
    assert_eq!(texts, wanted);
    assert_eq!(keyspace.0.revision(), Revision(5));
}

#[test]
fn all_changes_carry_one_revision() {
    let mut keyspace = sample();
    keyspace.txn_ok(txn([op_put("x", "1"), op_put("y", "1"), op_put("a", "2")]));
    let modified = ["x", "y", "a"].map(|key| keyspace.get(key).unwrap().modified.0);
    assert_eq!(modified, [5, 5, 5]);
}

#[test]
fn nested_compares_see_the_state_before_the_txn() {
    let mut keyspace = sample();
    let absent = compare(one("new"), Equal, CompareWith::Version(0));
    let inner = when(absent.clone(), vec![op_put("saw", "before")], vec![op_put("saw", "after")]);
    let outer = when(absent, vec![op_put("new", "1"), TxnOp::Txn(inner)], vec![]);
    keyspace.txn_ok(outer);
    assert_eq!(keyspace.get("saw").unwrap().value, "before");
}

#[test]
fn one_invalid_operation_rejects_the_whole_txn() {
    let rejected = |op: TxnOp| {
        let mut keyspace = sample();
        let hash = keyspace.0.hash();
        let error = keyspace.txn(txn([op_put("new", "1"), op])).result.unwrap_err();
        assert_eq!(keyspace.0.hash(), hash);
        error
    };
    let keep = |key: &str| TxnOp::Put(Put { value: None, ..put(key, "") });
    assert_eq!(rejected(keep("x")), KvError::KeyNotFound);
    assert_eq!(rejected(TxnOp::Txn(txn([keep("x")]))), KvError::KeyNotFound);
    assert_eq!(rejected(TxnOp::Range(at(5, all()))), KvError::FutureRevision, "its own revision");
    let compacted = KvError::Compacted { oldest: Revision(1) };
    assert_eq!(rejected(TxnOp::Range(at(0, all()))), compacted);
    let leased = TxnOp::Put(Put { lease: Some(1), ..put("y", "") });
    assert_eq!(rejected(leased), KvError::LeaseNotFound);
}

#[test]
fn the_branch_not_taken_is_not_checked_against_the_state() {
    let mut keyspace = sample();
    let impossible = vec![TxnOp::Range(at(99, all()))];
    let no = compare(one("a"), Equal, CompareWith::Version(0));
    assert!(keyspace.txn(when(no, impossible, vec![])).result.is_ok());
}

#[test]
fn txn_is_read_only_if_all_branches_contain_only_ranges() {
    let read = || TxnOp::Range(query(all()));
    assert!(txn([]).is_read() && txn([read(), TxnOp::Txn(txn([read()]))]).is_read());
    assert!(!txn([read(), op_put("a", "1")]).is_read());
    assert!(!txn([TxnOp::Txn(txn([op_delete(all())]))]).is_read());
    let either =
        when(compare(one("a"), Equal, CompareWith::Version(0)), vec![], vec![op_put("a", "")]);
    assert!(!either.is_read(), "the other branch counts too");
}

#[test]
fn read_only_txn_returns_current_and_historical_ranges() {
    let keyspace = sample();
    let response =
        keyspace.0.read_txn(&txn([TxnOp::Range(query(one("a"))), TxnOp::Range(at(2, all()))]));
    let Ok(OpResult::Txn(txn)) = response.result else { panic!("{response:?}") };
    assert_eq!(response.revision, Revision(4));
    let texts: Vec<_> = txn
        .results
        .iter()
        .map(
            |response| {
                if let OpResult::Range(range) = response { text(&range.kvs) } else { "?".into() }
            },
        )
        .collect();
    assert_eq!(texts, ["a=m", "a=x"]);
}

#[test]
#[should_panic(expected = "invariant I60 broken")]
fn read_txn_panics_on_a_write() {
    let _ = sample().0.read_txn(&txn([op_put("a", "1")]));
}

#[test]
fn delete_range_overlapping_an_earlier_put_is_a_duplicate_key_error() {
    let mut keyspace = sample();
    let rejected = keyspace.txn(txn([op_put("c", "1"), op_delete(all())]));
    assert_eq!(rejected.result, Err(KvError::DuplicateKey));
    keyspace.delete(delete(all()));
    assert_eq!(keyspace.0.store.keys(), 0);
}
