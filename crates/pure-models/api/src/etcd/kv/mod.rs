//! Converts KV service requests into commands and queries.
//!
//! Requests are validated in the same order as in etcd. Checks that involve multiple operations
//! (such as duplicate keys) or the store are left to the data model, and their messages are defined
//! in `error`. This is the only place where keys and values are copied out of the receive buffer.

pub mod range;
pub mod response;

use crate::etcd::error::Status;
use crate::etcd::kv::range::RangeContext;
use alloc::vec::Vec;
use base::Revision;
use base::limits::{REQUEST_BYTES, TXN_OPS};
use bytes::Bytes;
use etcd::{
    Command, Compact, Compare, CompareHow, CompareWith, DeleteRange, Put, Query, RangeQuery, Txn,
    TxnOp,
};
use model::Consistency;
use prost::Message;
use proto::etcdserverpb as wire;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;

/// The maximum nesting depth of transactions. The decoder fails at a depth of about 50. This limit
/// is lower to leave enough stack space for all code that walks the tree.
pub const TXN_DEPTH_MAX: usize = 32;

/// The size limits for requests. Neither may exceed its maximum in [`base::limits`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// The maximum encoded size of a write in bytes.
    pub bytes: usize,
    /// The maximum length of a transaction's longest list. Nested transactions share this budget.
    pub txn_ops: usize,
}

impl RequestLimits {
    /// The same defaults as etcd.
    pub const DEFAULT: Self = Self { bytes: REQUEST_BYTES, txn_ops: TXN_OPS };
}

/// A client request to a keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KvRequest {
    /// A write, which goes through the log.
    Write(Command),
    /// A read.
    Read {
        /// The query to execute.
        query: Query,
        /// The consistency level.
        level: Consistency,
    },
}

impl KvRequest {
    /// Applies the consistency level given in the request metadata. This has no effect on writes,
    /// or on transactions with comparisons, since their callers assume that the result is up to
    /// date.
    pub fn with(self, requested: Consistency) -> Result<Self, Status> {
        let Self::Read { query, level } = self else { return Ok(self) };
        let is_marked = match &query {
            Query::Txn(txn) if !txn.compare.is_empty() => return Ok(Self::Read { query, level }),
            Query::Txn(txn) if txn.success.is_empty() && txn.failure.is_empty() => false,
            _ => level.is_weak(),
        };
        if is_marked && !requested.is_weak() {
            return Err(Status::CONSISTENCY_CONFLICT);
        }
        Ok(Self::Read { query, level: requested })
    }
}

/// Translates a `Range` request.
pub fn range(request: wire::RangeRequest) -> Result<KvRequest, Status> {
    let level =
        if request.serializable { Consistency::EVENTUAL } else { Consistency::LINEARIZABLE };
    let query = Query::Range(range_query(&request, RangeContext::Alone)?);
    Ok(KvRequest::Read { query, level })
}

/// Translates a `Put` request.
pub fn put(request: wire::PutRequest, limits: RequestLimits) -> Result<KvRequest, Status> {
    let command = Command::Put(put_command(&request)?);
    write(command, &request, limits)
}

/// Translates a `DeleteRange` request.
pub fn delete_range(
    request: wire::DeleteRangeRequest,
    limits: RequestLimits,
) -> Result<KvRequest, Status> {
    let command = Command::DeleteRange(delete_command(&request)?);
    write(command, &request, limits)
}

/// Translates a `Txn` request. A transaction that only contains ranges is treated as a read. One
/// that contains a nested transaction is always treated as a write.
pub fn txn(request: wire::TxnRequest, limits: RequestLimits) -> Result<KvRequest, Status> {
    let txn = txn_command(&request, limits.txn_ops, TXN_DEPTH_MAX)?;
    let mut ops = txn.success.iter().chain(&txn.failure);
    if !ops.all(|op| matches!(op, TxnOp::Range(_))) {
        return write(Command::Txn(txn), &request, limits);
    }
    Ok(KvRequest::Read { level: txn_level(&request), query: Query::Txn(txn) })
}

/// Translates a `Compact` request. Negative revisions are treated as already compacted, and
/// revision zero can be compacted once.
pub fn compact(request: wire::CompactionRequest) -> Result<KvRequest, Status> {
    range::check_revision(request.revision)?;
    let revision = u64::try_from(request.revision).map_err(|_| Status::COMPACTED)?;
    let compact = Compact { revision: Revision(revision), physical: request.physical };
    Ok(KvRequest::Write(Command::Compact(compact)))
}

fn write(
    command: Command,
    request: &impl Message,
    limits: RequestLimits,
) -> Result<KvRequest, Status> {
    if request.encoded_len() > limits.bytes {
        return Err(Status::TOO_LARGE);
    }
    Ok(KvRequest::Write(command))
}

/// Returns the consistency level for a read-only transaction. It may read stale state if all of its
/// ranges are serializable. Unlike in etcd, a transaction with comparisons may not, because callers
/// assume that their result is up to date.
fn txn_level(request: &wire::TxnRequest) -> Consistency {
    let is_serializable = |op: &wire::RequestOp| match &op.request {
        Some(Request::RequestRange(range)) => range.serializable,
        _ => false,
    };
    let mut ops = request.success.iter().chain(&request.failure);
    if request.compare.is_empty() && ops.all(is_serializable) {
        Consistency::EVENTUAL
    } else {
        Consistency::LINEARIZABLE
    }
}

