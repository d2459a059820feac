//! Passes client requests and responses through the etcd wire format and the production API layer.
//!
//! A request is built as a real client would build it, then encoded, decoded and passed to `api`,
//! as in the server. The response takes the same path back, and the history records what the client
//! decodes. The checkers therefore also detect translation bugs, which make the log differ from the
//! request or the response differ from the model.
//!
//! A write's sequence number and history index are sent in the envelope, outside the message.
//! Serializable transactions with compares bypass the API layer, because etcd does not support
//! them.

pub(crate) mod codec;
mod errors;
mod read;
mod requests;
pub(crate) mod stream;

use crate::record::history::etcd_result;
use crate::record::history::without_revision;
use crate::record::history::{Operation, Outcome};
use api::etcd::error::Status;
use api::etcd::header::{Header, signed};
use api::etcd::kv::response;
use api::etcd::maintenance::alarm;
use api::etcd::{kv, lease};
use base::{ClusterId, KeyspaceId, NodeId, Revision};
use codec::Codec;
use errors::LaneError;
use etcd::{AlarmChange, AlarmKind, Command, LeaseQuery, OpResult, Query};
use model::{Consistency, RequestError, UnknownOutcome};
use node::event::{Body, Request, Response, ServiceResponse};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::AlarmType;
use proto::etcdserverpb::alarm_request::AlarmAction;
use read::Read;

/// The keyspace that the clients use.
pub(crate) const KEYSPACE: KeyspaceId = KeyspaceId(1);

/// Translates a client operation into a lane request, using the API layer. `tag` is stored in the
/// log entry of a write.
pub(crate) fn translate_request(
    codec: &mut Codec,
    what: &Operation,
    tag: u64,
) -> Result<Request, Status> {
    let read = |query| request(Body::Read(query));
    Ok(match what {
        Operation::Write(command, sequence) => lane_request(write(codec, command)?, tag, *sequence),
        Operation::Read(query, level) if is_etcd_extension(query, *level) => {
            read(query.clone().into()).with(*level)
        }
        Operation::Read(query, level) => {
            let serializable = *level == Consistency::EVENTUAL;
            let kv_request = match query {
                Query::Range(it) => kv::range(codec.transmit(requests::range(it, serializable))),
                Query::Txn(it) => kv::txn(
                    codec.transmit(requests::txn(it, serializable)),
                    kv::RequestLimits::DEFAULT,
                ),
                other => unreachable!("not a key-value query: {other:?}"),
            };
            lane_request(kv_request?, tag, None)
        }
        Operation::Lease(LeaseQuery { id, renew: true }) => {
            let request = codec.transmit(wire::LeaseKeepAliveRequest { id: *id });
            read(etcd::Query::Lease(LeaseQuery { id: request.id, renew: true }).into())
        }
        Operation::Lease(LeaseQuery { id, renew: false }) => {
            let request = codec.transmit(time_to_live_request(*id));
            read(etcd::Query::Lease(LeaseQuery { id: request.id, renew: false }).into())
        }
        Operation::Leases => read(etcd::Query::Leases.into()),
        Operation::Alarms => match alarm::alarm(codec.transmit(wire::AlarmRequest::default())) {
            alarm::AlarmOperation::List(None) => read(etcd::Query::Alarms.into()),
            _ => return Err(Status::WRONG_RESPONSE),
        },
    })
}

const fn request(body: Body) -> Request {
    crate::workload::generate::request(KEYSPACE, body)
}

/// Returns true if the etcd API cannot express the query. In etcd, transactions with compares are
/// always linearizable.
fn is_etcd_extension(query: &Query, level: Consistency) -> bool {
    let compares = matches!(query, Query::Txn(txn) if !txn.compare.is_empty());
    compares && level == Consistency::EVENTUAL
}

