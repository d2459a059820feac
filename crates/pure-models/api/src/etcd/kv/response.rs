//! Converts keyspace responses into KV service responses.

use crate::etcd::error::Status;
use crate::etcd::header::{Header, pair, signed};
use alloc::vec::Vec;
use base::Revision;
use etcd::{KeyValue, OpResult, RangeResult, TxnResult};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::response_op::Response;

/// Builds the response to `Range`.
pub fn range(response: etcd::Response, header: Header) -> Result<wire::RangeResponse, Status> {
    let OpResult::Range(range) = response.result? else { return Err(Status::WRONG_RESPONSE) };
    Ok(range_response(range, header.at(response.revision).wire()))
}

/// Builds the response to `Put`.
pub fn put(response: etcd::Response, header: Header) -> Result<wire::PutResponse, Status> {
    let OpResult::Put { previous } = response.result? else { return Err(Status::WRONG_RESPONSE) };
    Ok(put_response(previous, header.at(response.revision).wire()))
}

/// Builds the response to `DeleteRange`.
pub fn delete_range(
    response: etcd::Response,
    header: Header,
) -> Result<wire::DeleteRangeResponse, Status> {
    let OpResult::DeleteRange { deleted, previous } = response.result? else {
        return Err(Status::WRONG_RESPONSE);
    };
    Ok(delete_response(deleted, previous, header.at(response.revision).wire()))
}

/// Builds the response to `Txn`, for both read-only and writing transactions.
pub fn txn(response: etcd::Response, header: Header) -> Result<wire::TxnResponse, Status> {
    let OpResult::Txn(txn) = response.result? else { return Err(Status::WRONG_RESPONSE) };
    let wrote = txn.results.iter().any(changed);
    let mut seen = if wrote { response.revision.prev() } else { response.revision };
    let header = Some(header.at(response.revision).wire());
    Ok(wire::TxnResponse { header, ..txn_response(txn, &mut seen, response.revision) })
}

/// Builds the response to `Compact`.
pub fn compact(
    response: etcd::Response,
    header: Header,
) -> Result<wire::CompactionResponse, Status> {
    let OpResult::Compact = response.result? else { return Err(Status::WRONG_RESPONSE) };
    Ok(wire::CompactionResponse { header: Some(header.at(response.revision).wire()) })
}

/// Returns true if an operation changed anything.
fn changed(response: &OpResult) -> bool {
    match response {
        OpResult::Put { .. } => true,
        OpResult::DeleteRange { deleted, .. } => *deleted > 0,
        OpResult::Txn(txn) => txn.results.iter().any(changed),
        _ => false,
    }
}

/// Builds the response to an operation in a transaction. Its header only contains a revision, which
/// is the previous revision until the first change and the transaction's own revision from then on.
fn op_response(response: OpResult, seen: &mut Revision, own: Revision) -> wire::ResponseOp {
    if !matches!(response, OpResult::Txn(_)) && changed(&response) {
        *seen = own;
    }
    let header = wire::ResponseHeader { revision: signed(seen.0), ..Default::default() };
    let response = match response {
        OpResult::Range(range) => Response::ResponseRange(range_response(range, header)),
        OpResult::Put { previous } => Response::ResponsePut(put_response(previous, header)),
        OpResult::DeleteRange { deleted, previous } => {
            Response::ResponseDeleteRange(delete_response(deleted, previous, header))
        }
        OpResult::Txn(txn) => Response::ResponseTxn(txn_response(txn, seen, own)),
        // Other results cannot occur in a transaction.
        _ => return wire::ResponseOp { response: None },
    };
    wire::ResponseOp { response: Some(response) }
}

/// Builds a transaction response with an empty header, as used for nested transactions.
fn txn_response(txn: TxnResult, seen: &mut Revision, own: Revision) -> wire::TxnResponse {
    wire::TxnResponse {
        header: Some(wire::ResponseHeader::default()),
        succeeded: txn.succeeded,
        responses: txn.results.into_iter().map(|it| op_response(it, seen, own)).collect(),
    }
}

fn range_response(range: RangeResult, header: wire::ResponseHeader) -> wire::RangeResponse {
    wire::RangeResponse {
        header: Some(header),
        kvs: range.kvs.into_iter().map(pair).collect(),
        more: range.more,
        count: signed(range.count),
    }
}

fn put_response(previous: Option<KeyValue>, header: wire::ResponseHeader) -> wire::PutResponse {
    wire::PutResponse { header: Some(header), prev_kv: previous.map(pair) }
}

fn delete_response(
    deleted: u64,
    previous: Vec<KeyValue>,
    header: wire::ResponseHeader,
) -> wire::DeleteRangeResponse {
    wire::DeleteRangeResponse {
        header: Some(header),
        deleted: signed(deleted),
        prev_kvs: previous.into_iter().map(pair).collect(),
    }
}
