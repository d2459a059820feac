//! Converts keyspace responses into responses of the KV service.

use crate::etcd::error::Status;
use crate::etcd::header::{Header, pair, signed};
use alloc::vec::Vec;
use base::Revision;
use kv::command::{KeyValue, OpReply, RangeReply, Reply, TxnReply};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::response_op::Response;

/// The response to `Range`.
pub fn range(response: Reply, header: Header) -> Result<wire::RangeResponse, Status> {
    match response.result? {
        OpReply::Range(range) => Ok(range_response(range, header.at(response.revision).wire())),
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// The response to `Put`.
pub fn put(response: Reply, header: Header) -> Result<wire::PutResponse, Status> {
    match response.result? {
        OpReply::Put { previous } => {
            Ok(put_response(previous, header.at(response.revision).wire()))
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// The response to `DeleteRange`.
pub fn delete_range(response: Reply, header: Header) -> Result<wire::DeleteRangeResponse, Status> {
    match response.result? {
        OpReply::DeleteRange { deleted, previous } => {
            Ok(delete_response(deleted, previous, header.at(response.revision).wire()))
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// The response to `Txn`, whether it wrote or only read.
pub fn txn(response: Reply, header: Header) -> Result<wire::TxnResponse, Status> {
    match response.result? {
        OpReply::Txn(txn) => {
            let wrote = txn.replies.iter().any(changed);
            let mut seen = if wrote { response.revision.prev() } else { response.revision };
            Ok(wire::TxnResponse {
                header: Some(header.at(response.revision).wire()),
                succeeded: txn.succeeded,
                responses: op_responses(txn.replies, &mut seen, response.revision),
            })
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// The response to `Compact`.
pub fn compact(response: Reply, header: Header) -> Result<wire::CompactionResponse, Status> {
    match response.result? {
        OpReply::Compact => {
            Ok(wire::CompactionResponse { header: Some(header.at(response.revision).wire()) })
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// Whether an operation changed anything.
fn changed(response: &OpReply) -> bool {
    match response {
        OpReply::Range(_)
        | OpReply::Compact
        | OpReply::LeaseGrant { .. }
        | OpReply::LeaseRevoke
        | OpReply::LeaseExpire { .. }
        | OpReply::LeaseRenew
        | OpReply::Fence
        | OpReply::Alarm(_) => false,
        OpReply::Put { .. } => true,
        OpReply::DeleteRange { deleted, .. } => *deleted > 0,
        OpReply::Txn(txn) => txn.replies.iter().any(changed),
    }
}

/// Headers inside a transaction carry only a revision: the previous one until the first change, then the
/// transaction's own.
fn op_responses(
    responses: Vec<OpReply>,
    seen: &mut Revision,
    own: Revision,
) -> Vec<wire::ResponseOp> {
    responses.into_iter().map(|response| op_response(response, seen, own)).collect()
}

fn op_response(response: OpReply, seen: &mut Revision, own: Revision) -> wire::ResponseOp {
    if !matches!(response, OpReply::Txn(_)) && changed(&response) {
        *seen = own;
    }
    let header = wire::ResponseHeader { revision: signed(seen.0), ..Default::default() };
    let response = match response {
        OpReply::Range(range) => Response::ResponseRange(range_response(range, header)),
        OpReply::Put { previous } => Response::ResponsePut(put_response(previous, header)),
        OpReply::DeleteRange { deleted, previous } => {
            Response::ResponseDeleteRange(delete_response(deleted, previous, header))
        }
        OpReply::Txn(txn) => Response::ResponseTxn(inner_txn(txn, seen, own)),
        // No transaction holds these.
        OpReply::Compact
        | OpReply::LeaseGrant { .. }
        | OpReply::LeaseRevoke
        | OpReply::LeaseExpire { .. }
        | OpReply::LeaseRenew
        | OpReply::Fence
        | OpReply::Alarm(_) => return wire::ResponseOp { response: None },
    };
    wire::ResponseOp { response: Some(response) }
}

/// A nested transaction has an empty header.
fn inner_txn(txn: TxnReply, seen: &mut Revision, own: Revision) -> wire::TxnResponse {
    wire::TxnResponse {
        header: Some(wire::ResponseHeader::default()),
        succeeded: txn.succeeded,
        responses: op_responses(txn.replies, seen, own),
    }
}

fn range_response(range: RangeReply, header: wire::ResponseHeader) -> wire::RangeResponse {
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
