//! The binary encoding of responses, which are cached for retries or sent to other nodes, and of
//! changes, which are sent to relayed watches.
//!
//! ```text
//! response  revision v | 0 and error u8, number v? | 1 and a result
//! result    1 range: n v, n pairs, more u8, count v
//!           2 put: 0 or 1 u8 and the previous pair
//!           3 delete: deleted v, n v, n pairs
//!           4 transaction: succeeded u8, n v, n results
//!           5 compaction | 6 grant: lease i64, seconds v | 7 revoke
//!           8 expiry: n v, n leases i64 | 9 alarm: n v, n alarms | 10 renewal
//!           11 lease: seconds v, remaining ms v, n v, n keys b | 12 leases: n v, n i64
//!           13 alarms: n v, n alarms | 14 hash: u64, revision v, compacted + 1 v
//! pair      key b | create v | modified v | version v | lease i64 | value b | extension b
//! alarm     member v | kind u8
//! change    flags u8: 1 deleted, 2 previous pair follows | pair | pair?
//! ```

use super::{OpResult, Response, TxnResult};
use crate::error::KvError;
use crate::read::range::RangeResult;
use crate::request::LeaseStatus;
use crate::request::encode::{PlusOne, write_tagged};
use crate::store::Change;
use crate::store::pair::{KeyValue, Pair};
use alloc::vec::Vec;
use base::codec::{
    Codec, Format, Read, Reader, Varint, Writer, invalid, read_flags, read_list, write_list,
};
use base::limits::TXN_DEPTH_MAX;
use base::{Revision, record, variants};
use bytes::Bytes;

/// The tag of a range result.
pub(super) const RANGE: u8 = 1;

impl Codec for Response {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(self.revision.0);
        out.put_u8(u8::from(self.result.is_ok()));
        match &self.result {
            Ok(result) => write_result(out, result),
            Err(why) => why.put(out),
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let revision = Revision(reader.varint()?);
        let result = match read_flags(reader, 1, "command result")? {
            0 => Err(KvError::take(reader)?),
            // Allow one extra level for the operations of the innermost transaction.
            _ => Ok(read_result(reader, TXN_DEPTH_MAX + 1)?),
        };
        Ok(Self { revision, result })
    }
}

impl Codec for Change {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(self.deleted) | u8::from(self.previous.is_some()) << 1);
        for pair in core::iter::once(&self.kv).chain(&self.previous) {
            KeyValue::from(pair.clone()).put(out);
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let flags = read_flags(reader, 0b11, "change flags")?;
        let kv = KeyValue::take(reader)?;
        let deleted = flags & 1 != 0;
        let kv = if deleted { Pair::deletion(&kv.key, kv.modified, 0) } else { kv.into() };
        let previous = (flags & 2 != 0).then(|| KeyValue::take(reader)).transpose()?;
        Ok(Self { kv, deleted, previous: previous.map(Pair::from) })
    }
}

fn write_result(out: &mut Vec<u8>, result: &OpResult) {
    match result {
        OpResult::Range(range) => write_tagged(out, RANGE, range),
        OpResult::Put { previous } => write_tagged(out, 2, previous),
        OpResult::DeleteRange { deleted, previous } => {
            write_tagged(out, 3, deleted);
            previous.put(out);
        }
        OpResult::Txn(TxnResult { succeeded, results }) => {
            write_tagged(out, 4, succeeded);
            write_list(out, results.iter(), write_result);
        }
        OpResult::Compact => out.put_u8(5),
        OpResult::LeaseGrant { id, ttl_s } => {
            write_tagged(out, 6, id);
            out.put_varint(*ttl_s);
        }
        OpResult::LeaseRevoke => out.put_u8(7),
        OpResult::LeaseExpire { ended } => write_tagged(out, 8, ended),
        OpResult::Alarm(alarms) => write_tagged(out, 9, alarms),
        OpResult::LeaseRenew => out.put_u8(10),
        // A node sends a scan with a `ScanEncoder`, which produces the same bytes in parts.
        OpResult::Scan(scan) => {
            let kvs = scan.clone().next_part(u64::MAX);
            base::invariant!(I197, kvs.is_ok(), "a scan's values must be in memory to be encoded");
            let kvs = kvs.unwrap_or_default();
            write_tagged(out, RANGE, &RangeResult { kvs, more: scan.more(), count: scan.count() });
        }
        OpResult::Lease { status, keys } => {
            write_tagged(out, 11, status);
            keys.put(out);
        }
        OpResult::Leases(ids) => write_tagged(out, 12, ids),
        OpResult::Alarms(alarms) => write_tagged(out, 13, alarms),
        OpResult::HashKv { hash, at, compacted } => {
            out.put_u8(14);
            out.put_u64(*hash);
            out.put_varint(at.0);
            PlusOne::put(compacted, out);
        }
    }
}

/// Decodes a result. This is written by hand because it has to track the nesting depth.
fn read_result(reader: &mut Reader, depth: usize) -> Read<OpResult> {
    let Some(deeper) = depth.checked_sub(1) else {
        return invalid("result depth", TXN_DEPTH_MAX as u64 + 2);
    };
    Ok(match reader.u8()? {
        RANGE => OpResult::Range(RangeResult::take(reader)?),
        2 => OpResult::Put { previous: Codec::take(reader)? },
        3 => OpResult::DeleteRange { deleted: reader.varint()?, previous: Vec::take(reader)? },
        4 => OpResult::Txn(TxnResult {
            succeeded: read_flags(reader, 1, "transaction success flag")? != 0,
            results: read_list(reader, |reader| read_result(reader, deeper))?,
        }),
        5 => OpResult::Compact,
        6 => OpResult::LeaseGrant { id: reader.u64()?.cast_signed(), ttl_s: reader.varint()? },
        7 => OpResult::LeaseRevoke,
        8 => OpResult::LeaseExpire { ended: Vec::take(reader)? },
        9 => OpResult::Alarm(Vec::take(reader)?),
        10 => OpResult::LeaseRenew,
        11 => OpResult::Lease { status: LeaseStatus::take(reader)?, keys: Vec::take(reader)? },
        12 => OpResult::Leases(Vec::take(reader)?),
        13 => OpResult::Alarms(Vec::take(reader)?),
        14 => OpResult::HashKv {
            hash: reader.u64()?,
            at: Revision(reader.varint()?),
            compacted: PlusOne::take(reader)?,
        },
        other => return invalid("result kind", other),
    })
}

variants! {
    KvError {
        1 => EmptyKey,
        2 => KeyNotFound,
        3 => LeaseNotFound,
        4 => LeaseExists,
        5 => LeaseTtlTooLarge,
        6 => NoSpace,
        7 => Corrupt,
        8 => TxnTooExpensive,
        9 => RangeTooLarge,
        10 => TooManyOps,
        11 => DuplicateKey,
        12 => Compacted { oldest: Varint },
        13 => FutureRevision,
    }
}

record!(RangeResult { kvs, more, count });
record! {
    KeyValue { key: Copied, create: Varint, modified: Varint, version, lease, value: Copied, extension: Copied }
}

/// A byte string that is copied when decoded, because a slice would keep the entire chunk alive.
struct Copied;

impl Format<Bytes> for Copied {
    fn put(bytes: &Bytes, out: &mut Vec<u8>) {
        out.put_bytes(bytes);
    }

    fn take(reader: &mut Reader) -> Read<Bytes> {
        Ok(Bytes::copy_from_slice(&reader.bytes()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a checkpoint could not be restored if it contained the cached response to
    /// an idempotent transaction of maximum depth.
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
