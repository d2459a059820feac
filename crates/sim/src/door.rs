//! Passes client requests and responses through etcd's wire messages and the production API layer.
//!
//! A request is built as a client builds it, encoded, decoded and given to `api`, as in the server. The response
//! returns the same way, and the history records what the client decodes. The checkers therefore detect translation
//! bugs too: the log differs from the request, or the response differs from the model.
//!
//! A write's sequence number and history index travel in the envelope, outside the message. Serializable transactions
//! with compares, which etcd does not offer, bypass the API layer.

pub(crate) mod line;
mod read;
mod refusal;
pub(crate) mod stream;
mod words;

use crate::history::{Outcome, What};
use ::kv::command::{AlarmChange, AlarmKind, Command, Level, Query, Reply, RequestError};
use api::etcd::error::Status;
use api::etcd::header::{Header, signed};
use api::etcd::wire::etcdserverpb as wire;
use api::etcd::wire::etcdserverpb::AlarmType;
use api::etcd::wire::etcdserverpb::alarm_request::AlarmAction;
use api::etcd::{alarm, answer, kv, lease};
use base::{ClusterId, KeyspaceId, NodeId, Revision};
use line::Line;
use node::event::{self, Answer, Body, LeaseAsk, Request, Response, StateQuery};
use read::Read;
use refusal::Said;

/// The keyspace that callers use.
pub(crate) const KEYSPACE: KeyspaceId = KeyspaceId(1);

/// No minimum TTL applies here, because the node raises short TTLs itself.
const NO_FLOOR_S: u64 = 0;

/// Translates a client operation into a lane request through the API layer. `tag` is logged with a write.
pub(crate) fn ask(line: &mut Line, what: &What, tag: u64) -> Result<Request, Status> {
    let read = |query| request(Body::Read(query));
    Ok(match what {
        What::Write(command, sequence) => given(write(line, command)?, tag, *sequence),
        What::Read(query, level) if is_beyond(query, *level) => {
            read(StateQuery::Service(event::Query::Kv(query.clone()))).with(*level)
        }
        What::Read(query, level) => {
            let old = *level == Level::Serializable;
            let ask = match query {
                Query::Range(it) => kv::range(line.carry(words::range(it, old))),
                Query::Txn(it) => kv::txn(line.carry(words::txn(it, old))),
            };
            given(ask?, tag, None)
        }
        What::Lease(LeaseAsk { id, renew: true }) => {
            let request = line.carry(wire::LeaseKeepAliveRequest { id: *id });
            read(StateQuery::Service(event::Query::Lease(LeaseAsk { id: request.id, renew: true })))
        }
        What::Lease(LeaseAsk { id, renew: false }) => {
            let request = line.carry(look(*id));
            read(StateQuery::Service(event::Query::Lease(LeaseAsk {
                id: request.id,
                renew: false,
            })))
        }
        What::Leases => read(StateQuery::Service(event::Query::Leases)),
        What::Alarms => match alarm::alarm(line.carry(wire::AlarmRequest::default())) {
            alarm::AlarmAsk::List(None) => read(StateQuery::Service(event::Query::Alarms)),
            _ => return Err(Status::WRONG_ANSWER),
        },
    })
}

const fn request(body: Body) -> Request {
    crate::ask::request(KEYSPACE, body)
}

/// Whether etcd's API cannot express the query: its transactions with compares are always linearizable.
fn is_beyond(query: &Query, level: Level) -> bool {
    let compares = matches!(query, Query::Txn(txn) if !txn.compare.is_empty());
    compares && level == Level::Serializable
}

fn write(line: &mut Line, command: &Command) -> Result<kv::Ask, Status> {
    match command {
        Command::Put(it) => kv::put(line.carry(words::put(it))),
        Command::DeleteRange(it) => kv::delete_range(line.carry(words::delete(it))),
        Command::Txn(it) => kv::txn(line.carry(words::txn(it, false))),
        Command::Compact(it) => {
            let (revision, physical) = (signed(it.revision.0), it.physical);
            kv::compact(line.carry(wire::CompactionRequest { revision, physical }))
        }
        Command::LeaseGrant(it) => {
            let request = wire::LeaseGrantRequest { id: it.id, ttl: signed(it.ttl_s) };
            lease::grant(line.carry(request), NO_FLOOR_S)
        }
        Command::LeaseRevoke { id } => {
            Ok(lease::revoke(line.carry(wire::LeaseRevokeRequest { id: *id })))
        }
        Command::Alarm(it) => match alarm::alarm(line.carry(change(it))) {
            alarm::AlarmAsk::Change(it) => Ok(kv::Ask::Write(Command::Alarm(it))),
            _ => Err(Status::WRONG_ANSWER),
        },
        // Leaders alone propose these.
        Command::LeaseExpire { .. } | Command::LeaseRenew { .. } | Command::Fence { .. } => {
            Err(Status::UNKNOWN_METHOD)
        }
    }
}

/// The outcome of a request that the API layer itself rejects.
pub(crate) fn refused(why: &Status) -> Read<Outcome> {
    refusal::read(why, Said::default())
}

/// What the API understood, as the lane's request.
fn given(ask: kv::Ask, wall_ms: u64, number: Option<(u64, u64)>) -> Request {
    match ask {
        kv::Ask::Write(command) => {
            Request { wall_ms, number, ..request(Body::Write(command.into())) }
        }
        kv::Ask::Read { query, level } => {
            request(Body::Read(StateQuery::Service(event::Query::Kv(query)))).with(level)
        }
    }
}

