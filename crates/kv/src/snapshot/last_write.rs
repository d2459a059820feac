//! The snapshot encoding of leases and of each client's last write.
//!
//! ```text
//! lease     id i64 | seconds v, 2^40 more if it is fixed | clock from which it counts v
//! write     client u64 | sequence v | index v | flags u8: 1 reply follows, 2 user follows
//!           | user u64? | reply?
//! ```

use super::fields::{Read, read_flags};
use super::reply;
use crate::command::{ClientId, LeaseTime};
use crate::sequence::LastWrite;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Index;
use base::codec::{Reader, Writer};

/// Flags of a last write.
const REPLY: u8 = 1;
const USER: u8 = 2;

pub(super) fn write_lease(out: &mut Vec<u8>, lease: &LeaseTime) {
    out.put_u64(lease.id.cast_unsigned());
    out.put_varint(lease.marked_ttl());
    out.put_varint(lease.since);
}

pub(super) fn read_lease(reader: &mut Reader) -> Read<LeaseTime> {
    Ok(LeaseTime::read(reader.u64()?.cast_signed(), reader.varint()?, reader.varint()?))
}

pub(super) fn write_last_write(out: &mut Vec<u8>, last_write: &LastWrite) {
    let ClientId { user, id } = last_write.client;
    out.put_u64(id);
    out.put_varint(last_write.sequence);
    out.put_varint(last_write.index.0);
    let flags = if last_write.reply.is_some() { REPLY } else { 0 };
    if user == 0 {
        out.put_u8(flags);
    } else {
        out.put_u8(flags | USER);
        out.put_u64(user);
    }
    if let Some(reply) = &last_write.reply {
        reply::write(out, reply);
    }
}

pub(super) fn read_last_write(reader: &mut Reader) -> Read<LastWrite> {
    let (id, sequence, index) = (reader.u64()?, reader.varint()?, Index(reader.varint()?));
    let flags = read_flags(reader, REPLY | USER, "flags of a client")?;
    let user = if flags & USER != 0 { reader.u64()? } else { 0 };
    let reply = if flags & REPLY != 0 { Some(Arc::new(reply::read(reader)?)) } else { None };
    Ok(LastWrite { client: ClientId { user, id }, sequence, index, reply })
}
