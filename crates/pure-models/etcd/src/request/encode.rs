//! The binary encoding of commands, which are written to the log, and of queries, which are sent to
//! other nodes.
//!
//! ```text
//! command   kind u8, then one of:
//! put       (kind 1)  key b | flags u8: 1 value follows, 2 lease follows,
//!           4 return previous | value b? | lease i64?
//! delete    (kind 2)  range | return previous u8
//! txn       (kind 3)  n v, n compares | n v, n ops | n v, n ops
//! compact   (kind 5)  revision v | physical u8
//! grant     (kind 6)  lease i64 | seconds v
//! revoke    (kind 7)  lease i64
//! expire    (kind 8)  n v | n leases i64, n at most 500
//! alarm     (kind 9)  member v | kind u8: 1 no space, 2 corrupt | raise u8
//! renew     (kind 10) new leader u8 | n v | n leases i64
//!
//! op        kind u8: 1 and a put, 2 and a delete, 3 and a txn, or 4 and a query
//! compare   range | how u8 | target u8 | i64, or b for the value
//! range     0 key b | 1 start b, end b | 2 start b        (the tag is a u8)
//! query     range | flags u8: 1 revision follows, 2 keys only, 4 count only
//!           | revision v? | limit v | sort
//!           | modified low v, high v | create low v, high v
//! sort      0 | 1 + target u8, then 0 | 1 + 2 * target + descending   (each a u8)
//! ```
//!
//! `v` is a LEB128 varint and `b` is a byte string with a LEB128 length prefix. All other numbers
//! are little-endian. Transactions can be nested up to `TXN_DEPTH_MAX` levels deep.

use super::{
    AlarmChange, Command, Compact, Compare, CompareHow, CompareWith, DeleteRange, Delivery,
    LeaseGrant, LeaseStatus, Put, Query, RangeQuery, Sort, SortTarget, Txn, TxnOp,
};
use alloc::vec::Vec;
use base::codec::{
    Codec, Format, Read, Reader, Varint, Writer, flag, invalid, read_flags, read_list, write_list,
};
use base::limits::{SESSIONS_PER_ENTRY_MAX, TXN_DEPTH_MAX};
use base::{Revision, record, variants};
use model::KeyRange;

variants! {
    Command {
        1 => Put(put),
        2 => DeleteRange(delete),
        3 => Txn(txn),
        5 => Compact(compact),
        6 => LeaseGrant(grant),
        7 => LeaseRevoke { id },
        8 => LeaseExpire { ids: LeasesOfEntry },
        9 => Alarm(change),
        10 => LeaseRenew { new_leader, ids: LeasesOfEntry },
    }
}

variants! {
    Query {
        3 => Txn(txn: ReadOnly),
        4 => Range(query),
        11 => Lease(query),
        12 => LeaseKeys(id, status),
        13 => Leases,
        14 => EndedLeases(ids),
        15 => Alarms,
        16 => HashKv(at: PlusOne),
        17 => LeaseTtl(id),
    }
}

record!(DeleteRange { range: EtcdRange, want_previous });
record!(Compact { revision: Varint, physical });
record!(LeaseGrant { id, ttl_s });
record!(LeaseStatus { ttl_s, remaining_ms });
record!(AlarmChange { alarm, raise });
record!(Compare { range: EtcdRange, how, with });
variants!(CompareHow { 0 => Equal, 1 => Greater, 2 => Less, 3 => NotEqual });
variants! {
    CompareWith { 0 => Version(it), 1 => Create(it), 2 => Modified(it), 3 => Value(it), 4 => Lease(it) }
}

/// The tags of transaction operations. Their codec is written by hand because the decoder has to
/// track the nesting depth.
mod kind {
    pub(super) const PUT: u8 = 1;
    pub(super) const DELETE_RANGE: u8 = 2;
    pub(super) const TXN: u8 = 3;
    pub(super) const RANGE: u8 = 4;
}

/// Flag bits for puts.
mod put {
    pub(super) const VALUE: u8 = 1;
    pub(super) const LEASE: u8 = 2;
    pub(super) const PREVIOUS: u8 = 4;
}

/// Flag bits for range queries.
mod query {
    pub(super) const REVISION: u8 = 1;
    pub(super) const KEYS_ONLY: u8 = 2;
    pub(super) const COUNT_ONLY: u8 = 4;
}

impl Codec for Put {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_bytes(&self.key);
        out.put_u8(
            flag(self.value.is_some(), put::VALUE)
                | flag(self.lease.is_some(), put::LEASE)
                | flag(self.want_previous, put::PREVIOUS),
        );
        if let Some(value) = &self.value {
            out.put_bytes(value);
        }
        if let Some(lease) = self.lease {
            out.put_u64(lease.cast_unsigned());
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let key = reader.bytes()?;
        let flags = read_flags(reader, put::VALUE | put::LEASE | put::PREVIOUS, "put flags")?;
        Ok(Self {
            key,
            value: if flags & put::VALUE != 0 { Some(reader.bytes()?) } else { None },
            lease: if flags & put::LEASE != 0 { Some(i64::take(reader)?) } else { None },
            want_previous: flags & put::PREVIOUS != 0,
        })
    }
}

impl Codec for Txn {
    fn put(&self, out: &mut Vec<u8>) {
        self.compare.put(out);
        write_list(out, self.success.iter(), write_op);
        write_list(out, self.failure.iter(), write_op);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read_txn(reader, TXN_DEPTH_MAX)
    }
}