fn range_query(request: &wire::RangeRequest, context: RangeContext) -> Result<RangeQuery, Status> {
    let range = range::keys_given(&request.key, &request.range_end)?;
    let modified = range::bounds(request.min_mod_revision, request.max_mod_revision);
    let create = range::bounds(request.min_create_revision, request.max_create_revision);
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    bounds.into_iter().chain([request.revision]).try_for_each(range::check_revision)?;
    let bounded = bounds != [0; 4];
    Ok(RangeQuery {
        range,
        revision: range::revision(request.revision, context),
        limit: range::limit(request.limit),
        sort: range::sort(request.sort_order, request.sort_target, bounded)?,
        keys_only: request.keys_only,
        count_only: request.count_only,
        modified,
        create,
        delivery: etcd::Delivery::Whole,
    })
}

fn put_command(request: &wire::PutRequest) -> Result<Put, Status> {
    if request.key.is_empty() {
        return Err(Status::EMPTY_KEY);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(Status::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Status::LEASE_PROVIDED);
    }
    Ok(Put {
        key: Bytes::copy_from_slice(&request.key),
        value: (!request.ignore_value).then(|| Bytes::copy_from_slice(&request.value)),
        lease: (!request.ignore_lease).then_some(request.lease),
        want_previous: request.prev_kv,
    })
}

fn delete_command(request: &wire::DeleteRangeRequest) -> Result<DeleteRange, Status> {
    let range = range::keys_given(&request.key, &request.range_end)?;
    Ok(DeleteRange { range, want_previous: request.prev_kv })
}

/// Converts a transaction of at most `ops_max` operations, measured by its longest list. Nested
/// transactions get the remaining budget.
fn txn_command(
    request: &wire::TxnRequest,
    ops_max: usize,
    depth_max: usize,
) -> Result<Txn, Status> {
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    let ops_left = ops_max.checked_sub(longest).ok_or(Status::TOO_MANY_OPS)?;
    let depth_left = depth_max.checked_sub(1).ok_or(Status::TOO_MANY_OPS)?;
    let branch = |ops: &[wire::RequestOp]| -> Result<Vec<TxnOp>, Status> {
        ops.iter().map(|op| txn_op(op, ops_left, depth_left)).collect()
    };
    Ok(Txn {
        compare: request.compare.iter().map(compare).collect::<Result<_, _>>()?,
        success: branch(&request.success)?,
        failure: branch(&request.failure)?,
    })
}

fn txn_op(op: &wire::RequestOp, ops_max: usize, depth_max: usize) -> Result<TxnOp, Status> {
    Ok(match &op.request {
        Some(Request::RequestRange(range)) => {
            TxnOp::Range(range_query(range, RangeContext::InTxn)?)
        }
        Some(Request::RequestPut(put)) => TxnOp::Put(put_command(put)?),
        Some(Request::RequestDeleteRange(delete)) => TxnOp::DeleteRange(delete_command(delete)?),
        Some(Request::RequestTxn(txn)) => TxnOp::Txn(txn_command(txn, ops_max, depth_max)?),
        None => return Err(Status::KEY_NOT_FOUND),
    })
}

fn compare(request: &wire::Compare) -> Result<Compare, Status> {
    let range = range::keys_given(&request.key, &request.range_end)?;
    let how = CompareResult::try_from(request.result).map_err(|_| Status::INVALID_COMPARE)?;
    let how = match how {
        CompareResult::Equal => CompareHow::Equal,
        CompareResult::Greater => CompareHow::Greater,
        CompareResult::Less => CompareHow::Less,
        CompareResult::NotEqual => CompareHow::NotEqual,
    };
    Ok(Compare { range, how, with: compare_with(request)? })
}

/// Converts the operand of a comparison. The target determines which field is compared. If the
/// union is unset or holds a different field, the operand is zero, because clients omit zero
/// values.
fn compare_with(request: &wire::Compare) -> Result<CompareWith, Status> {
    let target = CompareTarget::try_from(request.target).map_err(|_| Status::INVALID_COMPARE)?;
    if let Some(TargetUnion::CreateRevision(n) | TargetUnion::ModRevision(n)) = request.target_union
    {
        range::check_revision(n)?;
    }
    Ok(match (target, &request.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(n))) => CompareWith::Version(*n),
        (CompareTarget::Version, _) => CompareWith::Version(0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(n))) => CompareWith::Create(*n),
        (CompareTarget::Create, _) => CompareWith::Create(0),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(n))) => CompareWith::Modified(*n),
        (CompareTarget::Mod, _) => CompareWith::Modified(0),
        (CompareTarget::Lease, Some(TargetUnion::Lease(n))) => CompareWith::Lease(*n),
        (CompareTarget::Lease, _) => CompareWith::Lease(0),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => {
            CompareWith::Value(Bytes::copy_from_slice(value))
        }
        (CompareTarget::Value, _) => CompareWith::Value(Bytes::new()),
    })
}
