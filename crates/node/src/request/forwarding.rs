//! Encodes the client requests that are forwarded to a node that holds the shard, and their responses.

use crate::request::response::{Level, RequestError, Response};
use crate::request::{Body, Request, StateQuery};
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::limits::{ENTRY_BYTES_MAX, FRAME_BYTES_MAX};
use base::{GroupId, Index};
use bytes::Bytes;
use metadata::users::Caller;
use service::remote::Operation;
use service::request::{Answer, Envelope};

/// A response and its header must fit into a frame together with other messages.
const ANSWER_BYTES_MAX: usize = FRAME_BYTES_MAX / 2;

/// The caller name of a node's own requests. It is not a valid user name.
const NODE: &[u8] = &[0];

/// Whether a request is safe to repeat. Reads and fences are, and so are numbered writes outside `default`. In
/// `default` a write must enter the log only once, numbered or not.
pub(crate) fn is_idempotent(group: GroupId, request: &Request) -> bool {
    match &request.body {
        Body::Write(command) if command.is_fence() => true,
        Body::Write(_) => group != GroupId::DEFAULT && request.sequence.is_some(),
        _ => true,
    }
}

/// Whether this request can be forwarded.
pub(crate) const fn is_remote_request(request: &Request) -> bool {
    match &request.body {
        Body::Write(_) => true,
        Body::Read(StateQuery::Service(query)) => query.can_be_forwarded(),
        _ => false,
    }
}

/// Encodes a request; `None` if it cannot be forwarded.
pub(crate) fn encode_request(request: &Request) -> Option<Bytes> {
    let operation = match &request.body {
        Body::Write(command) => Operation::Write(command.clone()),
        Body::Read(StateQuery::Service(query)) => {
            Operation::Read { query: query.clone(), serializable: request.is_weak() }
        }
        _ => return None,
    };
    operation.encode(&Envelope { caller: encode_caller(&request.caller), ..request.envelope() })
}

fn encode_caller(caller: &Caller) -> Bytes {
    match caller {
        Caller::Anonymous => Bytes::new(),
        Caller::User { name, .. } => name.clone(),
        Caller::Node => Bytes::from_static(NODE),
    }
}

fn decode_caller(caller: Bytes) -> Caller {
    match &*caller {
        [] => Caller::Anonymous,
        NODE => Caller::Node,
        // Its rights are checked already.
        _ => Caller::User { name: caller, since: u64::MAX },
    }
}

/// The inverse of [`encode_request`].
pub(crate) fn decode_request(body: &Bytes) -> Result<Request, CodecError> {
    if body.len() > ENTRY_BYTES_MAX {
        let (what, got) = ("length of a forwarded request", body.len() as u64);
        return Err(CodecError::Invalid { what, got });
    }
    let (envelope, operation) = Operation::decode(body)?;
    let (consistency, body) = match operation {
        Operation::Write(command) => (Level::Linearizable, Body::Write(command)),
        Operation::Read { query, serializable } => {
            let level = if serializable { Level::Serializable } else { Level::Linearizable };
            (level, Body::Read(query.into()))
        }
    };
    let Envelope { keyspace, caller, auth_revision, wall_ms, sequence, extension, .. } = envelope;
    let (caller, auth_revision) = (decode_caller(caller), Some(auth_revision));
    let lease_keys = <[u8; 8]>::try_from(&extension[..]).ok().map(u64::from_le_bytes);
    let from = None;
    Ok(Request {
        caller,
        keyspace,
        consistency,
        sequence,
        wall_ms,
        from,
        auth_revision,
        lease_keys,
        body,
    })
}

/// The response to a forwarded request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RemoteAnswer {
    /// The term in which it was answered.
    pub(crate) term: u64,
    /// The responder's applied index. A revision is not enough: compaction changes responses without creating one.
    pub(crate) applied: Index,
    pub(crate) answer: Response,
}

impl RemoteAnswer {
    /// A rejection that neither read nor changed any state.
    pub(crate) const fn rejected(why: RequestError) -> Self {
        Self { term: 1, applied: Index::ZERO, answer: Response::Error(why) }
    }

    fn head(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u64(self.term);
        bytes.put_varint(self.applied.0);
        bytes
    }
}

pub(crate) fn encode_answer(remote: &RemoteAnswer) -> Bytes {
    let mut bytes = remote.head();
    match &remote.answer {
        Response::Service(answer) if answer.put(&mut bytes) => {}
        Response::Error(why) => return encode_error(remote, *why),
        _ => return encode_error(remote, RequestError::Elsewhere),
    }
    if bytes.len() > ANSWER_BYTES_MAX {
        encode_error(remote, RequestError::TooLarge)
    } else {
        bytes.into()
    }
}

fn encode_error(remote: &RemoteAnswer, why: RequestError) -> Bytes {
    let mut bytes = remote.head();
    bytes.put_u8(Answer::ERROR);
    bytes.put_u8(code_of(why));
    bytes.into()
}

/// The inverse of [`encode_answer`].
pub(crate) fn decode_answer(body: Bytes) -> Result<RemoteAnswer, CodecError> {
    let mut reader = Reader::new(body);
    let (term, applied) = (reader.u64()?, Index(reader.varint()?));
    let answer = match reader.u8()? {
        Answer::ERROR => Response::Error(error_of(reader.u8()?)?),
        kind => Response::Service(Answer::take(kind, &mut reader)?),
    };
    reader.finish().map(|()| RemoteAnswer { term, applied, answer })
}

