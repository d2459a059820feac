//! Encodes client requests that are forwarded to another node, and the responses to them.

use super::poll::{Poll, PollResponse};
use super::response::{Response, Served};
use super::snapshot::Snapshot;
use super::transit::{Shortage, TransitBudget};
use super::{Body, Request, StateQuery};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use any_model::stream::PartEncoder;
use any_model::{Command, Query, ServiceResponse};
use base::codec::{Codec, Read, Reader, Writer, invalid};
use base::consistency::{Freshness, Positions};
use base::limits::FORWARDED_BYTES_MAX;
use base::{GroupId, Index, Time};
use bytes::Bytes;
use metadata::users::Caller;
use model::contract::Query as _;
use model::{Consistency, Envelope, RequestError, Unavailable};

/// Request tags.
const WRITE: u8 = 1;
const FENCE: u8 = 2;
const READ: u8 = 3;
const POLL: u8 = 4;
const READ_SNAPSHOT: u8 = 5;
const REBUILD: u8 = 6;
const EXPORT: u8 = 7;

/// Response tags.
const ERROR: u8 = 0;
const DONE: u8 = 1;
const SERVICE: u8 = 2;
const CHANGES: u8 = 3;
const SNAPSHOT: u8 = 4;
const EXPORTED: u8 = 5;

/// The maximum number of response bytes in one message.
pub(crate) const PART_BYTES_MAX: usize = 2 << 20;

/// The maximum size of a response that is encoded or decoded in one piece.
pub(crate) const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The caller name used for a node's internal requests. It is not a valid user name.
const NODE: &[u8] = &[0];

/// Returns true if a request is safe to retry. This holds for reads, fences, and writes with a
/// sequence number. The exception is the `default` group, where a write must enter the log only
/// once even if it has a sequence number.
pub(crate) fn is_idempotent(group: GroupId, request: &Request) -> bool {
    match &request.body {
        Body::Write(_) => group != GroupId::DEFAULT && request.sequence.is_some(),
        _ => true,
    }
}

/// Returns true if the request can only be served by a replica that has a leader.
pub(crate) fn needs_leader(request: &Request) -> bool {
    match &request.body {
        Body::Write(_) | Body::Fence(_) | Body::Rebuild(_) => true,
        Body::Read(StateQuery::Export(query)) => query.survivor.is_none(),
        Body::Read(StateQuery::Service(_)) => !request.consistency.is_weak(),
        _ => false,
    }
}

/// Returns true if the request is about this node's own replica. Such a request is forwarded only
/// if the node does not hold the shard.
pub(crate) fn is_about_replica(request: &Request) -> bool {
    match &request.body {
        Body::Write(_) | Body::Fence(_) | Body::Rebuild(_) | Body::Poll(_) => false,
        Body::Read(StateQuery::Service(query)) => query.is_about_replica(),
        _ => true,
    }
}

/// Encodes a request, or returns `None` if it cannot be forwarded.
///
/// The deadline is enforced by the node that the client is connected to. A read that may fall back
/// to a weaker consistency level also carries its remaining time as of `now`, and `shown`, the
/// highest index that this node has exposed to clients.
pub(crate) fn encode_request(request: &Request, now: Time, shown: Index) -> Option<Bytes> {
    let mut bytes = Vec::with_capacity(128);
    Envelope { caller: encode_caller(&request.caller), ..request.envelope() }.put(&mut bytes);
    request.consistency.put(&mut bytes);
    if request.consistency != Consistency::LINEARIZABLE {
        bytes.put_varint(request.deadline.0.saturating_sub(now.0));
        bytes.put_varint(shown.0);
        request.session_floor().put(&mut bytes);
    }
    match &request.body {
        Body::Write(command) => put_body(WRITE, command, &mut bytes),
        Body::Fence(auth_revision) => put_body(FENCE, auth_revision, &mut bytes),
        Body::Read(StateQuery::Service(query)) => put_body(READ, query, &mut bytes),
        Body::Rebuild(step) => put_body(REBUILD, step, &mut bytes),
        Body::Read(StateQuery::Export(query)) => put_body(EXPORT, query, &mut bytes),
        Body::Poll(poll) => put_body(POLL, poll, &mut bytes),
        Body::Read(StateQuery::Snapshot { partial }) => {
            put_body(READ_SNAPSHOT, partial, &mut bytes)
        }
        _ => return None,
    }
    Some(bytes.into())
}

fn put_body(kind: u8, body: &impl Codec, out: &mut Vec<u8>) {
    out.put_u8(kind);
    body.put(out);
}

