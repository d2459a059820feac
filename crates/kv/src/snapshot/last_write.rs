//! The snapshot encoding of leases and of each client's last write.
//!
//! ```text
//! lease     id i64 | seconds v, 2^40 more if it is fixed | clock from which it counts v
//! write     client u64 | sequence v | index v | 0, or 1 and the reply
//! ```

use super::fields::{Read, read_flags};
use super::reply;
use crate::command::LeaseTime;
use crate::sequence::LastWrite;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Index;
use base::codec::{Reader, Writer};

pub(super) fn write_lease(out: &mut Vec<u8>, lease: &LeaseTime) {
    out.put_u64(lease.id.cast_unsigned());
    out.put_varint(lease.marked_ttl());
    out.put_varint(lease.since);
}

pub(super) fn read_lease(reader: &mut Reader) -> Read<LeaseTime> {
    Ok(LeaseTime::read(reader.u64()?.cast_signed(), reader.varint()?, reader.varint()?))
}

pub(super) fn write_last_write(out: &mut Vec<u8>, last_write: &LastWrite) {
    out.put_u64(last_write.client);
    out.put_varint(last_write.sequence);
    out.put_varint(last_write.index.0);
    out.put_u8(u8::from(last_write.reply.is_some()));
    if let Some(reply) = &last_write.reply {
        reply::write(out, reply);
    }
}

pub(super) fn read_last_write(reader: &mut Reader) -> Read<LastWrite> {
    Ok(LastWrite {
        client: reader.u64()?,
        sequence: reader.varint()?,
        index: Index(reader.varint()?),
        reply: match read_flags(reader, 1, "mark of a reply")? {
            0 => None,
            _ => Some(Arc::new(reply::read(reader)?)),
        },
    })
}