fn write(codec: &mut Codec, command: &Command) -> Result<kv::KvRequest, Status> {
    match command {
        Command::Put(it) => kv::put(codec.transmit(requests::put(it)), kv::RequestLimits::DEFAULT),
        Command::DeleteRange(it) => {
            kv::delete_range(codec.transmit(requests::delete(it)), kv::RequestLimits::DEFAULT)
        }
        Command::Txn(it) => {
            kv::txn(codec.transmit(requests::txn(it, false)), kv::RequestLimits::DEFAULT)
        }
        Command::Compact(it) => {
            let revision = signed(it.revision.0);
            let physical = it.physical;
            kv::compact(codec.transmit(wire::CompactionRequest { revision, physical }))
        }
        Command::LeaseGrant(it) => {
            let request = wire::LeaseGrantRequest { id: it.id, ttl: signed(it.ttl_s) };
            lease::grant(codec.transmit(request))
        }
        Command::LeaseRevoke { id } => {
            Ok(lease::revoke(codec.transmit(wire::LeaseRevokeRequest { id: *id })))
        }
        Command::Alarm(it) => match alarm::alarm(codec.transmit(change(it))) {
            alarm::AlarmOperation::Change(it) => Ok(kv::KvRequest::Write(Command::Alarm(it))),
            _ => Err(Status::WRONG_RESPONSE),
        },
        // Only leaders propose these commands.
        Command::LeaseExpire { .. } | Command::LeaseRenew { .. } => Err(Status::UNKNOWN_METHOD),
    }
}

/// Returns the outcome of a request that the API layer itself rejected.
pub(crate) fn rejected(why: &Status) -> Read<Outcome> {
    errors::read(why, LaneError::default())
}

/// Converts the API layer's parsed request into a lane request.
fn lane_request(kv_request: kv::KvRequest, wall_ms: u64, sequence: Option<(u64, u64)>) -> Request {
    match kv_request {
        kv::KvRequest::Write(command) => {
            Request { wall_ms, sequence, ..request(Body::Write(command.into())) }
        }
        kv::KvRequest::Read { query, level } => request(Body::Read(query.into())).with(level),
    }
}

/// Translates a response from `node` into the client's outcome. Fails if the wire message is
/// malformed.
pub(crate) fn translate_response(
    codec: &mut Codec,
    what: &Operation,
    response: Response,
    node: NodeId,
) -> Read<Outcome> {
    if matches!(what, Operation::Read(query, level) if is_etcd_extension(query, *level)) {
        return Ok(direct_outcome(response));
    }
    let lane_error = LaneError::of(&response);
    match round_trip_response(codec, what, response, response_header(node)) {
        Ok(read) => read.map(Outcome::Ok),
        Err(why) => errors::read(&why, lane_error),
    }
}

/// Returns the default response header. A response that has a revision must override the zero.
const fn response_header(member_id: NodeId) -> Header {
    Header { cluster_id: ClusterId(7), member_id, revision: Revision::ZERO, raft_term: 3 }
}