fn encode_caller(caller: &Caller) -> Bytes {
    match caller {
        Caller::Anonymous => Bytes::new(),
        Caller::User { name, .. } | Caller::Token { name } => name.clone(),
        Caller::Administrator => encode_caller(&Caller::ROOT_BY_CERTIFICATE),
        Caller::Node => Bytes::from_static(NODE),
    }
}

fn decode_caller(caller: Bytes) -> Caller {
    match &*caller {
        [] => Caller::Anonymous,
        NODE => Caller::Node,
        // The forwarding node has already checked the user's permissions.
        _ => Caller::User { name: caller, since: u64::MAX },
    }
}

/// Decodes a request that was encoded by [`encode_request`].
pub(crate) fn decode_request(body: &Bytes, now: Time) -> Read<Request> {
    if body.len() > FORWARDED_BYTES_MAX {
        return invalid("forwarded request length", body.len() as u64);
    }
    let mut reader = Reader::new(body.clone());
    let Envelope { keyspace, caller, auth_revision, wall_ms, sequence, user_since, session_keys } =
        Envelope::take(&mut reader)?;
    let consistency = Consistency::take(&mut reader)?;
    let mut deadline = Time(u64::MAX);
    let mut session = None;
    let mut shown = Index::ZERO;
    if consistency != Consistency::LINEARIZABLE {
        deadline = Time(now.0.saturating_add(reader.varint()?));
        shown = Index(reader.varint()?);
        let mut seen = Positions::default();
        match Codec::take(&mut reader)? {
            None => seen = Positions::OVERFLOWED,
            Some(floor) => seen.advance(GroupId(keyspace.0), floor),
        }
        session = Some(Arc::new(seen));
    }
    let body = match reader.u8()? {
        WRITE => Body::Write(Command::take(&mut reader)?),
        FENCE => Body::Fence(reader.varint()?),
        READ => Body::Read(Query::take(&mut reader)?.into()),
        POLL => Body::Poll(Box::new(Poll::take(&mut reader)?)),
        REBUILD => Body::Rebuild(Codec::take(&mut reader)?),
        EXPORT => Body::Read(StateQuery::Export(Codec::take(&mut reader)?)),
        READ_SNAPSHOT => Body::Read(StateQuery::Snapshot { partial: bool::take(&mut reader)? }),
        other => return invalid("forwarded request type", other),
    };
    reader.finish()?;
    let request = Request::new(decode_caller(caller), keyspace, body);
    let auth_revision = Some(auth_revision);
    Ok(Request {
        consistency,
        session,
        shown,
        deadline,
        sequence,
        wall_ms,
        auth_revision,
        user_since,
        session_keys,
        ..request
    })
}

/// Encodes a shard's response to a forwarded request. For a snapshot, only the header is encoded.
pub(crate) fn encode_response(served: Option<&Served>, response: &Response) -> Bytes {
    let error = |why: RequestError| {
        let mut bytes = Vec::from([ERROR]);
        why.put(&mut bytes);
        bytes
    };
    let begin = |kind: u8, served: &Served, put: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = encode_head(kind, served);
        put(&mut bytes);
        bytes
    };
    Bytes::from(match (served, response) {
        (_, Response::Error(why)) => error(*why),
        (_, Response::Encoded(body)) => return body.clone(),
        (Some(served), Response::Done) => begin(DONE, served, &|_| {}),
        (Some(served), Response::Service(it)) => begin(SERVICE, served, &|out| it.put(out)),
        (Some(served), Response::Exported(it)) => begin(EXPORTED, served, &|out| it.put(out)),
        (Some(served), Response::Changes(it)) => begin(CHANGES, served, &|out| it.put(out)),
        (Some(served), Response::Snapshot(it)) => begin(SNAPSHOT, served, &|out| it.put_head(out)),
        _ => error(Unavailable::Elsewhere.into()),
    })
}

fn encode_head(kind: u8, served: &Served) -> Vec<u8> {
    let mut bytes = Vec::from([kind]);
    let position = [served.group.0, served.index.0, served.term];
    position.into_iter().for_each(|it| bytes.put_varint(it));
    served.freshness.put(&mut bytes);
    bytes
}

