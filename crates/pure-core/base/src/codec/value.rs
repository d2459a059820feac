//! The default encodings for numbers, strings and collections.
//!
//! Input is treated as untrusted. Item counts are checked against the remaining input before
//! anything is allocated, and an invalid value results in an error that names the field.

use super::buffer::{CodecError, Reader, Writer};
use crate::id::{
    ChunkId, ClusterId, ClusterIdentity, Era, GroupId, Incarnation, Index, KeyspaceId, Lsn, NodeId,
    Revision,
};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::net::{IpAddr, Ipv6Addr};

/// The result of decoding.
pub type Read<T> = Result<T, CodecError>;

/// A type with a canonical binary encoding, meaning that each value has exactly one encoding.
pub trait Codec: Sized {
    /// Appends the encoding of this value to `out`.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes a value that was encoded by [`Codec::put`].
    fn take(reader: &mut Reader) -> Read<Self>;

    /// Estimates the memory usage of the decoded value in bytes, which can be twenty times its
    /// encoded size. The estimate is computed from fixed constants, so it is the same in every
    /// build.
    fn footprint(&self) -> usize {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes.len().max(WORD_BYTES)
    }
}

/// The estimated memory usage of a number or an enum tag, in bytes.
pub const WORD_BYTES: usize = 8;
/// The estimated overhead of a string, list or map, which covers its pointers and the allocator's
/// bookkeeping.
const BUFFER_BYTES: usize = 32;
/// The estimated overhead of each item in a list.
const ITEM_BYTES: usize = 24;
/// The estimated size of a B-tree node. A node has capacity for eleven entries, and may be half
/// empty.
const MAP_NODE_BYTES: usize = 512;
const MAP_ENTRY_BYTES: usize = 48;

fn footprint_of_list<T: Codec>(items: &[T]) -> usize {
    BUFFER_BYTES + items.iter().map(|it| ITEM_BYTES + it.footprint()).sum::<usize>()
}

macro_rules! little_endian {
    ($($number:ident),*) => {$(
        impl Codec for $number {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }

            #[inline]
            fn take(reader: &mut Reader) -> Read<Self> {
                reader.array().map(Self::from_le_bytes)
            }

            fn footprint(&self) -> usize {
                WORD_BYTES
            }
        }
    )*};
}

little_endian!(u8, u16, u32, i32, i64);

impl Codec for u64 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(*self);
    }

    #[inline]
    fn take(reader: &mut Reader) -> Read<Self> {
        reader.varint()
    }

    fn footprint(&self) -> usize {
        WORD_BYTES
    }
}

crate::newtypes!(ChunkId, ClusterId, ClusterIdentity, Era, GroupId);
crate::newtypes!(Incarnation, Index, KeyspaceId, Lsn, NodeId);

impl Codec for bool {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(*self));
    }

    #[inline]
    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(read_flags(reader, 1, "boolean")? != 0)
    }

    fn footprint(&self) -> usize {
        WORD_BYTES
    }
}

impl Codec for Revision {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.0);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read_number(reader, "revision").map(Self)
    }

    fn footprint(&self) -> usize {
        WORD_BYTES
    }
}

/// Encodes `value` into a new buffer.
pub fn encode(value: &impl Codec) -> Bytes {
    let mut out = Vec::new();
    value.put(&mut out);
    out.into()
}

/// Decodes a value that occupies all of `bytes`.
pub fn decode<T: Codec>(bytes: &Bytes) -> Read<T> {
    let mut reader = Reader::new(bytes.clone());
    let value = T::take(&mut reader)?;
    reader.finish().map(|()| value)
}

/// The decoded value is a slice of the input, and keeps the whole input buffer alive. Copy it
/// before storing it.
impl Codec for Bytes {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.put_bytes(self);
    }

    #[inline]
    fn take(reader: &mut Reader) -> Read<Self> {
        reader.bytes()
    }

    fn footprint(&self) -> usize {
        BUFFER_BYTES + self.len()
    }
}

impl Codec for String {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_bytes(self.as_bytes());
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        str::from_utf8(&reader.bytes()?)
            .map(Self::from)
            .or_else(|why| invalid("text", why.valid_up_to() as u64))
    }

    fn footprint(&self) -> usize {
        BUFFER_BYTES + self.len()
    }
}

impl<const N: usize> Codec for [u8; N] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        reader.array()
    }
}

