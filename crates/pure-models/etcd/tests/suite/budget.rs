//! Tests the limit on the cost of applying one entry.
//!
//! Without it, a transaction of 20 x 20 x 20 nested ranges over 1,000 keys used more than a
//! gigabyte on every replica, and did so again on each restart.

use crate::build::{Keyspace, all, at, compare, delete, one, op_delete, op_put, put, query, txn};
use crate::shortcuts::{Shortcuts, encode};
use base::Revision;
use base::limits::{TXN_COPY_BYTES_MAX, TXN_OLD_RANGES_MAX};
use etcd::{
    Command, Compact, CompareHow, CompareWith, DeleteRange, KvError, OpResult, Put, RangeQuery,
    Txn, TxnOp,
};
use model::Envelope;
use model::contract::DataModel;

fn many(op: TxnOp, count: usize) -> TxnOp {
    TxnOp::Txn(txn(vec![op; count]))
}

/// Returns 8,000 nested copies of an operation.
fn cubed(op: TxnOp) -> TxnOp {
    many(many(many(op, 20), 20), 20)
}

fn with_keys(count: usize, value: &str) -> Keyspace {
    let mut keyspace = Keyspace::new();
    for first in (0..count).step_by(100) {
        let puts = (first..count.min(first + 100)).map(|at| op_put(&format!("k{at:04}"), value));
        keyspace.txn_ok(txn(puts.collect::<Vec<_>>()));
    }
    keyspace
}

fn is_rejected(keyspace: &mut Keyspace, ops: impl Into<Vec<TxnOp>>) -> bool {
    let before = keyspace.0.hash();
    let rejected = keyspace.txn(txn(ops)).result == Err(KvError::TxnTooExpensive);
    assert!(!rejected || keyspace.0.hash() == before, "it changed something");
    rejected
}

#[test]
fn txn_over_the_read_budget_is_rejected_and_changes_nothing() {
    let mut keyspace = with_keys(1000, "v");
    let holds = compare(all(), CompareHow::Greater, CompareWith::Version(0));
    let sorted = RangeQuery { limit: 1, modified: (1, 0), ..query(all()) };
    let expensive = [
        TxnOp::Range(query(all())),
        TxnOp::Range(sorted),
        TxnOp::Range(RangeQuery { count_only: true, ..at(2, all()) }),
        TxnOp::Txn(Txn { compare: vec![holds], success: vec![], failure: vec![] }),
    ];
    for op in expensive {
        assert!(is_rejected(&mut keyspace, [op_put("mark", "1"), cubed(op.clone())]), "{op:?}");
        let read = keyspace.0.read_txn(&txn([cubed(op.clone())]));
        assert_eq!(read.result, Err(KvError::TxnTooExpensive));
        assert!(
            !is_rejected(&mut keyspace, vec![op; 128]),
            "as many as etcd takes without nesting"
        );
    }
    let cheap = [
        RangeQuery { count_only: true, ..query(all()) },
        RangeQuery { limit: 1, ..query(all()) },
        query(one("k0001")),
    ];
    for query in cheap {
        assert!(!is_rejected(&mut keyspace, [cubed(TxnOp::Range(query))]));
    }
}

#[test]
fn read_budget_counts_values_written_by_the_same_txn() {
    let mut keyspace = Keyspace::new();
    let large = "v".repeat(1 << 20);
    let gets = many(TxnOp::Range(query(one("large"))), 100);
    assert!(is_rejected(&mut keyspace, [op_put("large", &large), gets.clone()]));
    assert!(!is_rejected(&mut keyspace, [gets.clone(), op_put("large", &large)]));
    let keys = many(TxnOp::Range(RangeQuery { keys_only: true, ..query(all()) }), 100);
    assert!(!is_rejected(&mut keyspace, [op_put("large", &large), keys]));
    assert!(is_rejected(&mut keyspace, [gets]));
}

#[test]
fn bytes_copied_by_ignore_value_puts_are_limited() {
    let mut keyspace = with_keys(40, &"v".repeat(1 << 20));
    let keep = |at| TxnOp::Put(Put { value: None, ..put(&format!("k{at:04}"), "") });
    let fit = (TXN_COPY_BYTES_MAX >> 20) - 1;
    assert!(is_rejected(&mut keyspace, (0..=fit).map(keep).collect::<Vec<_>>()));
    assert!(!is_rejected(&mut keyspace, (0..fit).map(keep).collect::<Vec<_>>()));
}

#[test]
#[ignore = "long"]
fn budget_allows_one_full_scan_and_any_number_of_deletes() {
    let mut keyspace = with_keys(70, &"v".repeat(1 << 20));
    let everything = TxnOp::Range(query(all()));
    assert!(!is_rejected(&mut keyspace, [everything.clone()]));
    assert!(is_rejected(&mut keyspace, vec![everything; 2]));
    assert!(!is_rejected(&mut keyspace, [cubed(op_delete(all()))]));
    assert_eq!(keyspace.0.store.keys(), 0);
}

/// Replicas sweep at different times, but must agree on the result.
#[test]
fn read_budget_does_not_depend_on_sweep_progress() {
    let mut keyspace = with_keys(2000, "v");
    let revision = keyspace.delete(delete(all())).revision;
    let reads = |at_revision: Revision| {
        let range = TxnOp::Range(at(at_revision.0, all()));
        [many(many(range, 16), TXN_OLD_RANGES_MAX as usize / 16)]
    };
    assert!(is_rejected(&mut keyspace, reads(revision)), "deleted keys are visited too");
    let revision = keyspace.put(put("k", "v")).revision;
    keyspace.apply(&Command::Compact(Compact { revision, physical: false }));
    assert!(!keyspace.0.is_swept());
    assert!(!is_rejected(&mut keyspace, reads(revision)));
}

#[test]
fn replicas_agree_whether_or_not_they_build_a_response() {
    for count in [3, 100, 300, 512, 513, 1000] {
        let deletion = DeleteRange { want_previous: true, ..delete(all()) };
        let range = TxnOp::Range(query(all()));
        for command in
            [Command::Txn(txn([range, op_put("a", "1")])), Command::DeleteRange(deletion)]
        {
            let envelope = Envelope { sequence: Some((7, 1)), ..Envelope::default() };
            let body = encode(&envelope, &command);
            let mut requested = with_keys(count, "");
            let mut other = Keyspace(requested.0.clone());
            let response = requested.0.run(0, &body);
            let pairs = match response.clone().unwrap().result.unwrap() {
                OpResult::DeleteRange { previous, .. } => previous.len(),
                OpResult::Txn(txn) => match &txn.results[0] {
                    OpResult::Range(range) => range.kvs.len(),
                    other => panic!("{other:?}"),
                },
                other => panic!("{other:?}"),
            };
            assert_eq!(pairs, count);
            let unawaited = other.0.apply(other.0.applied().next(), 0, &body, &|| false).unwrap();
            let lost = Err(model::UnknownOutcome::OutcomeLost.into());
            assert_eq!(unawaited, if count == 3 { response.map(Some) } else { lost });
            assert_eq!(requested.0.hash(), other.0.hash(), "{count} keys");
        }
    }
}
