//! The wire encoding of commands, queries and responses that nodes forward to each other (docs/reference/formats.md).

use crate::counter::{Add, Count};
use crate::request::{Answer, Command, Envelope, LeaseQuery, Query};
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::{KeyspaceId, Revision};
use bytes::Bytes;
use kv::command::{LeaseStatus, OpReply, Reply, Txn, TxnOp};
use kv::snapshot::reply;

const WRITE: u8 = 1;
const RANGE: u8 = 2;
const TXN: u8 = 3;
const RENEW: u8 = 4;
const REMAINS: u8 = 5;
const LEASES: u8 = 6;
const LEASE_KEYS: u8 = 7;
const ENDED_LEASES: u8 = 8;
const ALARMS: u8 = 9;
const COUNT: u8 = 10;
const ADD: u8 = 11;
/// Flag: the read may be stale.
const SERIALIZABLE: u8 = 0x80;
/// Flag on lease and similar queries: an auth revision follows.
const CHECKED: u8 = 0x40;

const KV_ANSWER: u8 = 0;
const LEASE_ANSWER: u8 = 2;
const LEASES_ANSWER: u8 = 3;
const ALARMS_ANSWER: u8 = 4;
const COUNT_ANSWER: u8 = 5;

/// An operation that is forwarded to another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// A write.
    Write(Command),
    /// A read.
    Read {
        /// The query.
        query: Query,
        /// Whether the receiving node may answer from possibly stale local state.
        serializable: bool,
    },
}

impl Operation {
    /// Encodes the operation; `None` if it cannot be forwarded.
    #[must_use]
    pub fn encode(&self, envelope: &Envelope) -> Option<Bytes> {
        let (kind, command) = match self {
            Self::Write(Command::Etcd(command)) => (WRITE, command.clone()),
            Self::Write(Command::Counter(add)) => {
                let mut bytes = Vec::from([ADD]);
                bytes.put_bytes(&envelope.caller);
                bytes.extend_from_slice(&add.encode(envelope));
                return Some(bytes.into());
            }
            Self::Read { query: Query::Kv(query), serializable } => {
                let weak = if *serializable { SERIALIZABLE } else { 0 };
                let (kind, txn) = match query {
                    kv::command::Query::Txn(txn) => (TXN, txn.clone()),
                    kv::command::Query::Range(query) => {
                        let success = [TxnOp::Range(query.clone())].into();
                        (RANGE, Txn { compare: Vec::new(), success, failure: Vec::new() })
                    }
                };
                (kind | weak, kv::command::Command::Txn(txn))
            }
            Self::Read { query, .. } => return encode_query(envelope, query),
        };
        let mut bytes = Vec::from([kind]);
        bytes.extend_from_slice(&kv::encode::encode(envelope, &command));
        Some(bytes.into())
    }

    /// The inverse of [`Operation::encode`].
    pub fn decode(body: &Bytes) -> Result<(Envelope, Self), CodecError> {
        let mut reader = Reader::new(body.clone());
        let kind = reader.u8()?;
        if !matches!(kind & !SERIALIZABLE, WRITE | RANGE | TXN | ADD) {
            return decode_query(kind, reader);
        }
        if kind == ADD {
            let (caller, keyspace) = (reader.bytes()?, KeyspaceId(reader.u64()?));
            let add = Add(reader.u64()?.cast_signed());
            reader.finish()?;
            let envelope = Envelope { caller, keyspace, ..Envelope::default() };
            return Ok((envelope, Self::Write(Command::Counter(add))));
        }
        let (envelope, command) = kv::encode::decode(reader.rest())?;
        let invalid = CodecError::Invalid { what: "kind of forwarded request", got: kind.into() };
        let query = match (kind & !SERIALIZABLE, command) {
            (WRITE, command) => return Ok((envelope, Self::Write(Command::Etcd(command)))),
            (TXN, kv::command::Command::Txn(txn)) => kv::command::Query::Txn(txn),
            (RANGE, kv::command::Command::Txn(mut txn)) => match txn.success.pop() {
                Some(TxnOp::Range(query)) => kv::command::Query::Range(query),
                _ => return Err(invalid),
            },
            _ => return Err(invalid),
        };
        let serializable = kind & SERIALIZABLE != 0;
        Ok((envelope, Self::Read { query: Query::Kv(query), serializable }))
    }
}

impl Query {
    /// Whether a node other than the one that received the query may answer it.
    #[must_use]
    pub const fn can_be_forwarded(&self) -> bool {
        !matches!(self, Self::HashKv(_))
    }

    /// Appends a query that only the leader can answer.
    pub fn put_for_leader(&self, bytes: &mut Vec<u8>) {
        if let Self::Lease(request) = self {
            bytes.put_u64(request.id.cast_unsigned());
            bytes.put_u8(u8::from(request.renew));
        }
    }

    /// The inverse of [`Query::put_for_leader`].
    pub fn take_for_leader(reader: &mut Reader) -> Result<Self, CodecError> {
        let (id, renew) = (reader.u64()?.cast_signed(), reader.u8()? != 0);
        Ok(Self::Lease(LeaseQuery { id, renew }))
    }
}

/// Layout: kind, keyspace, caller, auth revision if `CHECKED`, ids.
fn encode_query(envelope: &Envelope, query: &Query) -> Option<Bytes> {
    let (kind, ids) = match query {
        Query::Lease(request) => {
            (if request.renew { RENEW } else { REMAINS }, core::slice::from_ref(&request.id))
        }
        Query::Leases => (LEASES, [].as_slice()),
        Query::Alarms => (ALARMS, [].as_slice()),
        Query::LeaseKeys(request, _) => (LEASE_KEYS, core::slice::from_ref(&request.id)),
        Query::EndedLeases(ids) => (ENDED_LEASES, ids.as_slice()),
        Query::Count => (COUNT, [].as_slice()),
        Query::Kv(_) | Query::HashKv(_) => return None,
    };
    let checked = envelope.auth_revision > 0;
    let mut bytes = Vec::from([if checked { kind | CHECKED } else { kind }]);
    bytes.put_varint(envelope.keyspace.0);
    bytes.put_bytes(&envelope.caller);
    if checked {
        bytes.put_varint(envelope.auth_revision);
    }
    put_ids(&mut bytes, ids);
    Some(bytes.into())
}

