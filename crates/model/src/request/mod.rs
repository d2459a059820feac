//! What the requests of all data models have in common. It uses only `codec`.

pub(crate) mod envelope;
pub(crate) mod error;
pub(crate) mod key_range;
pub(crate) mod rights;
pub(crate) mod shards;

use crate::codec::{Codec, Read, invalid};
use alloc::vec::Vec;
use base::codec::{Reader, Writer};

/// The consistency level of a read, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Consistency {
    /// It sees the state that this node has applied, which may be stale.
    Serializable,
    /// It sees everything that was acknowledged before it began.
    Linearizable,
}

impl Codec for Consistency {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(*self as u8);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        match reader.u8()? {
            0 => Ok(Self::Serializable),
            1 => Ok(Self::Linearizable),
            other => invalid("consistency", other),
        }
    }
}
