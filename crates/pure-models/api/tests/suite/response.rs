//! Tests the conversion of keyspace results to etcd KV responses.

use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv::response;
use base::{ClusterId, NodeId, Revision};
use bytes::Bytes;
use etcd::{KeyValue, KvError, OpResult, RangeResult, TxnResult};
use proto::etcdserverpb::ResponseHeader;
use proto::etcdserverpb::response_op::Response;

const HEADER: Header =
    Header { cluster_id: ClusterId(7), member_id: NodeId(2), revision: Revision(1), raft_term: 3 };

fn pair(key: &'static str) -> KeyValue {
    KeyValue {
        key: Bytes::from_static(key.as_bytes()),
        create: Revision(2),
        modified: Revision(3),
        version: 2,
        lease: 0,
        value: Bytes::from_static(b"v"),
        extension: Bytes::new(),
    }
}

fn reply(op: OpResult) -> etcd::Response {
    etcd::Response { revision: Revision(9), result: Ok(op) }
}

fn range_reply() -> OpResult {
    OpResult::Range(RangeResult { kvs: vec![pair("a")], more: true, count: 5 })
}

fn deletion(deleted: u64) -> OpResult {
    OpResult::DeleteRange { deleted, previous: vec![] }
}

fn txn_reply(results: Vec<OpResult>) -> OpResult {
    OpResult::Txn(TxnResult { succeeded: true, results })
}

fn full_header() -> Option<ResponseHeader> {
    Some(ResponseHeader { cluster_id: 7, member_id: 2, revision: 9, raft_term: 3 })
}

#[test]
fn header_carries_the_revision_of_the_response() {
    let header = response::range(reply(range_reply()), HEADER).unwrap().header;
    assert_eq!(header, full_header());
    let header = response::put(reply(OpResult::Put { previous: None }), HEADER).unwrap().header;
    assert_eq!(header, full_header());
    let header = response::delete_range(reply(deletion(0)), HEADER).unwrap().header;
    assert_eq!(header, full_header());
    let header = response::txn(reply(txn_reply(vec![])), HEADER).unwrap().header;
    assert_eq!(header, full_header());
}

#[test]
fn range_response_carries_kvs_more_and_count() {
    let response = response::range(reply(range_reply()), HEADER).unwrap();
    assert_eq!((response.more, response.count), (true, 5));
    assert_eq!(response.kvs.len(), 1);
    assert_eq!(&response.kvs[0].key[..], b"a");
}

#[test]
fn put_response_carries_prev_kv_if_present() {
    let none = response::put(reply(OpResult::Put { previous: None }), HEADER).unwrap();
    assert_eq!(none.prev_kv, None);
    let some = OpResult::Put { previous: Some(pair("a")) };
    assert_eq!(response::put(reply(some), HEADER).unwrap().prev_kv.unwrap().version, 2);
}

#[test]
fn delete_response_carries_the_count_and_prev_kvs() {
    let op = OpResult::DeleteRange { deleted: 2, previous: vec![pair("a"), pair("b")] };
    let response = response::delete_range(reply(op), HEADER).unwrap();
    assert_eq!(response.deleted, 2);
    let keys: Vec<_> = response.prev_kvs.into_iter().map(|kv| kv.key).collect();
    assert_eq!(keys, ["a", "b"]);
}

/// Returns the header of every response in a transaction, including those in nested transactions.
fn inner_headers(results: Vec<OpResult>) -> Vec<ResponseHeader> {
    fn collect(response: Response, into: &mut Vec<ResponseHeader>) {
        match response {
            Response::ResponseRange(range) => into.extend(range.header),
            Response::ResponsePut(put) => into.extend(put.header),
            Response::ResponseDeleteRange(delete) => into.extend(delete.header),
            Response::ResponseTxn(txn) => {
                into.extend(txn.header);
                for op in txn.responses {
                    collect(op.response.unwrap(), into);
                }
            }
        }
    }
    let mut headers = Vec::new();
    for op in response::txn(reply(txn_reply(results)), HEADER).unwrap().responses {
        collect(op.response.unwrap(), &mut headers);
    }
    headers
}

fn only(revision: i64) -> ResponseHeader {
    ResponseHeader { revision, ..Default::default() }
}

#[test]
fn inner_headers_of_a_read_only_txn_carry_only_the_revision() {
    assert_eq!(inner_headers(vec![range_reply(), range_reply()]), [only(9), only(9)]);
}

#[test]
fn inner_headers_before_the_first_write_carry_the_previous_revision() {
    let put = OpResult::Put { previous: None };
    let ops = vec![range_reply(), deletion(0), put, range_reply()];
    assert_eq!(inner_headers(ops), [only(8), only(8), only(9), only(9)]);
    let ops = vec![range_reply(), deletion(1), range_reply()];
    assert_eq!(inner_headers(ops), [only(8), only(9), only(9)]);
}

#[test]
fn nested_txn_has_an_empty_header_but_its_operations_have_revisions() {
    let put = OpResult::Put { previous: None };
    let ops = vec![txn_reply(vec![range_reply(), put]), range_reply()];
    assert_eq!(inner_headers(ops), [only(0), only(8), only(9), only(9)]);
}

#[test]
fn kv_error_is_returned_as_its_etcd_status() {
    let rejected = etcd::Response { revision: Revision(9), result: Err(KvError::FutureRevision) };
    assert_eq!(response::range(rejected, HEADER), Err(Status::FUTURE_REVISION));
}

#[test]
fn mismatched_result_type_is_an_internal_error() {
    assert_eq!(response::range(reply(deletion(0)), HEADER), Err(Status::WRONG_RESPONSE));
    assert_eq!(response::put(reply(deletion(0)), HEADER), Err(Status::WRONG_RESPONSE));
    assert_eq!(response::delete_range(reply(range_reply()), HEADER), Err(Status::WRONG_RESPONSE));
    assert_eq!(response::txn(reply(range_reply()), HEADER), Err(Status::WRONG_RESPONSE));
}