/// Like [`encode_response`], but first reserves memory for a response that needs several messages.
pub(crate) fn encode_within(
    budget: &TransitBudget,
    served: Option<&Served>,
    response: &Response,
) -> Result<Bytes, Shortage> {
    if let Response::Encoded(body) = response {
        return Ok(body.clone());
    }
    let mut reserved = budget.memory.nothing();
    let mut reserve = |bytes| match bytes {
        ..=PART_BYTES_MAX => Ok(()),
        _ if bytes > RESPONSE_BYTES_MAX => Err(Shortage::TooLarge),
        _ => budget.resize(&mut reserved, bytes),
    };
    reserve(response.service_bytes())?;
    let body = encode_response(served, response);
    reserve(body.len())?;
    Ok(if reserved.bytes() == 0 { body } else { reserved.attach(body) })
}

/// Encodes the start of a scan, and returns it with the encoder for the rest. Returns `None` if the
/// response is not a scan.
pub(crate) fn encode_scan(
    served: &Served,
    scan: ServiceResponse,
) -> Option<(Vec<u8>, PartEncoder)> {
    let mut head = encode_head(SERVICE, served);
    PartEncoder::new(scan, &mut head).map(|encoder| (head, encoder))
}

/// Returns the memory needed to receive and decode `bytes` bytes of a response of this kind, which
/// is its first byte. Decoding copies everything except the chunks of a snapshot.
pub(crate) const fn memory_to_decode(kind: u8, bytes: usize) -> usize {
    if kind == SNAPSHOT { bytes } else { 2 * bytes }
}

/// Splits the first part of a response into its position and the start of the data model's
/// encoding.
pub(crate) fn decode_first_part(part: &Bytes) -> Read<(Served, Bytes)> {
    let mut reader = Reader::new(part.clone());
    match reader.u8()? {
        SERVICE => Ok((take_served(&mut reader)?, part.slice(part.len() - reader.left()..))),
        other => invalid("response type", other),
    }
}

/// Decodes a response that was encoded by [`encode_response`].
pub(crate) fn decode_response(body: Bytes) -> Read<(Option<Served>, Response)> {
    let mut reader = Reader::new(body);
    let kind = reader.u8()?;
    let served = (kind != ERROR).then(|| take_served(&mut reader)).transpose()?;
    let response = match kind {
        ERROR => Response::Error(RequestError::take(&mut reader)?),
        DONE => Response::Done,
        SERVICE => Response::Service(ServiceResponse::take(&mut reader)?),
        EXPORTED => Response::Exported(Codec::take(&mut reader)?),
        CHANGES => Response::Changes(Box::new(PollResponse::take(&mut reader)?)),
        SNAPSHOT => Response::Snapshot(Snapshot::take(&mut reader)?),
        other => return invalid("response type", other),
    };
    reader.finish().map(|()| (served, response))
}

