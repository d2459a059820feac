//! The binary encoding of commands, for the log, and of queries, for other nodes.
//!
//! ```text
//! command   kind u8, then one of:
//! put       (kind 1)  key b | flags u8: 1 value follows, 2 lease follows,
//!           4 previous wanted | value b? | lease i64?
//! delete    (kind 2)  range | previous wanted u8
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
//! range     0 key b | 1 start b, end b | 2 start b        (first a u8)
//! query     range | flags u8: 1 revision follows, 2 keys only, 4 count only
//!           | revision v? | limit v | sort
//!           | modified low v, high v | create low v, high v
//! sort      0 | 1 + target u8, then 0 | 1 + 2 * target + descending   (each a u8)
//! ```
//!
//! `v` is a LEB128 number and `b` a byte string with a LEB128 length prefix. Other numbers are little-endian.
//! Transactions nest up to `TXN_DEPTH_MAX`.

pub(crate) mod read;
pub(crate) mod write;

use super::{Command, Query};
use alloc::vec::Vec;
use base::codec::Reader;
use model::codec::{Codec, Read};

impl Codec for Command {
    fn put(&self, out: &mut Vec<u8>) {
        write::command(out, self);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read::command(reader)
    }
}

impl Codec for Query {
    fn put(&self, out: &mut Vec<u8>) {
        write::query(out, self);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read::query(reader)
    }
}

/// Kinds of commands, queries and operations.
mod kind {
    pub(super) const PUT: u8 = 1;
    pub(super) const DELETE_RANGE: u8 = 2;
    pub(super) const TXN: u8 = 3;
    pub(super) const RANGE: u8 = 4;
    pub(super) const COMPACT: u8 = 5;
    pub(super) const LEASE_GRANT: u8 = 6;
    pub(super) const LEASE_REVOKE: u8 = 7;
    pub(super) const LEASE_EXPIRE: u8 = 8;
    pub(super) const ALARM: u8 = 9;
    pub(super) const LEASE_RENEW: u8 = 10;
    pub(super) const LEASE: u8 = 11;
    pub(super) const LEASE_KEYS: u8 = 12;
    pub(super) const LEASES: u8 = 13;
    pub(super) const ENDED_LEASES: u8 = 14;
    pub(super) const ALARMS: u8 = 15;
    pub(super) const HASH_KV: u8 = 16;
}

/// Kinds of ranges.
mod span {
    pub(super) const ONE: u8 = 0;
    pub(super) const SPAN: u8 = 1;
    pub(super) const FROM: u8 = 2;
}

/// Comparison targets.
mod target {
    pub(super) const VERSION: u8 = 0;
    pub(super) const CREATE: u8 = 1;
    pub(super) const MODIFIED: u8 = 2;
    pub(super) const VALUE: u8 = 3;
    pub(super) const LEASE: u8 = 4;
}

/// Flags of a put.
mod put {
    pub(super) const VALUE: u8 = 1;
    pub(super) const LEASE: u8 = 2;
    pub(super) const PREVIOUS: u8 = 4;
}

/// Flags of a query.
mod query {
    pub(super) const REVISION: u8 = 1;
    pub(super) const KEYS_ONLY: u8 = 2;
    pub(super) const COUNT_ONLY: u8 = 4;
}
