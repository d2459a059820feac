//! Encodes the fields that log entries, checkpoints and messages have in common.
//!
//! Input is untrusted: a count is bounded by the remaining bytes, and an undefined value is an error that names its field.

use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{CodecError, Reader, Writer};
use bytes::Bytes;

/// The result of decoding.
pub type Read<T> = Result<T, CodecError>;

/// A value with a binary encoding. Each value has exactly one.
pub trait Codec: Sized {
    /// Appends the encoding.
    fn put(&self, out: &mut Vec<u8>);

    /// The inverse of [`Codec::put`].
    fn take(reader: &mut Reader) -> Read<Self>;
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
