//! Tests elections: what an observer sees, and when a leader may proclaim or resign.

use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv::KvRequest;
use api::etcd::recipe::election;
use api::etcd::recipe::observer::Observer;
use api::etcd::recipe::{Next, Outcome};
use base::{ClusterId, NodeId, Revision};
use bytes::Bytes;
use core::convert::Infallible;
use etcd::{
    Change, Changes, KeyRange, KeyValue, KvError, OpResult, Query, RangeResult, TxnOp, TxnResult,
};
use proto::v3electionpb::{LeaderKey, ProclaimRequest, ResignRequest};

const HEADER: Header =
    Header { cluster_id: ClusterId(7), member_id: NodeId(2), revision: Revision(10), raft_term: 3 };

fn kv(key: &'static str, create: u64, modified: u64) -> KeyValue {
    let create = Revision(create);
    let modified = Revision(modified);
    let key = key.into();
    let value = Bytes::new();
    let extension = Bytes::new();
    KeyValue { key, create, modified, version: 1, lease: 4, value, extension }
}

fn reply(revision: u64, succeeded: bool, results: Vec<OpResult>) -> etcd::Response {
    let result = Ok(OpResult::Txn(TxnResult { succeeded, results }));
    etcd::Response { revision: Revision(revision), result }
}

fn leads(revision: u64, kv: Option<KeyValue>) -> Outcome {
    let found = RangeResult { kvs: kv.into_iter().collect(), ..RangeResult::default() };
    Outcome::Response(reply(revision, true, vec![OpResult::Range(found)]))
}

fn happened(all: &[(KeyValue, bool)]) -> Outcome {
    let changes = |(kv, deleted): &(KeyValue, bool)| {
        let change = Change { kv: kv.clone().into(), deleted: *deleted, previous: None };
        Changes { revision: kv.modified, changes: vec![change].into() }
    };
    Outcome::Changes(all.iter().map(changes).collect())
}

/// Returns the revision at which the observer queries the leader.
fn looks(next: Next<Infallible>) -> Option<u64> {
    let Next::Send(KvRequest::Read { query: Query::Txn(txn), .. }) = next else {
        panic!("{next:?}")
    };
    let TxnOp::Range(range) = &txn.success[0] else { panic!("{txn:?}") };
    range.revision.map(|revision| revision.0)
}

fn watches(next: Next<Infallible>) -> (KeyRange, u64) {
    match next {
        Next::Watch(mut watch) if !watch.no_put => (watch.ranges.remove(0), watch.from.0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn observe_reports_every_leader_and_proclamation_in_order() {
    let mut observer = Observer::new(b"boss");
    let mut seen = Vec::new();
    assert_eq!(looks(observer.begin()), None);
    let queue = KeyRange::Span { start: "boss/".into(), end: "boss0".into() };
    assert_eq!(watches(observer.step(leads(4, None), &mut seen)), (queue, 5));
    // A candidate appears, and the observer queries the leader at that revision.
    let came = happened(&[(kv("boss/a", 6, 6), false), (kv("boss/b", 7, 7), false)]);
    assert_eq!(looks(observer.step(came, &mut seen)), Some(6));
    let next = observer.step(leads(9, Some(kv("boss/a", 6, 6))), &mut seen);
    assert_eq!(watches(next), (KeyRange::One("boss/a".into()), 7));
    // The leader makes two proclamations and resigns. Later events do not belong to it.
    let all =
        [(kv("boss/a", 6, 8), false), (kv("boss/a", 6, 9), false), (kv("boss/a", 0, 10), true)];
    let all = [&all[..], &[(kv("boss/a", 12, 12), false)]].concat();
    assert_eq!(looks(observer.step(happened(&all), &mut seen)), Some(10));
    let next = observer.step(leads(15, Some(kv("boss/b", 7, 7))), &mut seen);
    assert_eq!(watches(next), (KeyRange::One("boss/b".into()), 11));
    let told: Vec<(u64, u64)> =
        seen.iter().map(|seen| (seen.kv.modified.0, seen.revision.0)).collect();
    assert_eq!(told, [(6, 6), (8, 8), (9, 9), (7, 10)]);
}

#[test]
fn observe_resumes_after_a_lost_watch_or_compaction_without_duplicates() {
    let mut observer = Observer::new(b"boss");
    let mut seen = Vec::new();
    observer.begin();
    observer.step(leads(9, Some(kv("boss/a", 6, 6))), &mut seen);
    assert_eq!(looks(observer.step(Outcome::Lost, &mut seen)), None);
    observer.step(leads(20, Some(kv("boss/a", 6, 6))), &mut seen);
    assert_eq!(seen.len(), 1);
    let gone = happened(&[(kv("boss/a", 0, 21), true)]);
    assert_eq!(looks(observer.step(gone, &mut seen)), Some(21));
    let compacted = Err(KvError::Compacted { oldest: Revision(30) });
    let compacted = etcd::Response { revision: Revision(31), result: compacted };
    assert_eq!(looks(observer.step(Outcome::Response(compacted), &mut seen)), None);
}

#[test]
fn non_leader_proclaim_fails_and_non_leader_resign_is_a_no_op() {
    let key = LeaderKey { name: "boss".into(), key: "boss/a".into(), rev: 6, lease: 10 };
    let words = ProclaimRequest { leader: Some(key.clone()), value: "v".into() };
    assert!(election::proclaim(&words).is_ok());
    let past = || reply(9, false, vec![]);
    assert_eq!(election::proclaimed(past(), HEADER), Err(Status::NOT_ELECTED));
    assert!(election::resign(&ResignRequest { leader: Some(key) }).is_ok());
    assert!(election::resigned(past(), HEADER).is_ok(), "there is nothing to give up");
    for missing in [
        election::proclaim(&ProclaimRequest::default()),
        election::resign(&ResignRequest::default()),
    ] {
        assert_eq!(missing.unwrap_err().text, "\"leader\" field must be provided");
    }
    let nobody = reply(9, true, vec![OpResult::Range(RangeResult::default())]);
    assert_eq!(election::leads(nobody, HEADER), Err(Status::NO_ELECTION_LEADER));
}