fn write_op(out: &mut Vec<u8>, op: &TxnOp) {
    match op {
        TxnOp::Put(put) => write_tagged(out, kind::PUT, put),
        TxnOp::DeleteRange(delete) => write_tagged(out, kind::DELETE_RANGE, delete),
        TxnOp::Txn(txn) => write_tagged(out, kind::TXN, txn),
        TxnOp::Range(query) => write_tagged(out, kind::RANGE, query),
    }
}

/// Writes the tag and first field of an enum variant, for hand-written codecs.
pub(crate) fn write_tagged(out: &mut Vec<u8>, tag: u8, field: &impl Codec) {
    out.put_u8(tag);
    field.put(out);
}

fn read_txn(reader: &mut Reader, depth: usize) -> Read<Txn> {
    let Some(deeper) = depth.checked_sub(1) else {
        return invalid("transaction depth", TXN_DEPTH_MAX as u64 + 1);
    };
    Ok(Txn {
        compare: Vec::take(reader)?,
        success: read_list(reader, |reader| read_op(reader, deeper))?,
        failure: read_list(reader, |reader| read_op(reader, deeper))?,
    })
}

fn read_op(reader: &mut Reader, depth: usize) -> Read<TxnOp> {
    Ok(match reader.u8()? {
        kind::PUT => TxnOp::Put(Put::take(reader)?),
        kind::DELETE_RANGE => TxnOp::DeleteRange(DeleteRange::take(reader)?),
        kind::TXN => TxnOp::Txn(read_txn(reader, depth)?),
        kind::RANGE => TxnOp::Range(RangeQuery::take(reader)?),
        other => return invalid("operation kind", other),
    })
}

impl Codec for RangeQuery {
    fn put(&self, out: &mut Vec<u8>) {
        EtcdRange::put(&self.range, out);
        out.put_u8(
            flag(self.revision.is_some(), query::REVISION)
                | flag(self.keys_only, query::KEYS_ONLY)
                | flag(self.count_only, query::COUNT_ONLY),
        );
        if let Some(revision) = self.revision {
            out.put_varint(revision.0);
        }
        out.put_varint(self.limit);
        write_sort(out, self.sort);
        self.modified.put(out);
        self.create.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let range = EtcdRange::take(reader)?;
        let known = query::REVISION | query::KEYS_ONLY | query::COUNT_ONLY;
        let flags = read_flags(reader, known, "query flags")?;
        let dated = flags & query::REVISION != 0;
        Ok(Self {
            range,
            revision: if dated { Some(Revision(reader.varint()?)) } else { None },
            limit: reader.varint()?,
            sort: read_sort(reader)?,
            keys_only: flags & query::KEYS_ONLY != 0,
            count_only: flags & query::COUNT_ONLY != 0,
            modified: (reader.varint()?, reader.varint()?),
            create: (reader.varint()?, reader.varint()?),
            delivery: Delivery::Whole,
        })
    }
}

fn write_sort(out: &mut Vec<u8>, sort: Option<(SortTarget, Option<Sort>)>) {
    let Some((target, order)) = sort else { return out.put_u8(0) };
    out.put_u8(1 + target as u8);
    out.put_u8(order.map_or(0, |sort| 1 + 2 * sort.target as u8 + u8::from(sort.descending)));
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
        other => return invalid("sort target", other),
    })
}

/// The encoding of a key range in the etcd data model. Its tags are one lower than in the standard
/// encoding used by the other data models.
pub(crate) struct EtcdRange;

impl Format<KeyRange> for EtcdRange {
    fn put(range: &KeyRange, out: &mut Vec<u8>) {
        match range {
            KeyRange::One(key) => write_tagged(out, 0, key),
            KeyRange::Span { start, end } => {
                write_tagged(out, 1, start);
                end.put(out);
            }
            KeyRange::From(start) => write_tagged(out, 2, start),
        }
    }

    fn take(reader: &mut Reader) -> Read<KeyRange> {
        Ok(match reader.u8()? {
            0 => KeyRange::One(reader.bytes()?),
            1 => KeyRange::Span { start: reader.bytes()?, end: reader.bytes()? },
            2 => KeyRange::From(reader.bytes()?),
            other => return invalid("range kind", other),
        })
    }
}

/// The encoding of the list of leases that a single entry renews or expires.
struct LeasesOfEntry;

impl Format<Vec<i64>> for LeasesOfEntry {
    fn put(ids: &Vec<i64>, out: &mut Vec<u8>) {
        base::invariant!(I65, ids.len() <= SESSIONS_PER_ENTRY_MAX);
        ids.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Vec<i64>> {
        let ids = Vec::take(reader)?;
        if ids.len() > SESSIONS_PER_ENTRY_MAX {
            return invalid("lease count", ids.len() as u64);
        }
        Ok(ids)
    }
}

/// The encoding of a transaction in a query. Decoding fails if the transaction writes.
struct ReadOnly;

impl Format<Txn> for ReadOnly {
    fn put(txn: &Txn, out: &mut Vec<u8>) {
        txn.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Txn> {
        let txn = Txn::take(reader)?;
        if txn.is_read() { Ok(txn) } else { invalid("write in a query", kind::TXN) }
    }
}

/// Encodes an optional revision as the revision plus one, or zero for `None`.
pub(crate) struct PlusOne;

impl Format<Option<Revision>> for PlusOne {
    fn put(revision: &Option<Revision>, out: &mut Vec<u8>) {
        out.put_varint(revision.map_or(0, |it| it.0.saturating_add(1)));
    }

    fn take(reader: &mut Reader) -> Read<Option<Revision>> {
        Ok(reader.varint()?.checked_sub(1).map(Revision))
    }
}
