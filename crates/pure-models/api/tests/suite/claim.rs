//! Tests the steps of lock and campaign claims: their requests, their watches and their cleanup.

use api::etcd::error::{Code, Status};
use api::etcd::kv::KvRequest;
use api::etcd::recipe::claim::{Claim, Won};
use api::etcd::recipe::{Next, Outcome, election, lock};
use base::Revision;
use bytes::Bytes;
use etcd::{
    Command, CompareWith, KeyRange, KeyValue, KvError, OpResult, Query, RangeResult, TxnOp,
    TxnResult,
};
use model::{RequestError, SeveralShards, UnknownOutcome};
use proto::v3lockpb::LockRequest;

const LEASE: i64 = 0x2a;

fn claim(lease: i64) -> Claim {
    lock::lock(&LockRequest { name: Bytes::from("job"), lease }).unwrap()
}

fn kv(key: &'static str, create: u64) -> KeyValue {
    let key = key.into();
    let value = Bytes::new();
    let extension = Bytes::new();
    let create = Revision(create);
    let modified = create;
    KeyValue { key, create, modified, version: 1, lease: LEASE, value, extension }
}

fn found(kv: Option<KeyValue>) -> OpResult {
    OpResult::Range(RangeResult { kvs: kv.into_iter().collect(), more: false, count: 1 })
}

fn said(revision: u64, results: Vec<OpResult>) -> Outcome {
    let result = Ok(OpResult::Txn(TxnResult { succeeded: true, results }));
    Outcome::Response(etcd::Response { revision: Revision(revision), result })
}

/// Returns the response to a transaction that enqueues a claim.
fn placed(revision: u64, before: Option<KeyValue>, first: KeyValue) -> Outcome {
    said(revision, vec![OpResult::Put { previous: before }, found(Some(first))])
}

/// Returns the response to a transaction that checks the queue.
fn view(revision: u64, own: Option<KeyValue>, before: Option<KeyValue>) -> Outcome {
    said(revision, vec![found(own), found(before)])
}

fn command(next: Next<Won>) -> Command {
    match next {
        Next::Send(KvRequest::Write(command)) => command,
        other => panic!("{other:?}"),
    }
}

/// Returns the keys that a claim watches, and the start revision.
fn watched(next: Next<Won>) -> (Vec<KeyRange>, u64) {
    match next {
        Next::Watch(watch) if watch.no_put => (watch.ranges, watch.from.0),
        other => panic!("{other:?}"),
    }
}

fn won(next: Next<Won>) -> Won {
    match next {
        Next::End(Ok(won)) => won,
        other => panic!("{other:?}"),
    }
}

fn failed(next: Next<Won>) -> (Code, String) {
    match next {
        Next::End(Err(Status { code, text, .. })) => (code, text.into_owned()),
        other => panic!("{other:?}"),
    }
}

