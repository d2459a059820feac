//! Decodes responses as a client does, using only the message. An inconsistent message indicates a
//! bug in the API layer.

use crate::record::describe;
use crate::record::history::without_revision;
use api::etcd::header::Header;
use base::Revision;
use bytes::Bytes;
use etcd::{Alarm, AlarmKind, KeyValue, LeaseStatus, OpResult, RangeResult, TxnResult};
use node::event::{Response, ServiceResponse};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::{AlarmType, response_op};
use proto::mvccpb;

/// A decoded value, or a description of what is wrong with the message.
pub(super) type Read<T> = Result<T, String>;

/// Builds a keyspace response, taking its revision from the header.
pub(super) fn reply(
    header: Option<wire::ResponseHeader>,
    from: Header,
    result: OpResult,
) -> Read<Response> {
    Ok(Response::Service(ServiceResponse::Etcd(etcd::Response {
        revision: head(header, from)?,
        result: Ok(result),
    })))
}

/// Checks that a header identifies the responding member, and returns its revision.
pub(super) fn head(header: Option<wire::ResponseHeader>, from: Header) -> Read<Revision> {
    let head = header.ok_or("the response has no header")?;
    let wanted = from.at(revision(head.revision)).wire();
    let wrong = || {
        let head = describe_header(&head);
        let wanted = describe_header(&wanted);
        format!("the response header is wrong\n    received: {head}\n    expected: {wanted}")
    };
    (head == wanted).then_some(revision(head.revision)).ok_or_else(wrong)
}

fn describe_header(header: &wire::ResponseHeader) -> String {
    format!(
        "cluster={:x} member={:x} revision={} term={}",
        header.cluster_id, header.member_id, header.revision, header.raft_term
    )
}

pub(super) fn range(response: wire::RangeResponse) -> OpResult {
    let wire::RangeResponse { kvs, more, count, .. } = response;
    let kvs = kvs.into_iter().map(pair).collect();
    OpResult::Range(RangeResult { kvs, more, count: count.cast_unsigned() })
}

pub(super) fn put(response: wire::PutResponse) -> OpResult {
    OpResult::Put { previous: response.prev_kv.map(pair) }
}

pub(super) fn delete(response: wire::DeleteRangeResponse) -> OpResult {
    let wire::DeleteRangeResponse { deleted, prev_kvs, .. } = response;
    let previous = prev_kvs.into_iter().map(pair).collect();
    OpResult::DeleteRange { deleted: deleted.cast_unsigned(), previous }
}

/// Decodes a transaction response. The nested headers must show the previous revision up to the
/// first operation that changes something, and the transaction's own revision from then on.
pub(super) fn txn(response: wire::TxnResponse, from: Header) -> Read<Response> {
    let own = head(response.header, from)?;
    let mut seen = Vec::new();
    let result = OpResult::Txn(inner(response, &mut seen)?);
    let first = seen.iter().position(|(changes, _)| *changes).unwrap_or(0);
    let wanted = |at| if at < first { own.prev() } else { own };
    if seen.iter().enumerate().any(|(at, (_, shown))| *shown != wanted(at)) {
        let seen = describe::list(seen.iter().map(|(_, shown)| shown));
        return Err(format!(
            "a transaction at revision {own} has the wrong revisions in its nested headers: \
             {seen}"
        ));
    }
    Ok(Response::Service(ServiceResponse::Etcd(etcd::Response {
        revision: own,
        result: Ok(result),
    })))
}

/// For each operation, whether it changed something, and the revision in its header.
type Seen = Vec<(bool, Revision)>;

fn inner(response: wire::TxnResponse, seen: &mut Seen) -> Read<TxnResult> {
    let succeeded = response.succeeded;
    let responses = response.responses;
    let results = responses.into_iter().map(|it| operation(it, seen)).collect::<Read<_>>()?;
    Ok(TxnResult { succeeded, results })
}

fn operation(op: wire::ResponseOp, seen: &mut Seen) -> Read<OpResult> {
    let (changes, header, reply) = match op.response {
        Some(response_op::Response::ResponseRange(it)) => (false, it.header, range(it)),
        Some(response_op::Response::ResponsePut(it)) => (true, it.header, put(it)),
        Some(response_op::Response::ResponseDeleteRange(it)) => {
            (it.deleted > 0, it.header, delete(it))
        }
        Some(response_op::Response::ResponseTxn(it)) => return inner(it, seen).map(OpResult::Txn),
        None => return Err("a transaction operation has no response".into()),
    };
    let header = header.ok_or("a transaction operation has no response header")?;
    seen.push((changes, revision(header.revision)));
    Ok(reply)
}

/// Decodes a renewal response, which has the new TTL, or zero if the lease does not exist.
pub(super) fn kept_alive(response: &wire::LeaseKeepAliveResponse) -> Response {
    let ttl_s = response.ttl.cast_unsigned();
    without_revision(OpResult::Lease {
        status: LeaseStatus { ttl_s, remaining_ms: ttl_s * 1_000 },
        keys: Vec::new(),
    })
}

/// Decodes the remaining TTL, which is in whole seconds, and is negative if the lease does not
/// exist.
pub(super) fn time_to_live(response: wire::LeaseTimeToLiveResponse) -> Response {
    let remaining_ms = u64::try_from(response.ttl).unwrap_or(0) * 1_000;
    let status = LeaseStatus { ttl_s: response.granted_ttl.cast_unsigned(), remaining_ms };
    without_revision(OpResult::Lease { status, keys: response.keys })
}

pub(super) fn alarms(response: wire::AlarmResponse) -> Read<Vec<Alarm>> {
    let alarm = |it: wire::AlarmMember| {
        let kind = match AlarmType::try_from(it.alarm) {
            Ok(AlarmType::Nospace) => AlarmKind::NoSpace,
            Ok(AlarmType::Corrupt) => AlarmKind::Corrupt,
            _ => return Err(format!("invalid alarm type {}", it.alarm)),
        };
        Ok(Alarm { member: it.member_id, kind })
    };
    response.alarms.into_iter().map(alarm).collect()
}

pub(super) fn pair(kv: mvccpb::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        create: revision(kv.create_revision),
        modified: revision(kv.mod_revision),
        version: kv.version.cast_unsigned(),
        lease: kv.lease,
        value: kv.value,
        extension: Bytes::new(),
    }
}

pub(super) const fn revision(number: i64) -> Revision {
    Revision(number.cast_unsigned())
}
