//! The encoding of responses that are cached for retries or sent to another node, and of changes for relayed watches.
//!
//! ```text
//! response  revision v | 0 and why u8, number v? | 1 and a result
//! result    1 range: n v, n pairs, more u8, count v
//!           2 put: 0 or 1 u8 and the pair before
//!           3 delete: deleted v, n v, n pairs
//!           4 transaction: succeeded u8, n v, n results
//!           5 compaction | 6 grant: lease i64, seconds v | 7 revoke
//!           8 expiry: n v, n leases i64 | 9 alarm: n v, n alarms | 10 renewal
//!           11 lease: seconds v, remaining ms v, n v, n keys b | 12 leases: n v, n i64
//!           13 alarms: n v, n alarms | 14 hash: u64, revision v, compacted + 1 v
//! pair      key b | create v | modified v | version v | lease i64 | value b | extension b
//! alarm     member v | kind u8
//! change    flags u8: 1 deleted, 2 the pair before follows | pair | pair?
//! ```

use super::{OpResult, Response, TxnResult};
use crate::error::KvError;
use crate::read::range::RangeResult;
use crate::request::LeaseStatus;
use crate::store::Change;
use crate::store::pair::{KeyValue, Pair};
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Reader, Writer};
use base::limits::TXN_DEPTH_MAX;
use bytes::Bytes;
use model::codec::{Codec, Read, invalid, read_flags, read_list, write_list};

impl Codec for Response {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(self.revision.0);
        out.put_u8(u8::from(self.result.is_ok()));
        match &self.result {
            Ok(result) => write_result(out, result),
            Err(why) => write_error(out, *why),
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let revision = Revision(reader.varint()?);
        let result = match read_flags(reader, 1, "result of a command")? {
            0 => Err(read_error(reader)?),
            // The operations of the innermost transaction are one level deeper.
            _ => Ok(read_result(reader, TXN_DEPTH_MAX + 1)?),
        };
        Ok(Self { revision, result })
    }
}

impl Codec for Change {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(self.deleted) | u8::from(self.previous.is_some()) << 1);
        for pair in core::iter::once(&self.kv).chain(&self.previous) {
            write_pair(out, &pair.clone().into());
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let flags = read_flags(reader, 0b11, "flags of a change")?;
        let kv = read_pair(reader)?;
        let deleted = flags & 1 != 0;
        let kv = if deleted { Pair::deletion(&kv.key, kv.modified, 0) } else { kv.into() };
        let previous = (flags & 2 != 0).then(|| read_pair(reader)).transpose()?;
        Ok(Self { kv, deleted, previous: previous.map(Pair::from) })
    }
}

fn write_result(out: &mut Vec<u8>, result: &OpResult) {
    match result {
        OpResult::Range(range) => {
            out.put_u8(1);
            write_list(out, range.kvs.iter(), write_pair);
            out.put_u8(u8::from(range.more));
            out.put_varint(range.count);
        }
        OpResult::Put { previous } => {
            out.put_u8(2);
            write_list(out, previous.iter(), write_pair);
        }
        OpResult::DeleteRange { deleted, previous } => {
            out.put_u8(3);
            out.put_varint(*deleted);
            write_list(out, previous.iter(), write_pair);
        }
        OpResult::Txn(TxnResult { succeeded, results }) => {
            out.put_u8(4);
            out.put_u8(u8::from(*succeeded));
            write_list(out, results.iter(), write_result);
        }
        OpResult::Compact => out.put_u8(5),
        OpResult::LeaseGrant { id, ttl_s } => {
            out.put_u8(6);
            out.put_u64(id.cast_unsigned());
            out.put_varint(*ttl_s);
        }
        OpResult::LeaseRevoke => out.put_u8(7),
        OpResult::LeaseExpire { ended } => {
            out.put_u8(8);
            ended.put(out);
        }
        OpResult::Alarm(alarms) => {
            out.put_u8(9);
            alarms.put(out);
        }
        OpResult::LeaseRenew => out.put_u8(10),
        // Other nodes never ask for parts, so this does not occur between them.
        OpResult::Scan(scan) => {
            let kvs = scan.clone().next_part(u64::MAX);
            base::invariant!(I197, kvs.is_ok(), "a scan is encoded");
            let kvs = kvs.unwrap_or_default();
            let more = scan.more();
            let count = scan.count();
            write_result(out, &OpResult::Range(RangeResult { kvs, more, count }));
        }
        OpResult::Lease { status, keys } => {
            out.put_u8(11);
            out.put_varint(status.ttl_s);
            out.put_varint(status.remaining_ms);
            write_list(out, keys.iter(), |out, key| out.put_bytes(key));
        }
        OpResult::Leases(ids) => {
            out.put_u8(12);
            ids.put(out);
        }
        OpResult::Alarms(alarms) => {
            out.put_u8(13);
            alarms.put(out);
        }
        OpResult::HashKv { hash, at, compacted } => {
            out.put_u8(14);
            out.put_u64(*hash);
            out.put_varint(at.0);
            out.put_varint(compacted.map_or(0, |it| it.next().0));
        }
    }
}

