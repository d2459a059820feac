//! Decodes commands. Mirrors `write` line by line.
//!
//! The input is untrusted. Counts are bounded by the remaining bytes, nesting is bounded by the limits, and any
//! undefined value is an error that names its field.

use super::{kind, put, query, span, target};
use crate::request::{
    AlarmChange, Command, Compact, Compare, CompareHow, CompareWith, DeleteRange, LeaseGrant,
    LeaseQuery, LeaseStatus, Put, Query, RangeQuery, Sort, SortTarget, Txn, TxnOp,
};
use alloc::vec::Vec;
use base::Revision;
use base::codec::Reader;
use base::limits::{SESSIONS_PER_ENTRY_MAX, TXN_DEPTH_MAX};
use model::codec::{Codec, Read, invalid, read_flags, read_list};
use model::{Alarm, KeyRange};

pub(super) fn command(reader: &mut Reader) -> Read<Command> {
    Ok(match reader.u8()? {
        kind::PUT => Command::Put(read_put(reader)?),
        kind::DELETE_RANGE => Command::DeleteRange(read_delete(reader)?),
        kind::TXN => Command::Txn(read_txn(reader, TXN_DEPTH_MAX)?),
        kind::COMPACT => Command::Compact(Compact {
            revision: Revision(reader.varint()?),
            physical: read_flags(reader, 1, "compaction flags")? != 0,
        }),
        kind::LEASE_GRANT => {
            Command::LeaseGrant(LeaseGrant { id: i64::take(reader)?, ttl_s: reader.varint()? })
        }
        kind::LEASE_REVOKE => Command::LeaseRevoke { id: i64::take(reader)? },
        kind::LEASE_EXPIRE => Command::LeaseExpire { ids: read_ids(reader)? },
        kind::ALARM => Command::Alarm(AlarmChange {
            alarm: Alarm::take(reader)?,
            raise: read_flags(reader, 1, "alarm flags")? != 0,
        }),
        kind::LEASE_RENEW => Command::LeaseRenew {
            new_leader: read_flags(reader, 1, "renewal flags")? != 0,
            ids: read_ids(reader)?,
        },
        other => return invalid("kind of command", other),
    })
}

pub(super) fn query(reader: &mut Reader) -> Read<Query> {
    Ok(match reader.u8()? {
        kind::RANGE => Query::Range(read_query(reader)?),
        kind::TXN => {
            let txn = read_txn(reader, TXN_DEPTH_MAX)?;
            if !txn.is_read() {
                return invalid("write in a query", kind::TXN);
            }
            Query::Txn(txn)
        }
        kind::LEASE => {
            let id = i64::take(reader)?;
            Query::Lease(LeaseQuery { id, renew: read_flags(reader, 1, "lease flags")? != 0 })
        }
        kind::LEASE_KEYS => {
            let id = i64::take(reader)?;
            let ttl_s = reader.varint()?;
            Query::LeaseKeys(id, LeaseStatus { ttl_s, remaining_ms: reader.varint()? })
        }
        kind::LEASES => Query::Leases,
        kind::ENDED_LEASES => Query::EndedLeases(Vec::take(reader)?),
        kind::ALARMS => Query::Alarms,
        kind::HASH_KV => Query::HashKv(reader.varint()?.checked_sub(1).map(Revision)),
        other => return invalid("kind of query", other),
    })
}

fn read_ids(reader: &mut Reader) -> Read<Vec<i64>> {
    let ids = Vec::take(reader)?;
    if ids.len() > SESSIONS_PER_ENTRY_MAX {
        return invalid("leases of one entry", ids.len() as u64);
    }
    Ok(ids)
}

fn read_put(reader: &mut Reader) -> Read<Put> {
    let key = reader.bytes()?;
    let flags = read_flags(reader, put::VALUE | put::LEASE | put::PREVIOUS, "put flags")?;
    Ok(Put {
        key,
        value: if flags & put::VALUE != 0 { Some(reader.bytes()?) } else { None },
        lease: if flags & put::LEASE != 0 { Some(i64::take(reader)?) } else { None },
        want_previous: flags & put::PREVIOUS != 0,
    })
}