/// All errors in the order of their wire codes, starting at 1.
const ERRORS: [RequestError; 22] = [
    RequestError::NoLeader,
    RequestError::LeaderChanged,
    RequestError::TimedOut,
    RequestError::TooManyRequests,
    RequestError::TooLarge,
    RequestError::NoSpace,
    RequestError::NoSuchKeyspace,
    RequestError::NotLeader,
    RequestError::BadTransferee,
    RequestError::AtRisk,
    RequestError::LearnerBehind,
    RequestError::Fixed,
    RequestError::Stopped,
    RequestError::SeveralShards,
    RequestError::Elsewhere,
    RequestError::LeaseIdTaken,
    RequestError::OutcomeLost,
    RequestError::RightsChanged,
    RequestError::Unauthenticated,
    RequestError::Denied,
    RequestError::TokenInvalid,
    RequestError::RightsUnconfirmed,
];

fn code_of(why: RequestError) -> u8 {
    let at = ERRORS.iter().position(|it| *it == why);
    at.and_then(|at| u8::try_from(at + 1).ok()).unwrap_or_default()
}

fn error_of(code: u8) -> Result<RequestError, CodecError> {
    let found = usize::from(code).checked_sub(1).and_then(|at| ERRORS.get(at));
    found.copied().ok_or(CodecError::Invalid { what: "code of a refusal", got: code.into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{KeyspaceId, Revision};
    use kv::command::{
        Alarm, AlarmKind, Command, KeyRange, LeaseStatus, OpReply, Put, RangeQuery, Reply, Txn,
        TxnOp,
    };
    use service::request::{LeaseQuery, Query};

    fn range() -> RangeQuery {
        RangeQuery { limit: 7, keys_only: true, ..RangeQuery::of(KeyRange::From("a".into())) }
    }

    #[test]
    fn what_is_asked_is_read_back() {
        let put = Put { key: "k".into(), value: None, lease: None, want_previous: true };
        let txn =
            Txn { compare: Vec::new(), success: vec![TxnOp::Range(range())], failure: Vec::new() };
        let caller = Caller::User { name: "ann".into(), since: u64::MAX };
        let new = |body| Request {
            auth_revision: Some(3),
            ..Request::new(caller.clone(), KeyspaceId(5), body)
        };
        let read = |query| new(Body::Read(query));
        let lease = |renew| StateQuery::Service(Query::Lease(LeaseQuery { id: -7, renew }));
        let keys = StateQuery::Service(Query::LeaseKeys(
            LeaseQuery { id: 8, renew: false },
            LeaseStatus::default(),
        ));
        let write = new(Body::Write(Command::Put(put).into()));
        for request in [
            Request { sequence: Some((7, 8)), wall_ms: 9, ..write.clone() },
            Request { caller: Caller::Anonymous, ..write },
            Request { caller: Caller::Node, ..read(lease(true)) },
            read(lease(false)),
            read(StateQuery::Service(Query::Leases)),
            read(StateQuery::Service(Query::Alarms)),
            read(keys),
            read(StateQuery::Service(Query::EndedLeases(vec![1, 2, 3]))),
            read(StateQuery::Service(Query::Kv(kv::command::Query::Range(range())))),
            read(StateQuery::Service(Query::Kv(kv::command::Query::Range(range()))))
                .with(Level::Serializable),
            read(StateQuery::Service(Query::Kv(kv::command::Query::Txn(txn))))
                .with(Level::Serializable),
        ] {
            assert!(is_remote_request(&request));
            let body = encode_request(&request).unwrap();
            assert_eq!(decode_request(&body), Ok(request));
            for cut in 0..body.len() {
                assert!(decode_request(&body.slice(..cut)).is_err(), "cut at {cut}");
            }
        }
        let status = new(Body::Status);
        assert_eq!((encode_request(&status), is_remote_request(&status)), (None, false));
    }

    #[test]
    fn so_is_what_is_answered() {
        let reply = Reply { revision: Revision(9), result: Ok(OpReply::Put { previous: None }) };
        let rejected = ERRORS.map(Response::Error);
        let status = LeaseStatus { ttl_s: 60, remaining_ms: 3 };
        let lease = Response::Service(Answer::Lease { status, keys: vec!["a".into(), "".into()] });
        let alarms =
            Response::Service(Answer::Alarms(vec![Alarm { member: 7, kind: AlarmKind::Corrupt }]));
        let asked = [
            Response::Service(Answer::Kv(reply)),
            lease,
            Response::Service(Answer::Leases(vec![5, 6])),
            alarms,
        ];
        let remote = |answer| RemoteAnswer { term: 3, applied: Index(300), answer };
        for answered in asked.into_iter().chain(rejected).map(remote) {
            let body = encode_answer(&answered);
            assert_eq!(decode_answer(body.clone()), Ok(answered));
            for cut in 0..body.len() {
                assert!(decode_answer(body.slice(..cut)).is_err(), "cut at {cut}");
            }
        }
        assert_eq!(
            decode_answer(encode_answer(&remote(Response::Done))),
            Ok(remote(Response::Error(RequestError::Elsewhere)))
        );
    }
}