/// Returns the mod revision that the claim's key must have for the claim to delete it.
fn given_up(next: Next<Won>) -> i64 {
    match command(next) {
        Command::Txn(txn) => match (&txn.compare[0].with, &txn.success[0]) {
            (CompareWith::Modified(at), TxnOp::DeleteRange(_)) => *at,
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

/// Returns a claim that was enqueued at revision 9 and is waiting for its predecessor.
fn waiting(lease: i64) -> Claim {
    let mut claim = claim(lease);
    claim.begin();
    if lease == 0 {
        let result = Ok(OpResult::LeaseGrant { id: LEASE, ttl_s: 60 });
        claim.step(Outcome::Response(etcd::Response { revision: Revision(8), result }), true);
    }
    let looks = claim.step(placed(9, None, kv("job/1", 5)), true);
    assert!(matches!(looks, Next::Send(KvRequest::Read { query: Query::Txn(_), .. })), "{looks:?}");
    let next = claim.step(view(10, Some(kv("job/2a", 9)), Some(kv("job/1", 5))), true);
    let both = ["job/1", "job/2a"].map(|key| KeyRange::One(key.into()));
    assert_eq!(watched(next), (both.into(), 11));
    claim
}

#[test]
fn uncontended_lock_is_acquired_immediately() {
    let mut claim = claim(LEASE);
    let Command::Txn(txn) = command(claim.begin()) else { panic!("a transaction") };
    let TxnOp::Put(put) = &txn.success[0] else { panic!("a put") };
    assert_eq!((&put.key[..], put.lease), (&b"job/2a"[..], Some(LEASE)));
    let won = won(claim.step(placed(9, None, kv("job/2a", 9)), true));
    assert_eq!((&won.key[..], won.created, won.lease), (&b"job/2a"[..], Revision(9), LEASE));
}

#[test]
fn waiter_rechecks_the_queue_when_a_predecessor_is_deleted() {
    let mut claim = waiting(LEASE);
    assert!(matches!(claim.step(Outcome::Lost, true), Next::Send(KvRequest::Read { .. })));
    let next = claim.step(view(12, Some(kv("job/2a", 9)), Some(kv("job/7", 3))), true);
    assert_eq!(watched(next).1, 13, "there was another one");
    claim.step(Outcome::Lost, true);
    let won = won(claim.step(view(14, Some(kv("job/2a", 9)), None), true));
    assert_eq!((won.created, won.revision), (Revision(9), Revision(14)));
}

#[test]
fn waiter_whose_key_is_gone_fails_with_session_expired() {
    for own in [None, Some(kv("job/2a", 12))] {
        let mut claim = waiting(LEASE);
        claim.step(Outcome::Lost, true);
        assert_eq!(given_up(claim.step(view(12, own, Some(kv("job/1", 5))), true)), 9);
        let end = failed(claim.step(said(13, vec![]), true));
        assert_eq!(end, (Code::Unknown, "mutex: session is expired".into()));
    }
}

#[test]
fn cancelled_waiter_deletes_its_key_or_revokes_its_own_lease() {
    assert_eq!(given_up(waiting(LEASE).step(Outcome::Lost, false)), 9);
    let mut claim = waiting(0);
    let revoke = Command::LeaseRevoke { id: LEASE };
    assert_eq!(
        command(claim.step(Outcome::Lost, false)),
        revoke,
        "his lease was made for him alone"
    );
    assert_eq!(
        command(
            claim.step(Outcome::Error(RequestError::Unknown(UnknownOutcome::LeaderChanged)), false)
        ),
        revoke
    );
    assert_eq!(
        failed(claim.step(Outcome::Error(RequestError::Unknown(UnknownOutcome::Stopped)), false)).0,
        Code::Canceled
    );
}

#[test]
fn cancelled_request_releases_a_new_lock_but_keeps_one_already_held() {
    let mut new = claim(LEASE);
    new.begin();
    assert_eq!(given_up(new.step(placed(9, None, kv("job/2a", 9)), false)), 9);
    let mut again = claim(LEASE);
    again.begin();
    let own = || kv("job/2a", 5);
    assert_eq!(won(again.step(placed(9, Some(own()), own()), false)).created, Revision(5));
}

#[test]
fn timed_out_request_is_tried_five_times_then_fails_as_unavailable() {
    let mut claim = claim(LEASE);
    let first = claim.begin();
    let mut tries = 1;
    let end = loop {
        match claim.step(Outcome::Error(RequestError::Unknown(UnknownOutcome::TimedOut)), true) {
            again @ Next::Send(_) => assert_eq!(again, first),
            end => break end,
        }
        tries += 1;
    };
    assert_eq!((tries, failed(end).0), (5, Code::Unavailable));
}

#[test]
fn lock_errors_use_etcd_messages_or_name_a_workaround() {
    let mut claim = claim(LEASE);
    claim.begin();
    let gone = etcd::Response { revision: Revision(9), result: Err(KvError::LeaseNotFound) };
    let end = failed(claim.step(Outcome::Response(gone), true));
    assert_eq!(end, (Code::Unknown, "etcdserver: requested lease not found".into()));
    claim.begin();
    let (code, text) = failed(claim.step(Outcome::Error(SeveralShards::Range(4).into()), true));
    assert!(code == Code::FailedPrecondition && text.contains("--partition /"), "{text}");
}

#[test]
fn oversized_campaign_is_rejected() {
    let value = Bytes::from(vec![0; 2 << 20]);
    let request = proto::v3electionpb::CampaignRequest { value, ..Default::default() };
    let rejected = election::campaign(&request).unwrap_err();
    assert_eq!(rejected.text, "etcdserver: request is too large");
}