/// Translates the lane's response with the API layer, and decodes it as a client would.
fn round_trip_response(
    codec: &mut Codec,
    what: &Operation,
    response: Response,
    from: Header,
) -> Result<Read<Response>, Status> {
    Ok(match (what, response) {
        (_, Response::Error(why)) => return Err(why.into()),
        (Operation::Write(command, _), Response::Service(ServiceResponse::Etcd(reply))) => {
            return round_trip_write_reply(codec, command, reply, from);
        }
        (Operation::Read(Query::Range(_), _), Response::Service(ServiceResponse::Etcd(reply))) => {
            let mut it = codec.transmit(response::range(reply, from)?);
            read::reply(it.header.take(), from, read::range(it))
        }
        (Operation::Read(Query::Txn(_), _), Response::Service(ServiceResponse::Etcd(reply))) => {
            read::txn(codec.transmit(response::txn(reply, from)?), from)
        }
        (Operation::Lease(request), etcd_result!(Ok(OpResult::Lease { status, .. })))
            if request.renew =>
        {
            let it = codec.transmit(lease::kept_alive(request.id, signed(status.ttl_s), from));
            read::head(it.header, from).map(|_| read::kept_alive(&it))
        }
        (Operation::Lease(request), etcd_result!(Ok(OpResult::Lease { status, keys }))) => {
            let it = codec.transmit(lease::time_to_live(
                time_to_live_request(request.id),
                status,
                keys,
                from,
            ));
            read::head(it.header, from).map(|_| read::time_to_live(it))
        }
        (Operation::Leases, etcd_result!(Ok(OpResult::Leases(ids)))) => {
            let it = codec.transmit(lease::leases(ids, from));
            let ids = it.leases.iter().map(|it| it.id).collect();
            read::head(it.header, from).map(|_| without_revision(OpResult::Leases(ids)))
        }
        (Operation::Alarms, etcd_result!(Ok(OpResult::Alarms(alarms)))) => {
            let it = codec.transmit(alarm::listed(&alarms, None, from));
            read::head(it.header, from)
                .and_then(|_| read::alarms(it))
                .map(|it| without_revision(OpResult::Alarms(it)))
        }
        _ => return Err(Status::WRONG_RESPONSE),
    })
}

fn round_trip_write_reply(
    codec: &mut Codec,
    command: &Command,
    reply: etcd::Response,
    from: Header,
) -> Result<Read<Response>, Status> {
    use etcd::OpResult;
    Ok(match command {
        Command::Put(_) => {
            let mut it = codec.transmit(response::put(reply, from)?);
            read::reply(it.header.take(), from, read::put(it))
        }
        Command::DeleteRange(_) => {
            let mut it = codec.transmit(response::delete_range(reply, from)?);
            read::reply(it.header.take(), from, read::delete(it))
        }
        Command::Txn(_) => read::txn(codec.transmit(response::txn(reply, from)?), from),
        Command::Compact(_) => {
            let it = codec.transmit(response::compact(reply, from)?);
            read::reply(it.header, from, OpResult::Compact)
        }
        Command::LeaseGrant(_) => {
            let it = codec.transmit(lease::granted(reply, from)?);
            let ttl_s = it.ttl.cast_unsigned();
            read::reply(it.header, from, OpResult::LeaseGrant { id: it.id, ttl_s })
        }
        Command::LeaseRevoke { .. } => {
            let it = codec.transmit(lease::revoked(reply, from)?);
            read::reply(it.header, from, OpResult::LeaseRevoke)
        }
        Command::Alarm(_) => {
            let mut it = codec.transmit(alarm::changed(reply, from)?);
            let header = it.header.take();
            read::alarms(it).and_then(|it| read::reply(header, from, OpResult::Alarm(it)))
        }
        Command::LeaseExpire { .. } | Command::LeaseRenew { .. } => {
            return Err(Status::UNKNOWN_METHOD);
        }
    })
}

const fn time_to_live_request(id: i64) -> wire::LeaseTimeToLiveRequest {
    wire::LeaseTimeToLiveRequest { id, keys: true }
}

fn change(change: &AlarmChange) -> wire::AlarmRequest {
    let action = if change.raise { AlarmAction::Activate } else { AlarmAction::Deactivate };
    let alarm = match change.alarm.kind {
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    };
    let action = action.into();
    let alarm = alarm.into();
    wire::AlarmRequest { action, alarm, member_id: change.alarm.member }
}

/// Returns the outcome of a request that bypasses the API layer. An unknown outcome is never
/// reported as a failure.
fn direct_outcome(response: Response) -> Outcome {
    match response {
        Response::Error(
            RequestError::Unknown(UnknownOutcome::LeaderChanged)
            | RequestError::Unknown(UnknownOutcome::TimedOut)
            | RequestError::Unknown(UnknownOutcome::OutcomeLost)
            | RequestError::Unknown(UnknownOutcome::Stopped),
        ) => Outcome::Unknown,
        Response::Error(why) => Outcome::Failed(why),
        response => Outcome::Ok(response),
    }
}