fn decode_query(kind: u8, mut reader: Reader) -> Result<(Envelope, Operation), CodecError> {
    let keyspace = KeyspaceId(reader.varint()?);
    let caller = reader.bytes()?;
    let auth_revision = if kind & CHECKED != 0 { reader.varint()? } else { 0 };
    let kind = kind & !CHECKED;
    let ids = take_ids(&mut reader)?;
    reader.finish()?;
    let lease = |id: i64, renew| LeaseQuery { id, renew };
    let query = match (kind, ids.as_slice()) {
        (ENDED_LEASES, _) => Query::EndedLeases(ids),
        (RENEW, [id]) => Query::Lease(lease(*id, true)),
        (REMAINS, [id]) => Query::Lease(lease(*id, false)),
        (LEASE_KEYS, [id]) => Query::LeaseKeys(lease(*id, false), LeaseStatus::default()),
        (LEASES, []) => Query::Leases,
        (ALARMS, []) => Query::Alarms,
        (COUNT, []) => Query::Count,
        _ => {
            let what = "kind of forwarded request";
            return Err(CodecError::Invalid { what, got: kind.into() });
        }
    };
    let envelope = Envelope { keyspace, caller, auth_revision, ..Envelope::default() };
    Ok((envelope, Operation::Read { query, serializable: false }))
}

fn put_ids(bytes: &mut Vec<u8>, ids: &[i64]) {
    bytes.put_varint(ids.len() as u64);
    ids.iter().for_each(|id| bytes.put_u64(id.cast_unsigned()));
}

fn take_ids(reader: &mut Reader) -> Result<Vec<i64>, CodecError> {
    let count = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
    let wanted = count.saturating_mul(size_of::<i64>());
    if wanted > reader.left() {
        return Err(CodecError::Short { wanted, left: reader.left() });
    }
    (0..count).map(|_| reader.u64().map(u64::cast_signed)).collect()
}

impl Answer {
    /// The kind byte that is reserved for node-level errors.
    pub const ERROR: u8 = 1;

    /// Appends the kind byte and the response. Returns `false` if it cannot be sent to another node.
    #[must_use]
    pub fn put(&self, bytes: &mut Vec<u8>) -> bool {
        match self {
            Self::Kv(answered) => {
                bytes.put_u8(KV_ANSWER);
                reply::write(bytes, answered);
            }
            Self::Lease { status, keys } => {
                bytes.put_u8(LEASE_ANSWER);
                bytes.put_varint(status.ttl_s);
                bytes.put_varint(status.remaining_ms);
                bytes.put_varint(keys.len() as u64);
                keys.iter().for_each(|key| bytes.put_bytes(key));
            }
            Self::Leases(ids) => {
                bytes.put_u8(LEASES_ANSWER);
                put_ids(bytes, ids);
            }
            Self::Alarms(alarms) => {
                bytes.put_u8(ALARMS_ANSWER);
                let result = Ok(OpReply::Alarm(alarms.clone()));
                reply::write(bytes, &Reply { revision: Revision::ZERO, result });
            }
            Self::Count(Count { revision, sum }) => {
                bytes.put_u8(COUNT_ANSWER);
                bytes.put_u64(revision.0);
                bytes.put_u64(sum.cast_unsigned());
            }
            Self::Scan(_) | Self::HashKv { .. } => return false,
        }
        true
    }

    /// The inverse of [`Answer::put`]. The caller has already read the kind byte.
    pub fn take(kind: u8, reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(match kind {
            KV_ANSWER => Self::Kv(reply::read(reader)?),
            LEASES_ANSWER => Self::Leases(take_ids(reader)?),
            ALARMS_ANSWER => match reply::read(reader)?.result {
                Ok(OpReply::Alarm(alarms)) => Self::Alarms(alarms),
                _ => return Err(CodecError::Invalid { what: "list of alarms", got: 0 }),
            },
            LEASE_ANSWER => {
                let status =
                    LeaseStatus { ttl_s: reader.varint()?, remaining_ms: reader.varint()? };
                let count = reader.varint()?;
                // Each key has a length prefix, so a bogus count fails when the input runs out.
                let keys = (0..count).map(|_| reader.bytes()).collect::<Result<_, _>>()?;
                Self::Lease { status, keys }
            }
            COUNT_ANSWER => {
                let (revision, sum) = (Revision(reader.u64()?), reader.u64()?.cast_signed());
                Self::Count(Count { revision, sum })
            }
            got => return Err(CodecError::Invalid { what: "kind of answer", got: got.into() }),
        })
    }

    /// Appends the answer to a query that only the leader can answer.
    pub fn put_of_leader(&self, bytes: &mut Vec<u8>) {
        if let Self::Lease { status, .. } = self {
            bytes.put_u64(status.ttl_s);
            bytes.put_u64(status.remaining_ms);
        }
    }

    /// The inverse of [`Answer::put_of_leader`].
    pub fn take_of_leader(reader: &mut Reader) -> Result<Self, CodecError> {
        let status = LeaseStatus { ttl_s: reader.u64()?, remaining_ms: reader.u64()? };
        Ok(Self::Lease { status, keys: Vec::new() })
    }
}
