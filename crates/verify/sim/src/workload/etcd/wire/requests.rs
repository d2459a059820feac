//! Builds wire requests as the etcd documentation specifies, independently of the server's
//! translation code.

use bytes::Bytes;
use etcd::{
    Compare, CompareHow, CompareWith, DeleteRange, KeyRange, Put, RangeQuery, SortTarget, Txn,
    TxnOp,
};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget as Target};
use proto::etcdserverpb::request_op::Request;

/// Builds a range request.
pub(super) fn range(query: &RangeQuery, serializable: bool) -> wire::RangeRequest {
    let (key, range_end) = keys(&query.range);
    let (order, target) = match query.sort {
        None => (SortOrder::None, Target::Key),
        Some((by, None)) => (SortOrder::None, target(by)),
        Some((_, Some(sort))) if sort.descending => (SortOrder::Descend, target(sort.target)),
        Some((_, Some(sort))) => (SortOrder::Ascend, target(sort.target)),
    };
    wire::RangeRequest {
        key,
        range_end,
        limit: query.limit.cast_signed(),
        revision: query.revision.map_or(0, |it| it.0.cast_signed()),
        sort_order: order.into(),
        sort_target: target.into(),
        serializable,
        keys_only: query.keys_only,
        count_only: query.count_only,
        min_mod_revision: query.modified.0.cast_signed(),
        max_mod_revision: query.modified.1.cast_signed(),
        min_create_revision: query.create.0.cast_signed(),
        max_create_revision: query.create.1.cast_signed(),
    }
}

pub(super) fn put(put: &Put) -> wire::PutRequest {
    wire::PutRequest {
        key: put.key.clone(),
        value: put.value.clone().unwrap_or_default(),
        lease: put.lease.unwrap_or_default(),
        prev_kv: put.want_previous,
        ignore_value: put.value.is_none(),
        ignore_lease: put.lease.is_none(),
    }
}

pub(super) fn delete(delete: &DeleteRange) -> wire::DeleteRangeRequest {
    let (key, range_end) = keys(&delete.range);
    wire::DeleteRangeRequest { key, range_end, prev_kv: delete.want_previous }
}

/// Builds a transaction request. `serializable` applies to every range in it.
pub(super) fn txn(txn: &Txn, serializable: bool) -> wire::TxnRequest {
    let branch = |ops: &[TxnOp]| ops.iter().map(|it| op(it, serializable)).collect();
    wire::TxnRequest {
        compare: txn.compare.iter().map(compare).collect(),
        success: branch(&txn.success),
        failure: branch(&txn.failure),
    }
}

fn op(op: &TxnOp, serializable: bool) -> wire::RequestOp {
    let request = match op {
        TxnOp::Range(it) => Request::RequestRange(range(it, serializable)),
        TxnOp::Put(it) => Request::RequestPut(put(it)),
        TxnOp::DeleteRange(it) => Request::RequestDeleteRange(delete(it)),
        TxnOp::Txn(it) => Request::RequestTxn(txn(it, serializable)),
    };
    wire::RequestOp { request: Some(request) }
}

fn compare(compare: &Compare) -> wire::Compare {
    let (key, range_end) = keys(&compare.range);
    let how = match compare.how {
        CompareHow::Equal => CompareResult::Equal,
        CompareHow::Greater => CompareResult::Greater,
        CompareHow::Less => CompareResult::Less,
        CompareHow::NotEqual => CompareResult::NotEqual,
    };
    let (target, with) = match &compare.with {
        CompareWith::Version(it) => (CompareTarget::Version, TargetUnion::Version(*it)),
        CompareWith::Create(it) => (CompareTarget::Create, TargetUnion::CreateRevision(*it)),
        CompareWith::Modified(it) => (CompareTarget::Mod, TargetUnion::ModRevision(*it)),
        CompareWith::Value(it) => (CompareTarget::Value, TargetUnion::Value(it.clone())),
        CompareWith::Lease(it) => (CompareTarget::Lease, TargetUnion::Lease(*it)),
    };
    let result = how.into();
    let target = target.into();
    wire::Compare { result, target, key, range_end, target_union: Some(with) }
}

/// Returns the `key` and `range_end` fields for a range. An empty end selects a single key, and a
/// zero byte means no upper bound.
pub(super) fn keys(range: &KeyRange) -> (Bytes, Bytes) {
    match range {
        KeyRange::One(key) => (key.clone(), Bytes::new()),
        KeyRange::Span { start, end } => (start.clone(), end.clone()),
        KeyRange::From(start) => (start.clone(), Bytes::from_static(b"\0")),
    }
}

const fn target(target: SortTarget) -> Target {
    match target {
        SortTarget::Key => Target::Key,
        SortTarget::Version => Target::Version,
        SortTarget::Create => Target::Create,
        SortTarget::Modified => Target::Mod,
        SortTarget::Value => Target::Value,
    }
}