fn read_result(reader: &mut Reader, depth: usize) -> Read<OpResult> {
    let Some(deeper) = depth.checked_sub(1) else {
        return invalid("depth of results", TXN_DEPTH_MAX as u64 + 2);
    };
    Ok(match reader.u8()? {
        1 => OpResult::Range(RangeResult {
            kvs: read_list(reader, read_pair)?,
            more: read_flags(reader, 1, "mark of more")? != 0,
            count: reader.varint()?,
        }),
        2 => {
            let mut previous = read_list(reader, read_pair)?;
            if previous.len() > 1 {
                return invalid("pairs before a put", previous.len() as u64);
            }
            OpResult::Put { previous: previous.pop() }
        }
        3 => OpResult::DeleteRange {
            deleted: reader.varint()?,
            previous: read_list(reader, read_pair)?,
        },
        4 => OpResult::Txn(TxnResult {
            succeeded: read_flags(reader, 1, "mark of success")? != 0,
            results: read_list(reader, |reader| read_result(reader, deeper))?,
        }),
        5 => OpResult::Compact,
        6 => OpResult::LeaseGrant { id: reader.u64()?.cast_signed(), ttl_s: reader.varint()? },
        7 => OpResult::LeaseRevoke,
        8 => OpResult::LeaseExpire { ended: Vec::take(reader)? },
        9 => OpResult::Alarm(Vec::take(reader)?),
        10 => OpResult::LeaseRenew,
        11 => OpResult::Lease {
            status: LeaseStatus { ttl_s: reader.varint()?, remaining_ms: reader.varint()? },
            keys: read_list(reader, Reader::bytes)?,
        },
        12 => OpResult::Leases(Vec::take(reader)?),
        13 => OpResult::Alarms(Vec::take(reader)?),
        14 => OpResult::HashKv {
            hash: reader.u64()?,
            at: Revision(reader.varint()?),
            compacted: reader.varint()?.checked_sub(1).map(Revision),
        },
        other => return invalid("kind of result", other),
    })
}

fn write_error(out: &mut Vec<u8>, why: KvError) {
    let (kind, number) = match why {
        KvError::EmptyKey => (1, None),
        KvError::KeyNotFound => (2, None),
        KvError::LeaseNotFound => (3, None),
        KvError::LeaseExists => (4, None),
        KvError::LeaseTtlTooLarge => (5, None),
        KvError::NoSpace => (6, None),
        KvError::Corrupt => (7, None),
        KvError::TooManyOps => (10, None),
        KvError::TxnTooCostly => (8, None),
        KvError::RangeTooLarge => (9, None),
        KvError::DuplicateKey => (11, None),
        KvError::Compacted { oldest } => (12, Some(oldest.0)),
        KvError::FutureRevision => (13, None),
    };
    out.put_u8(kind);
    number.into_iter().for_each(|number| out.put_varint(number));
}

fn read_error(reader: &mut Reader) -> Read<KvError> {
    Ok(match reader.u8()? {
        1 => KvError::EmptyKey,
        2 => KvError::KeyNotFound,
        3 => KvError::LeaseNotFound,
        4 => KvError::LeaseExists,
        5 => KvError::LeaseTtlTooLarge,
        6 => KvError::NoSpace,
        7 => KvError::Corrupt,
        10 => KvError::TooManyOps,
        8 => KvError::TxnTooCostly,
        9 => KvError::RangeTooLarge,
        11 => KvError::DuplicateKey,
        12 => KvError::Compacted { oldest: Revision(reader.varint()?) },
        13 => KvError::FutureRevision,
        other => return invalid("kind of error", other),
    })
}

fn write_pair(out: &mut Vec<u8>, kv: &KeyValue) {
    out.put_bytes(&kv.key);
    out.put_varint(kv.create.0);
    out.put_varint(kv.modified.0);
    out.put_varint(kv.version);
    out.put_u64(kv.lease.cast_unsigned());
    out.put_bytes(&kv.value);
    out.put_bytes(&kv.extension);
}

/// Copies the bytes, because a slice would keep the whole chunk alive.
fn read_pair(reader: &mut Reader) -> Read<KeyValue> {
    let copied = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
    Ok(KeyValue {
        key: copied(reader.bytes()?),
        create: Revision(reader.varint()?),
        modified: Revision(reader.varint()?),
        version: reader.varint()?,
        lease: reader.u64()?.cast_signed(),
        value: copied(reader.bytes()?),
        extension: copied(reader.bytes()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A checkpoint that had cached the response to a numbered transaction of the greatest depth could not be restored.
    #[test]
    fn response_to_the_deepest_valid_txn_round_trips() {
        for (depth, valid) in [(TXN_DEPTH_MAX, true), (TXN_DEPTH_MAX + 1, false)] {
            let nest =
                |inner, _| OpResult::Txn(TxnResult { succeeded: true, results: vec![inner] });
            let result = Ok((0..depth).fold(OpResult::Put { previous: None }, nest));
            let response = Response { revision: Revision(2), result };
            let mut bytes = Vec::new();
            response.put(&mut bytes);
            assert_eq!(
                Response::take(&mut Reader::new(bytes.into())).ok(),
                valid.then_some(response)
            );
        }
    }
}
