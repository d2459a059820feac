//! Tests when revisions are assigned, and the metadata of each key-value pair.

use crate::build::{
    Keyspace, all, at, bytes, delete, one, op_delete, op_put, put, span, text, txn,
};
use crate::shortcuts::Shortcuts;
use crate::shortcuts::encode;
use base::codec::CodecError;
use base::{Index, KeyspaceId, NodeId, Revision};
use bytes::Bytes;
use etcd::{Command, KvError, Machine, OpResult, Put, TxnOp};
use model::contract::DataModel;
use model::machine::entry::{encode_fence, encode_rejection};
use model::quota::{AlarmEffect, Rejection, Shortage};
use model::{Envelope, LogSpace};

#[test]
fn empty_store_is_at_revision_one_and_the_first_write_at_two() {
    let mut keyspace = Keyspace::new();
    assert_eq!(keyspace.0.revision(), Revision(1));
    assert_eq!(keyspace.put(put("a", "1")).revision, Revision(2));
}

#[test]
fn command_increments_the_revision_once_and_only_if_it_changes_keys() {
    let mut keyspace = Keyspace::with(&[("a", "1"), ("b", "2")]);
    assert_eq!(keyspace.delete(delete(one("x"))).revision, Revision(3), "nothing deleted");
    assert_eq!(keyspace.delete(delete(all())).revision, Revision(4), "two keys, one revision");
    let two = txn([op_put("a", "1"), op_put("b", "1")]);
    assert_eq!(keyspace.txn(two).revision, Revision(5));
    assert_eq!(keyspace.txn(txn([op_delete(one("x"))])).revision, Revision(5));
    assert_eq!(keyspace.txn(txn([])).revision, Revision(5));
}

#[test]
fn key_tracks_create_revision_mod_revision_and_version() {
    let mut keyspace = Keyspace::with(&[("a", "1"), ("b", "x"), ("a", "2")]);
    let marks = |keyspace: &Keyspace| {
        let kv = keyspace.get("a").unwrap();
        (kv.create.0, kv.modified.0, kv.version)
    };
    assert_eq!(marks(&keyspace), (2, 4, 2));
    keyspace.delete(delete(one("a")));
    assert_eq!(keyspace.get("a"), None);
    keyspace.put(put("a", "3"));
    assert_eq!(marks(&keyspace), (6, 6, 1), "a new life");
}

#[test]
fn put_returns_prev_kv_if_requested() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    let querying = |value| Put { want_previous: true, ..put("a", value) };
    let before = keyspace.get("a");
    let previous = |response| match response {
        Ok(OpResult::Put { previous }) => previous,
        other => panic!("{other:?}"),
    };
    assert_eq!(previous(keyspace.put(querying("2")).result), before);
    assert_eq!(previous(keyspace.put(put("a", "3")).result), None, "not asked");
    assert_eq!(previous(keyspace.put(Put { key: bytes("n"), ..querying("") }).result), None);
}

#[test]
fn put_with_ignore_value_or_ignore_lease_requires_an_existing_key() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    for (value, lease) in [(None, Some(0)), (Some(bytes("2")), None), (None, None)] {
        let keeping = |key: &str| Put { value: value.clone(), lease, ..put(key, "") };
        let rejected = keyspace.put(keeping("x"));
        assert_eq!(rejected.result, Err(KvError::KeyNotFound));
        let wanted = value.clone().unwrap_or_else(|| keyspace.get("a").unwrap().value);
        assert!(keyspace.put(keeping("a")).result.is_ok());
        assert_eq!(keyspace.get("a").unwrap().value, wanted);
    }
    assert_eq!(keyspace.get("a").unwrap().version, 4);
}

#[test]
fn put_with_an_unknown_lease_is_rejected() {
    let mut keyspace = Keyspace::new();
    let leased = Put { lease: Some(5), ..put("a", "1") };
    let response = keyspace.put(leased);
    assert_eq!((response.result, response.revision), (Err(KvError::LeaseNotFound), Revision(1)));
}

#[test]
fn delete_returns_the_count_and_prev_kvs_in_key_order() {
    let mut keyspace = Keyspace::with(&[("c", "3"), ("a", "1"), ("b", "2"), ("d", "4")]);
    let querying = etcd::DeleteRange { want_previous: true, ..delete(span("a", "d")) };
    let Ok(OpResult::DeleteRange { deleted, previous }) = keyspace.delete(querying).result else {
        panic!("a deletion answers as one");
    };
    assert_eq!((deleted, text(&previous)), (3, "a=1 b=2 c=3".into()));
    assert_eq!(text(&keyspace.range(&crate::build::query(all())).kvs), "d=4");
}

