//! Tests lease requests and responses.

use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv::KvRequest;
use api::etcd::lease;
use base::{ClusterId, NodeId, Revision};
use bytes::Bytes;
use etcd::{Command, KvError, LeaseGrant, LeaseStatus, OpResult};
use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest};

const HEADER: Header =
    Header { cluster_id: ClusterId(7), member_id: NodeId(2), revision: Revision(10), raft_term: 3 };

fn reply(result: Result<OpResult, KvError>) -> etcd::Response {
    etcd::Response { revision: Revision(11), result }
}

fn requested(ttl: i64, id: i64) -> Result<LeaseGrant, Status> {
    match lease::grant(LeaseGrantRequest { ttl, id })? {
        KvRequest::Write(Command::LeaseGrant(grant)) => Ok(grant),
        other => panic!("{other:?}"),
    }
}

#[test]
fn ttl_below_the_minimum_is_raised_to_it() {
    for ttl in [i64::MIN, -1, 0, 1] {
        assert_eq!(requested(ttl, 5), Ok(LeaseGrant { id: 5, ttl_s: 1 }));
    }
    assert_eq!(requested(3, 5), Ok(LeaseGrant { id: 5, ttl_s: 3 }));
}

#[test]
fn ttl_above_the_etcd_maximum_is_rejected() {
    assert_eq!(requested(9_000_000_000, 5), Ok(LeaseGrant { id: 5, ttl_s: 9_000_000_000 }));
    for ttl in [9_000_000_001, i64::MAX] {
        let rejected = requested(ttl, 5).unwrap_err();
        let seen = (rejected.code as u8, rejected.text.as_ref());
        assert_eq!(seen, (11, "etcdserver: too large lease TTL"));
    }
}

#[test]
fn lease_id_is_passed_through_unchanged() {
    for id in [0, 1, -1, i64::MAX, i64::MIN] {
        assert_eq!(requested(60, id).unwrap().id, id);
    }
}

#[test]
fn grant_response_carries_the_granted_id_and_ttl() {
    let response =
        lease::granted(reply(Ok(OpResult::LeaseGrant { id: 5, ttl_s: 60 })), HEADER).unwrap();
    assert_eq!((response.id, response.ttl, response.error.as_str()), (5, 60, ""));
    assert_eq!(response.header.unwrap().revision, 11);
}

#[test]
fn revoke_response_carries_the_revision_of_the_revocation() {
    let request = lease::revoke(LeaseRevokeRequest { id: -4 });
    assert_eq!(request, KvRequest::Write(Command::LeaseRevoke { id: -4 }));
    let response = lease::revoked(reply(Ok(OpResult::LeaseRevoke)), HEADER).unwrap();
    assert_eq!(response.header.unwrap().revision, 11);
}

#[test]
fn lease_errors_map_to_etcd_statuses() {
    let exists = lease::granted(reply(Err(KvError::LeaseExists)), HEADER);
    assert_eq!(exists, Err(Status::LEASE_EXISTS));
    let full = lease::granted(reply(Err(KvError::NoSpace)), HEADER);
    assert_eq!(full, Err(Status::NO_SPACE));
    let unknown = lease::revoked(reply(Err(KvError::LeaseNotFound)), HEADER);
    assert_eq!(unknown, Err(Status::LEASE_NOT_FOUND));
}

#[test]
fn mismatched_result_type_is_an_internal_error() {
    let granted = lease::granted(reply(Ok(OpResult::LeaseRevoke)), HEADER);
    assert_eq!(granted, Err(Status::WRONG_RESPONSE));
    let revoked = lease::revoked(reply(Ok(OpResult::Compact)), HEADER);
    assert_eq!(revoked, Err(Status::WRONG_RESPONSE));
}

#[test]
fn keep_alive_of_an_expired_lease_returns_ttl_zero() {
    for (ttl_s, shown) in [(60, 60), (0, 0), (-1, 0)] {
        let response = lease::kept_alive(5, ttl_s, HEADER);
        assert_eq!((response.id, response.ttl), (5, shown));
        assert_eq!(response.header.unwrap().revision, 10);
    }
}

#[test]
fn time_to_live_reports_remaining_ttl_granted_ttl_and_requested_keys() {
    let keys = vec![Bytes::from_static(b"a"), Bytes::from_static(b"b")];
    let told = LeaseStatus { ttl_s: 60, remaining_ms: 41_999 };
    for wanted in [true, false] {
        let request = LeaseTimeToLiveRequest { id: 5, keys: wanted };
        let response = lease::time_to_live(request, told, keys.clone(), HEADER);
        assert_eq!((response.id, response.ttl, response.granted_ttl), (5, 41, 60));
        assert_eq!(response.keys, if wanted { keys.clone() } else { Vec::new() });
        assert_eq!(response.header.unwrap().revision, 10);
    }
}

#[test]
fn time_to_live_of_an_unknown_lease_is_minus_one() {
    let told = LeaseStatus { ttl_s: 0, remaining_ms: 0 };
    let request = LeaseTimeToLiveRequest { id: 5, keys: true };
    let response = lease::time_to_live(request, told, Vec::new(), HEADER);
    assert_eq!((response.id, response.ttl, response.granted_ttl), (5, -1, 0));
    assert!(response.keys.is_empty());
}

#[test]
fn leases_are_listed_in_the_order_given() {
    let response = lease::leases(vec![9, -3, 4], HEADER);
    let ids: Vec<_> = response.leases.iter().map(|lease| lease.id).collect();
    assert_eq!(ids, [9, -3, 4]);
    assert_eq!(response.header.unwrap().raft_term, 3);
}
