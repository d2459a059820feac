//! Tests leases and the keys attached to them.

use crate::build::{Keyspace, all, delete, one, op_put, put, query, story, text, txn};
use base::Revision;
use base::limits::LEASE_TTL_S_MAX;
use etcd::{Command, KvError, LeaseGrant, OpResult, Put, Response, WatchFilter};
use model::contract::DataModel;

fn grant(keyspace: &mut Keyspace, id: i64) -> Response {
    keyspace.apply(&Command::LeaseGrant(LeaseGrant { id, ttl_s: 10 }))
}

fn revoke(keyspace: &mut Keyspace, id: i64) -> Response {
    keyspace.apply(&Command::LeaseRevoke { id })
}

fn on(lease: i64, key: &str) -> Put {
    Put { lease: Some(lease), ..put(key, "x") }
}

fn keys(keyspace: &Keyspace, id: i64) -> String {
    let keys = keyspace.0.leases.keys(id);
    keys.iter().map(|key| String::from_utf8_lossy(key).into_owned()).collect::<Vec<_>>().join(" ")
}

#[test]
fn lease_grant_rejects_duplicate_id_zero_id_and_excessive_ttl() {
    let mut keyspace = Keyspace::new();
    let response = grant(&mut keyspace, 7);
    assert_eq!(response.result, Ok(OpResult::LeaseGrant { id: 7, ttl_s: 10 }));
    assert_eq!(response.revision, Revision(1), "no revision");
    assert_eq!(grant(&mut keyspace, 7).result, Err(KvError::LeaseExists));
    assert_eq!(grant(&mut keyspace, 0).result, Err(KvError::LeaseExists));
    let mut grant = |ttl_s| keyspace.apply(&Command::LeaseGrant(LeaseGrant { id: 8, ttl_s }));
    assert_eq!(grant(LEASE_TTL_S_MAX + 1).result, Err(KvError::LeaseTtlTooLarge));
    assert!(grant(LEASE_TTL_S_MAX).result.is_ok());
}

#[test]
fn put_requires_an_existing_lease_and_reattaches_the_key() {
    let mut keyspace = Keyspace::new();
    assert_eq!(keyspace.put(on(1, "a")).result, Err(KvError::LeaseNotFound));
    let early = keyspace.txn(txn([op_put("b", "1"), etcd::TxnOp::Put(on(1, "a"))]));
    assert_eq!(early.result, Err(KvError::LeaseNotFound));
    for id in [1, 2] {
        grant(&mut keyspace, id);
    }
    for key in ["b", "a", "c"] {
        assert!(keyspace.put(on(1, key)).result.is_ok());
    }
    assert_eq!(keys(&keyspace, 1), "a b c");
    keyspace.put(on(2, "a"));
    keyspace.put(Put { lease: None, ..put("b", "kept") });
    keyspace.put(put("c", "free"));
    assert_eq!((keys(&keyspace, 1), keys(&keyspace, 2)), ("b".into(), "a".into()));
    keyspace.delete(delete(one("b")));
    assert_eq!(keys(&keyspace, 1), "", "a deletion detaches");
}

#[test]
fn revoke_deletes_attached_keys_in_key_order_in_one_revision() {
    let mut keyspace = Keyspace::with(&[("z", "1")]);
    for id in [5, 6] {
        grant(&mut keyspace, id);
    }
    for key in ["c", "a", "b"] {
        keyspace.put(on(5, key));
    }
    let response = revoke(&mut keyspace, 5);
    assert_eq!((response.result, response.revision), (Ok(OpResult::LeaseRevoke), Revision(6)));
    let filter = WatchFilter { range: all(), no_put: true, no_delete: false, want_previous: false };
    let page = keyspace.0.changes(&filter, Revision(2), 100).unwrap();
    assert_eq!(story(&page.events), ["6: -a -b -c"]);
    assert_eq!(revoke(&mut keyspace, 6).revision, Revision(6), "no keys, no revision");
    assert_eq!(revoke(&mut keyspace, 6).result, Err(KvError::LeaseNotFound));
    assert_eq!(text(&keyspace.range(&query(all())).kvs), "z=1");
}

#[test]
fn expiry_skips_missing_leases_and_uses_one_revision_per_lease() {
    let mut keyspace = Keyspace::new();
    for id in [1, 2, 3] {
        grant(&mut keyspace, id);
        keyspace.put(on(id, &format!("key {id}")));
    }
    revoke(&mut keyspace, 2);
    assert_eq!(keyspace.0.revision(), Revision(5));
    let response = keyspace.apply_at(10_000, &Command::LeaseExpire { ids: vec![3, 9, 2, 1, 3] });
    assert_eq!(response.result, Ok(OpResult::LeaseExpire { ended: vec![3, 1] }));
    assert_eq!((response.revision, keyspace.0.store.keys()), (Revision(7), 0));
    assert_eq!(keyspace.0.leases.owned().count(), 0);
}

#[test]
fn stale_expiry_does_not_revoke_a_regranted_lease() {
    let mut keyspace = Keyspace::new();
    grant(&mut keyspace, 1);
    let expire = Command::LeaseExpire { ids: vec![1] };
    assert_eq!(
        keyspace.apply_at(9_999, &expire).result,
        Ok(OpResult::LeaseExpire { ended: vec![] })
    );
    revoke(&mut keyspace, 1);
    grant(&mut keyspace, 1);
    keyspace.put(on(1, "key"));
    let response = keyspace.apply_at(10_004, &expire);
    assert_eq!(response.result, Ok(OpResult::LeaseExpire { ended: vec![] }), "granted at 9,999");
    assert_eq!(keyspace.0.store.keys(), 1);
    let response = keyspace.apply_at(19_999, &expire);
    assert_eq!(response.result, Ok(OpResult::LeaseExpire { ended: vec![1] }));
}

#[test]
fn leases_count_in_hash_and_bytes() {
    let mut keyspace = Keyspace::new();
    let hash = keyspace.0.hash();
    let held = keyspace.0.summary().bytes;
    grant(&mut keyspace, 1);
    assert_ne!(keyspace.0.hash(), hash);
    assert!(keyspace.0.summary().bytes > held);
    revoke(&mut keyspace, 1);
    assert_eq!((keyspace.0.hash(), keyspace.0.summary().bytes), (hash, held));
    assert!(!keyspace.0.leases.holds(1));
    assert_eq!(keyspace.0.leases.time(1), None);
}

/// The leader restarts a lease's timer when an entry touches the lease. Entries without a command
/// must touch none.
///
/// Regression test: a lease whose expiry had already been proposed got its timer restarted, was
/// renewed, and then expired anyway.
#[test]
fn an_entry_without_a_command_touches_no_lease() {
    let mut keyspace = Keyspace::new();
    grant(&mut keyspace, 7);
    assert_eq!(keyspace.0.leases.touched(), [7]);
    let next = keyspace.0.applied().next();
    keyspace.0.skip(next);
    assert!(keyspace.0.leases.touched().is_empty());
}