fn take_served(reader: &mut Reader) -> Read<Served> {
    let group = GroupId(reader.varint()?);
    let index = Index(reader.varint()?);
    let term = reader.varint()?;
    Ok(Served { group, index, term, freshness: Freshness::take(reader)?, other_shards: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::poll::{HistoryGap, PollMode};
    use base::{KeyspaceId, NodeId, Revision};
    use etcd::{
        Alarm, AlarmKind, KeyRange, LeaseQuery, LeaseStatus, OpResult, Put, RangeQuery, Txn, TxnOp,
    };

    #[test]
    fn golden_requests_are_unchanged_and_round_trip() {
        let range =
            RangeQuery { limit: 7, keys_only: true, ..RangeQuery::of(KeyRange::From("a".into())) };
        let put = Put { key: "k".into(), value: None, lease: None, want_previous: true };
        let txn = Txn {
            compare: Vec::new(),
            success: vec![TxnOp::Range(range.clone())],
            failure: Vec::new(),
        };
        let caller = Caller::User { name: "ann".into(), since: u64::MAX };
        let new = |body| Request {
            auth_revision: Some(3),
            ..Request::new(caller.clone(), KeyspaceId(5), body)
        };
        let read = |query: etcd::Query| new(Body::Read(query.into()));
        let lease = |renew| etcd::Query::Lease(LeaseQuery { id: -7, renew });
        let write = new(Body::Write(etcd::Command::Put(put).into()));
        let weak = |levels: &str, seen| Request {
            session: Some(Arc::new(seen)),
            deadline: Time(900),
            ..read(etcd::Query::Txn(txn.clone())).with(levels.parse().unwrap())
        };
        let mut seen = Positions::default();
        let now = Time(70);
        seen.advance(GroupId(5), Index(300));
        let poll = |from, mode| {
            let range = KeyRange::One("k".into());
            let no_put = true;
            let no_delete = false;
            let filter = etcd::WatchFilter { range, no_put, no_delete, want_previous: true }.into();
            new(Body::Poll(Box::new(Poll { node: NodeId(3), filter, from, mode })))
        };
        let mut bodies = Vec::new();
        for request in [
            poll(None, PollMode::Current(Index(300))),
            poll(Some(Revision::ZERO), PollMode::History),
            poll(Some(Revision(7)), PollMode::Wait),
            new(Body::Read(StateQuery::Snapshot { partial: true })),
            read(etcd::Query::HashKv(None)),
            Request { sequence: Some((7, 8)), user_since: 2, wall_ms: 9, ..write.clone() },
            Request { caller: Caller::Anonymous, session_keys: Some(4), ..write },
            Request { caller: Caller::Node, ..new(Body::Fence(6)) },
            new(Body::Write(any_model::counter::Command::Add(-1).into())),
            read(lease(true)),
            read(lease(false)),
            read(etcd::Query::Leases),
            read(etcd::Query::Alarms),
            read(etcd::Query::LeaseKeys(8, LeaseStatus::default())),
            read(etcd::Query::EndedLeases(vec![1, 2, 3])),
            read(etcd::Query::Range(range)),
            weak("eventual", Positions::OVERFLOWED),
            weak("linearizable<20ms,session<5ms,bounded=2s", seen),
        ] {
            let body = encode_request(&request, now, Index::ZERO).unwrap();
            assert_eq!(decode_request(&body, now), Ok(request));
            for cut in 0..body.len() {
                assert!(decode_request(&body.slice(..cut), now).is_err(), "cut at {cut}");
            }
            bodies.push(body);
        }
        crate::fixtures::assert_unchanged("requests", &bodies);
        assert_eq!(encode_request(&new(Body::Status), now, Index::ZERO), None);
    }

    #[test]
    fn a_ttl_query_is_forwarded_in_the_form_that_the_cluster_version_supports() {
        let read = |query: etcd::Query| Request::of_node(GroupId(5), Body::Read(query.into()));
        let ttl = read(etcd::Query::LeaseTtl(7));
        let with_keys = read(etcd::Query::Lease(LeaseQuery { id: 7, renew: false }));
        assert_eq!(ttl.downgrade(model::Version::V3), Some(with_keys));
        assert_eq!(ttl.downgrade(model::Version(4)), None);
        let body = encode_request(&ttl, Time::ZERO, Index::ZERO).unwrap();
        assert_eq!(decode_request(&body, Time::ZERO), Ok(ttl));
    }

    #[test]
    fn golden_responses_are_unchanged_and_round_trip() {
        let freshness = Freshness { linearizable: false, session: true, age_ms: Some(400) };
        let group = GroupId(5);
        let index = Index(300);
        let served = Served { group, index, term: 3, freshness, other_shards: Vec::new() };
        let status = LeaseStatus { ttl_s: 60, remaining_ms: 3 };
        let responses = [
            OpResult::Put { previous: None },
            OpResult::Lease { status, keys: vec!["a".into(), "".into()] },
            OpResult::Leases(vec![5, 6]),
            OpResult::Alarms(vec![Alarm { member: 7, kind: AlarmKind::Corrupt }]),
        ]
        .map(|result| {
            Response::Service(etcd::Response { revision: Revision(9), result: Ok(result) }.into())
        });
        let create = Revision(2);
        let modified = Revision(8);
        let extension = Bytes::new();
        let key = "k".into();
        let value = "v".into();
        let kv = etcd::KeyValue { key, create, modified, version: 2, lease: 4, value, extension };
        let change = etcd::Change { kv: (&kv).into(), deleted: false, previous: Some(kv.into()) };
        let polled = [
            Ok((vec![change.into()], Revision(9))),
            Err(HistoryGap::NotRetained { next: create }),
            Err(HistoryGap::Unreadable { next: create }),
        ]
        .map(|changes| PollResponse { revision: Revision(9), fence: 3, changes })
        .map(|it| Response::Changes(Box::new(it)));
        let responses = responses.into_iter().chain(polled).chain([Response::Done]);
        let responses = responses.map(|it| (Some(served.clone()), it));
        let mut bodies = Vec::new();
        for both in responses.chain(RequestError::all().map(|why| (None, Response::Error(why)))) {
            let body = encode_response(both.0.as_ref(), &both.1);
            assert_eq!(decode_response(body.clone()), Ok(both));
            for cut in 0..body.len() {
                assert!(decode_response(body.slice(..cut)).is_err(), "cut at {cut}");
            }
            bodies.push(body);
        }
        crate::fixtures::assert_unchanged("responses", &bodies);
    }
}