#[test]
fn historical_reads_return_the_state_at_each_revision() {
    let mut keyspace = Keyspace::with(&[("a", "1"), ("b", "1"), ("a", "2")]);
    keyspace.delete(delete(one("a")));
    keyspace.put(put("a", "3"));
    let history = ["", "a=1", "a=1 b=1", "a=2 b=1", "b=1", "a=3 b=1"];
    for (revision, wanted) in (1..).zip(history) {
        assert_eq!(text(&keyspace.range(&at(revision, all())).kvs), wanted, "at {revision}");
    }
}

#[test]
fn cloned_store_is_unaffected_by_later_writes() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    let snapshot = keyspace.0.store.clone();
    let hash = keyspace.0.hash_at(Revision(2));
    keyspace.delete(delete(all()));
    assert_eq!(Ok(snapshot.hash_of_pairs(Revision(2))), hash);
    assert_eq!((snapshot.keys(), snapshot.revision()), (1, Revision(2)));
    assert_eq!(keyspace.0.store.keys(), 0);
}

#[test]
fn rejected_command_advances_the_applied_index_and_changes_nothing() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    let hash = keyspace.0.hash();
    let held = keyspace.0.summary().bytes;
    assert_eq!(keyspace.put(put("", "x")).result, Err(KvError::EmptyKey));
    let late = TxnOp::Range(at(9, all()));
    let rejected = keyspace.txn(txn([op_put("b", "1"), op_delete(one("a")), late]));
    assert_eq!(rejected.result, Err(KvError::FutureRevision));
    assert_eq!(keyspace.0.applied(), Index(3));
    assert_eq!((keyspace.0.hash(), keyspace.0.summary().bytes), (hash, held));
}

#[test]
fn undecodable_or_foreign_command_is_an_error_and_changes_nothing() {
    let mut machine = Machine::new(KeyspaceId(4));
    let why = CodecError::Invalid { what: "command format", got: 9 };
    let unknown = machine.apply(Index(1), 0, &Bytes::from_static(&[9]), &|| true);
    assert_eq!(unknown, Err(why));
    let stray = encode(&Envelope::default(), &Command::Put(put("a", "1")));
    assert!(machine.apply(Index(1), 0, &stray, &|| true).is_err(), "another keyspace");
    assert_eq!(machine.needed_space(&stray), None);
    assert!(Machine::new(KeyspaceId(0)).needed_space(&stray).is_some());
    assert_eq!((machine.applied(), machine.revision()), (Index(0), Revision(1)));
}

#[test]
fn applied_index_may_skip_and_log_time_never_decreases() {
    let mut machine = Machine::new(KeyspaceId(0));
    let body = encode(&Envelope::default(), &Command::Put(put("a", "1")));
    machine.skip(Index(1));
    machine.apply(Index(5), 100, &body, &|| true).unwrap().unwrap();
    machine.apply(Index(6), 90, &body, &|| true).unwrap().unwrap();
    assert_eq!((machine.applied(), machine.log_time()), (Index(6), 100));
}

#[test]
#[should_panic(expected = "invariant I54 broken")]
fn applying_an_index_twice_panics() {
    let mut machine = Machine::new(KeyspaceId(0));
    machine.skip(Index(2));
    machine.skip(Index(2));
}

/// Stored data must not keep the entry's buffer alive.
#[test]
fn stored_keys_and_values_do_not_retain_the_entry_buffer() {
    let mut machine = Machine::new(KeyspaceId(0));
    let body = encode(&Envelope::default(), &Command::Put(put("a key", "a value")));
    machine.apply(Index(1), 0, &body, &|| true).unwrap().unwrap();
    assert!(body.is_unique(), "nothing points into the body");
}

#[test]
fn reported_size_grows_with_keys_and_values() {
    let held = |key: &str, value: &str| Keyspace::with(&[(key, value)]).0.summary().bytes;
    assert_eq!(Keyspace::new().0.summary().bytes, 0);
    assert_eq!(held("abc", "12345") - held("a", ""), 7);
}

/// Clients that keep writing to a full disk must not use up the space that is reserved for freeing
/// it.
#[test]
fn a_fence_may_use_the_compaction_share_but_a_rejected_write_may_not() {
    let machine = Machine::new(KeyspaceId(0));
    let rejection = Rejection { shortage: Shortage::Memory(NodeId(1)), effect: AlarmEffect::Keep };
    let rejected = encode_rejection(&Envelope::default(), rejection);
    assert_eq!(machine.needed_space(&rejected), Some(LogSpace::Deletions));
    let fence = encode_fence(&Envelope::default(), 1);
    assert_eq!(machine.needed_space(&fence), Some(LogSpace::Compactions));
}