/// An IPv4 address is encoded as an IPv4-mapped IPv6 address.
impl Codec for IpAddr {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::V4(address) => address.to_ipv6_mapped().octets().put(out),
            Self::V6(address) => address.octets().put(out),
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(Ipv6Addr::from(<[u8; 16]>::take(reader)?).to_canonical())
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok((A::take(reader)?, B::take(reader)?))
    }

    fn footprint(&self) -> usize {
        self.0.footprint() + self.1.footprint()
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        write_list(out, self.iter(), |out, (key, value)| {
            key.put(out);
            value.put(out);
        });
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let entries: Vec<(K, V)> = Vec::take(reader)?;
        if !entries.is_sorted_by(|one, next| one.0 < next.0) {
            return invalid("map key order", entries.len() as u64);
        }
        Ok(entries.into_iter().collect())
    }

    fn footprint(&self) -> usize {
        let entry = |(key, value): (&K, &V)| MAP_ENTRY_BYTES + key.footprint() + value.footprint();
        let first_node = if self.is_empty() { 0 } else { MAP_NODE_BYTES };
        BUFFER_BYTES + first_node + self.iter().map(entry).sum::<usize>()
    }
}

macro_rules! pointers {
    ($($pointer:ident),*) => {$(
        impl<T: Codec> Codec for $pointer<T> {
            fn put(&self, out: &mut Vec<u8>) {
                T::put(self, out);
            }

            fn take(reader: &mut Reader) -> Read<Self> {
                T::take(reader).map(Self::new)
            }

            fn footprint(&self) -> usize {
                WORD_BYTES + T::footprint(self)
            }
        }
    )*};
}

pointers!(Box, Arc);

impl<T: Codec> Codec for Arc<[T]> {
    fn put(&self, out: &mut Vec<u8>) {
        write_list(out, self.iter(), |out, item| item.put(out));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Vec::take(reader).map(Self::from)
    }

    fn footprint(&self) -> usize {
        footprint_of_list(self)
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        write_list(out, self.iter(), |out, item| item.put(out));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read_list(reader, T::take)
    }

    fn footprint(&self) -> usize {
        footprint_of_list(self)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(self.is_some()));
        self.iter().for_each(|value| value.put(out));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        (read_flags(reader, 1, "option tag")? != 0).then(|| T::take(reader)).transpose()
    }

    fn footprint(&self) -> usize {
        WORD_BYTES + self.as_ref().map_or(0, T::footprint)
    }
}

/// The maximum value of a counter such as a revision. Clients see these values as signed integers,
/// and incrementing one must not overflow.
const NUMBER_MAX: u64 = i64::MAX as u64;

/// Returns the error for a field named `what` that has the invalid value `got`.
pub fn invalid<T>(what: &'static str, got: impl Into<u64>) -> Read<T> {
    Err(CodecError::Invalid { what, got: got.into() })
}

/// Reads an eight-byte counter, which must fit into an `i64`.
pub fn read_number(reader: &mut Reader, what: &'static str) -> Read<u64> {
    match reader.u64()? {
        number if number <= NUMBER_MAX => Ok(number),
        got => invalid(what, got),
    }
}

/// Returns `bit` if `is_set` is true, and zero otherwise.
#[must_use]
#[inline]
pub const fn flag(is_set: bool, bit: u8) -> u8 {
    if is_set { bit } else { 0 }
}

/// Reads a byte of flags, and fails if any bit outside `known` is set.
#[inline]
pub fn read_flags(reader: &mut Reader, known: u8, what: &'static str) -> Read<u8> {
    let flags = reader.u8()?;
    if flags & !known == 0 { Ok(flags) } else { invalid(what, flags) }
}

/// Reads a length-prefixed list. Each item must take at least one byte.
pub fn read_list<T>(
    reader: &mut Reader,
    mut item: impl FnMut(&mut Reader) -> Read<T>,
) -> Read<Vec<T>> {
    let count = reader.varint()?;
    let wanted = usize::try_from(count).unwrap_or(usize::MAX);
    if wanted > reader.left() {
        return Err(CodecError::Short { wanted, left: reader.left() });
    }
    (0..wanted).map(|_| item(reader)).collect()
}

/// Writes a length-prefixed list that [`read_list`] can decode.
pub fn write_list<T>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = T>,
    mut item: impl FnMut(&mut Vec<u8>, T),
) {
    out.put_varint(items.len() as u64);
    items.for_each(|it| item(out, it));
}
