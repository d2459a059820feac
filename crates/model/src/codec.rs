//! Encodes the fields that log entries, checkpoints and messages have in common.
//!
//! Input is untrusted: a count is bounded by the remaining bytes, and an undefined value is an error that names its field.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{CodecError, Reader, Writer};
use bytes::Bytes;
use core::net::{IpAddr, Ipv6Addr};

/// The result of decoding.
pub type Read<T> = Result<T, CodecError>;

/// A value with a binary encoding. Each value has exactly one.
pub trait Codec: Sized {
    /// Appends the encoding.
    fn put(&self, out: &mut Vec<u8>);

    /// The inverse of [`Codec::put`].
    fn take(reader: &mut Reader) -> Read<Self>;
}

/// Implements [`Codec`] for a struct: its fields in this order.
#[macro_export]
macro_rules! record {
    ($type:ident { $($field:ident),* }) => {
        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut alloc::vec::Vec<u8>) {
                $($crate::codec::Codec::put(&self.$field, out);)*
            }

            fn take(reader: &mut base::codec::Reader) -> $crate::codec::Read<Self> {
                Ok(Self { $($field: $crate::codec::Codec::take(reader)?),* })
            }
        }
    };
}

/// Implements [`Codec`] for an enum: the tag of the variant, and then its fields in this order.
#[macro_export]
macro_rules! variants {
    ($type:ident { $($tag:literal => $name:ident $({ $($field:ident),* })? $(($($part:ident),*))?),* $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut alloc::vec::Vec<u8>) {
                match self {
                    $(Self::$name $({ $($field),* })? $(($($part),*))? => {
                        out.push($tag);
                        $($($crate::codec::Codec::put($field, out);)*)?
                        $($($crate::codec::Codec::put($part, out);)*)?
                    })*
                }
            }

            fn take(reader: &mut base::codec::Reader) -> $crate::codec::Read<Self> {
                match reader.u8()? {
                    $($tag => {
                        $($(let $field = $crate::codec::Codec::take(reader)?;)*)?
                        $($(let $part = $crate::codec::Codec::take(reader)?;)*)?
                        Ok(Self::$name $({ $($field),* })? $(($($part),*))?)
                    })*
                    other => $crate::codec::invalid(concat!("kind of ", stringify!($type)), other),
                }
            }
        }
    };
}

impl Codec for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.cast_unsigned());
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        reader.u64().map(u64::cast_signed)
    }
}

impl Codec for i32 {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32(self.cast_unsigned());
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        reader.u32().map(u32::cast_signed)
    }
}

impl Codec for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(*self);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        reader.varint()
    }
}

impl Codec for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(*self));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(read_flags(reader, 1, "boolean")? != 0)
    }
}

impl Codec for Revision {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.0);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read_number(reader, "revision").map(Self)
    }
}

/// The result is a slice of the input. Copy it before you keep it.
impl Codec for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_bytes(self);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        reader.bytes()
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
}

impl<const N: usize> Codec for [u8; N] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Self::try_from(&reader.take(N)?[..]).or_else(|_| invalid("array", N as u64))
    }
}

/// An IPv4 address is stored as the IPv6 address that it maps to.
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
            return invalid("order of a map", entries.len() as u64);
        }
        Ok(entries.into_iter().collect())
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
}

impl<T: Codec> Codec for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        write_list(out, self.iter(), |out, item| item.put(out));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        read_list(reader, T::take)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(self.is_some()));
        self.iter().for_each(|value| value.put(out));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        (read_flags(reader, 1, "mark of presence")? != 0).then(|| T::take(reader)).transpose()
    }
}

/// The maximum of a counter such as a revision: clients see it as a signed number, and incrementing it must not
/// overflow.
const NUMBER_MAX: u64 = i64::MAX as u64;

/// The error for a field that holds an undefined value.
pub fn invalid<T>(what: &'static str, got: impl Into<u64>) -> Read<T> {
    Err(CodecError::Invalid { what, got: got.into() })
}

/// Reads an eight-byte counter.
pub fn read_number(reader: &mut Reader, what: &'static str) -> Read<u64> {
    match reader.u64()? {
        number if number <= NUMBER_MAX => Ok(number),
        got => invalid(what, got),
    }
}

/// Reads a byte in which only the `known` bits may be set.
pub fn read_flags(reader: &mut Reader, known: u8, what: &'static str) -> Read<u8> {
    let flags = reader.u8()?;
    if flags & !known == 0 { Ok(flags) } else { invalid(what, flags) }
}

/// Reads a count-prefixed list. Each item takes at least one byte.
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

/// The inverse of [`read_list`].
pub fn write_list<T>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = T>,
    mut item: impl FnMut(&mut Vec<u8>, T),
) {
    out.put_varint(items.len() as u64);
    items.for_each(|it| item(out, it));
}