/// Translates a response from `node` into the client's outcome. Fails if the wire message is malformed.
pub(crate) fn hear(line: &mut Line, what: &What, answer: Response, node: NodeId) -> Read<Outcome> {
    if matches!(what, What::Read(query, level) if is_beyond(query, *level)) {
        return Ok(plain(answer));
    }
    let answered = Said::of(&answer);
    match served(line, what, answer, face(node)) {
        Ok(read) => read.map(Outcome::Ok),
        Err(why) => refusal::read(&why, answered),
    }
}

/// The default response header. A response that has a revision must override the zero.
const fn face(member_id: NodeId) -> Header {
    Header { cluster_id: ClusterId(7), member_id, revision: Revision::ZERO, raft_term: 3 }
}

/// The lane's answer as the API translates it and as a client reads it.
fn served(
    line: &mut Line,
    what: &What,
    answer: Response,
    from: Header,
) -> Result<Read<Response>, Status> {
    Ok(match (what, answer) {
        (_, Response::Error(why)) => return Err(why.into()),
        (What::Write(command, _), Response::Service(Answer::Kv(reply))) => {
            return wrote(line, command, reply, from);
        }
        (What::Read(Query::Range(_), _), Response::Service(Answer::Kv(reply))) => {
            let mut it = line.carry(answer::range(reply, from)?);
            read::reply(it.header.take(), from, read::range(it))
        }
        (What::Read(Query::Txn(_), _), Response::Service(Answer::Kv(reply))) => {
            read::txn(line.carry(answer::txn(reply, from)?), from)
        }
        (What::Lease(ask), Response::Service(Answer::Lease { status, .. })) if ask.renew => {
            let it = line.carry(lease::kept_alive(ask.id, signed(status.ttl_s), from));
            read::head(it.header, from).map(|_| read::kept_alive(&it))
        }
        (What::Lease(ask), Response::Service(Answer::Lease { status, keys })) => {
            let it = line.carry(lease::time_to_live(look(ask.id), status, keys, from));
            read::head(it.header, from).map(|_| read::time_to_live(it))
        }
        (What::Leases, Response::Service(Answer::Leases(ids))) => {
            let it = line.carry(lease::leases(ids, from));
            let ids = it.leases.iter().map(|it| it.id).collect();
            read::head(it.header, from).map(|_| Response::Service(Answer::Leases(ids)))
        }
        (What::Alarms, Response::Service(Answer::Alarms(alarms))) => {
            let it = line.carry(alarm::listed(&alarms, None, from));
            read::head(it.header, from)
                .and_then(|_| read::alarms(it))
                .map(|it| Response::Service(Answer::Alarms(it)))
        }
        _ => return Err(Status::WRONG_ANSWER),
    })
}

fn wrote(
    line: &mut Line,
    command: &Command,
    reply: Reply,
    from: Header,
) -> Result<Read<Response>, Status> {
    use ::kv::command::OpReply;
    Ok(match command {
        Command::Put(_) => {
            let mut it = line.carry(answer::put(reply, from)?);
            read::reply(it.header.take(), from, read::put(it))
        }
        Command::DeleteRange(_) => {
            let mut it = line.carry(answer::delete_range(reply, from)?);
            read::reply(it.header.take(), from, read::delete(it))
        }
        Command::Txn(_) => read::txn(line.carry(answer::txn(reply, from)?), from),
        Command::Compact(_) => {
            let it = line.carry(answer::compact(reply, from)?);
            read::reply(it.header, from, OpReply::Compact)
        }
        Command::LeaseGrant(_) => {
            let it = line.carry(lease::granted(reply, from)?);
            let ttl_s = it.ttl.cast_unsigned();
            read::reply(it.header, from, OpReply::LeaseGrant { id: it.id, ttl_s })
        }
        Command::LeaseRevoke { .. } => {
            let it = line.carry(lease::revoked(reply, from)?);
            read::reply(it.header, from, OpReply::LeaseRevoke)
        }
        Command::Alarm(_) => {
            let mut it = line.carry(alarm::changed(reply, from)?);
            let header = it.header.take();
            read::alarms(it).and_then(|it| read::reply(header, from, OpReply::Alarm(it)))
        }
        Command::LeaseExpire { .. } | Command::LeaseRenew { .. } | Command::Fence { .. } => {
            return Err(Status::UNKNOWN_METHOD);
        }
    })
}

const fn look(id: i64) -> wire::LeaseTimeToLiveRequest {
    wire::LeaseTimeToLiveRequest { id, keys: true }
}

fn change(change: &AlarmChange) -> wire::AlarmRequest {
    let action = if change.raise { AlarmAction::Activate } else { AlarmAction::Deactivate };
    let alarm = match change.alarm.kind {
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    };
    let (action, alarm) = (action.into(), alarm.into());
    wire::AlarmRequest { action, alarm, member_id: change.alarm.member }
}

/// The outcome of a request that bypasses the API layer. "Unknown" is never folded into "failed".
fn plain(answer: Response) -> Outcome {
    match answer {
        Response::Error(
            RequestError::LeaderChanged
            | RequestError::TimedOut
            | RequestError::OutcomeLost
            | RequestError::Stopped,
        ) => Outcome::Unknown,
        Response::Error(why) => Outcome::Failed(why),
        answer => Outcome::Ok(answer),
    }
}