fn read_delete(reader: &mut Reader) -> Read<DeleteRange> {
    Ok(DeleteRange {
        range: read_range(reader)?,
        want_previous: read_flags(reader, 1, "delete flags")? != 0,
    })
}

fn read_txn(reader: &mut Reader, depth: usize) -> Read<Txn> {
    let Some(deeper) = depth.checked_sub(1) else {
        return invalid("depth of transactions", TXN_DEPTH_MAX as u64 + 1);
    };
    Ok(Txn {
        compare: read_list(reader, read_compare)?,
        success: read_list(reader, |reader| read_op(reader, deeper))?,
        failure: read_list(reader, |reader| read_op(reader, deeper))?,
    })
}

fn read_op(reader: &mut Reader, depth: usize) -> Read<TxnOp> {
    Ok(match reader.u8()? {
        kind::PUT => TxnOp::Put(read_put(reader)?),
        kind::DELETE_RANGE => TxnOp::DeleteRange(read_delete(reader)?),
        kind::TXN => TxnOp::Txn(read_txn(reader, depth)?),
        kind::RANGE => TxnOp::Range(read_query(reader)?),
        other => return invalid("kind of operation", other),
    })
}

fn read_compare(reader: &mut Reader) -> Read<Compare> {
    Ok(Compare {
        range: read_range(reader)?,
        how: match reader.u8()? {
            0 => CompareHow::Equal,
            1 => CompareHow::Greater,
            2 => CompareHow::Less,
            3 => CompareHow::NotEqual,
            other => return invalid("comparison", other),
        },
        with: match reader.u8()? {
            target::VERSION => CompareWith::Version(i64::take(reader)?),
            target::CREATE => CompareWith::Create(i64::take(reader)?),
            target::MODIFIED => CompareWith::Modified(i64::take(reader)?),
            target::LEASE => CompareWith::Lease(i64::take(reader)?),
            target::VALUE => CompareWith::Value(reader.bytes()?),
            other => return invalid("target of a comparison", other),
        },
    })
}

pub(crate) fn read_range(reader: &mut Reader) -> Read<KeyRange> {
    Ok(match reader.u8()? {
        span::ONE => KeyRange::One(reader.bytes()?),
        span::SPAN => KeyRange::Span { start: reader.bytes()?, end: reader.bytes()? },
        span::FROM => KeyRange::From(reader.bytes()?),
        other => return invalid("kind of range", other),
    })
}

fn read_query(reader: &mut Reader) -> Read<RangeQuery> {
    let range = read_range(reader)?;
    let known = query::REVISION | query::KEYS_ONLY | query::COUNT_ONLY;
    let flags = read_flags(reader, known, "query flags")?;
    let dated = flags & query::REVISION != 0;
    Ok(RangeQuery {
        range,
        revision: if dated { Some(Revision(reader.varint()?)) } else { None },
        limit: reader.varint()?,
        sort: read_sort(reader)?,
        keys_only: flags & query::KEYS_ONLY != 0,
        count_only: flags & query::COUNT_ONLY != 0,
        modified: (reader.varint()?, reader.varint()?),
        create: (reader.varint()?, reader.varint()?),
        in_parts: false,
    })
}

fn read_sort(reader: &mut Reader) -> Read<Option<(SortTarget, Option<Sort>)>> {
    let Some(target) = reader.u8()?.checked_sub(1) else { return Ok(None) };
    let target = sort_target(target)?;
    let Some(order) = reader.u8()?.checked_sub(1) else { return Ok(Some((target, None))) };
    let sort = Sort { target: sort_target(order / 2)?, descending: order % 2 == 1 };
    Ok(Some((target, Some(sort))))
}

fn sort_target(number: u8) -> Read<SortTarget> {
    Ok(match number {
        0 => SortTarget::Key,
        1 => SortTarget::Version,
        2 => SortTarget::Create,
        3 => SortTarget::Modified,
        4 => SortTarget::Value,
        other => return invalid("target of a sort", other),
    })
}
