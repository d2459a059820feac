//! Low-level encoding and decoding of integers and byte strings. Integers are little-endian and
//! unaligned, and every length is checked before it is used.

use alloc::vec::Vec;
use bytes::{Buf, Bytes};
use core::fmt;

/// The reason why decoding failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CodecError {
    /// The input ended unexpectedly.
    Short {
        /// The number of bytes needed.
        wanted: usize,
        /// The number of bytes remaining.
        left: usize,
    },
    /// A field has a value that is not valid in any version of the format.
    Invalid {
        /// The name of the field.
        what: &'static str,
        /// The invalid value.
        got: u64,
    },
    /// There is trailing data after the last field.
    Trailing {
        /// The number of trailing bytes.
        left: usize,
    },
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short { wanted, left } => {
                write!(f, "unexpected end of data: needed {wanted} bytes, but only {left} remain")
            }
            Self::Invalid { what, got } => write!(f, "invalid {what}: {got}"),
            Self::Trailing { left } => write!(f, "unexpected trailing data ({left} bytes)"),
        }
    }
}

impl core::error::Error for CodecError {}

/// Appends encoded fields to a buffer. This is the counterpart of [`Reader`].
pub trait Writer {
    /// Appends one byte.
    fn put_u8(&mut self, value: u8);
    /// Appends a little-endian `u16`.
    fn put_u16(&mut self, value: u16);
    /// Appends a little-endian `u32`.
    fn put_u32(&mut self, value: u32);
    /// Appends a little-endian `u64`.
    fn put_u64(&mut self, value: u64);
    /// Appends an unsigned LEB128 varint, which takes 1 to 10 bytes.
    fn put_varint(&mut self, value: u64);
    /// Appends a byte string, prefixed with its length as a varint.
    fn put_bytes(&mut self, bytes: &[u8]);
}

impl Writer for Vec<u8> {
    #[inline]
    fn put_u8(&mut self, value: u8) {
        self.push(value);
    }
    #[inline]
    fn put_u16(&mut self, value: u16) {
        self.extend_from_slice(&value.to_le_bytes());
    }
    #[inline]
    fn put_u32(&mut self, value: u32) {
        self.extend_from_slice(&value.to_le_bytes());
    }
    #[inline]
    fn put_u64(&mut self, value: u64) {
        self.extend_from_slice(&value.to_le_bytes());
    }
    #[inline]
    fn put_varint(&mut self, mut value: u64) {
        if value < 0x80 {
            return self.push(value as u8);
        }
        while value >= 0x80 {
            self.push((value as u8) | 0x80);
            value >>= 7;
        }
        self.push(value as u8);
    }
    #[inline]
    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_varint(bytes.len() as u64);
        if bytes.len() > self.capacity() - self.len() {
            // Reserve a little extra. Otherwise a large value would fill the buffer exactly, and
            // the next field would double its size.
            self.reserve(bytes.len() + bytes.len() / 64);
        }
        self.extend_from_slice(bytes);
    }
}

/// Decodes fields from a reference-counted buffer.
///
/// Byte strings are returned as zero-copy slices of the buffer. Integers are read in place, which
/// avoids the cost of updating the reference count.
#[derive(Clone, Debug)]
pub struct Reader {
    whole: Bytes,
    /// The read position, which never exceeds `whole.len()`.
    at: usize,
}

impl Reader {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub const fn new(bytes: Bytes) -> Self {
        Self { whole: bytes, at: 0 }
    }

    /// Returns the number of unread bytes.
    #[must_use]
    #[inline]
    pub const fn left(&self) -> usize {
        self.whole.len().saturating_sub(self.at)
    }

    #[inline]
    fn ahead(&self) -> &[u8] {
        self.whole.get(self.at..).unwrap_or_default()
    }

    /// Reads the next `count` bytes.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<Bytes, CodecError> {
        let left = self.left();
        if count > left {
            return Err(CodecError::Short { wanted: count, left });
        }
        let from = self.at;
        self.at += count;
        Ok(self.whole.slice(from..self.at))
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        let short = CodecError::Short { wanted: N, left: self.left() };
        let array = *self.ahead().first_chunk::<N>().ok_or(short)?;
        self.at += N;
        Ok(array)
    }

    /// Reads one byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, CodecError> {
        self.array().map(u8::from_le_bytes)
    }
    /// Reads a little-endian `u16`.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, CodecError> {
        self.array().map(u16::from_le_bytes)
    }
    /// Reads a little-endian `u32`.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, CodecError> {
        self.array().map(u32::from_le_bytes)
    }
    /// Reads a little-endian `u64`.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, CodecError> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads an unsigned LEB128 varint. Overlong and overflowing encodings are rejected, so every
    /// number has exactly one encoding.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, CodecError> {
        match self.whole.get(self.at) {
            Some(byte) if *byte < 0x80 => {
                self.at += 1;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, CodecError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 || byte == 0 && shift > 0 {
                return Err(CodecError::Invalid { what: "varint byte", got: u64::from(byte) });
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(CodecError::Invalid { what: "varint", got: value })
    }

    /// Reads a byte string that is prefixed with its length as a varint.
    #[inline]
    pub fn bytes(&mut self) -> Result<Bytes, CodecError> {
        let length = self.varint()?;
        let count = usize::try_from(length)
            .map_err(|_| CodecError::Invalid { what: "length", got: length })?;
        self.take(count)
    }

    /// Reads all remaining bytes.
    pub fn rest(&mut self) -> Bytes {
        let mut rest = core::mem::take(&mut self.whole);
        rest.advance(core::mem::take(&mut self.at));
        rest
    }

    /// Finishes decoding, and fails if there are unread bytes.
    pub fn finish(self) -> Result<(), CodecError> {
        match self.left() {
            0 => Ok(()),
            left => Err(CodecError::Trailing { left }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_byte_strings_round_trip() {
        let numbers = [0, 1, 127, 128, 300, 1 << 20, u64::MAX >> 1, u64::MAX];
        let mut bytes = Vec::new();
        for number in numbers {
            bytes.put_varint(number);
            bytes.put_u64(number);
        }
        bytes.put_bytes(b"end");
        let mut reader = Reader::new(bytes.into());
        for number in numbers {
            assert_eq!((reader.varint(), reader.u64()), (Ok(number), Ok(number)));
        }
        assert_eq!(reader.bytes().as_deref(), Ok(&b"end"[..]));
        assert_eq!(reader.finish(), Ok(()));
    }

    #[test]
    fn a_field_after_a_large_value_does_not_double_the_buffer() {
        let mut bytes = Vec::new();
        bytes.put_bytes(&[9; 100_000]);
        bytes.put_u64(7);
        assert!(bytes.capacity() < 110_000, "{}", bytes.capacity());
    }

    #[test]
    fn truncated_input_is_rejected() {
        let mut whole = Vec::new();
        whole.put_u16(7);
        whole.put_bytes(&[9; 200]);
        for cut in 0..whole.len() {
            let mut reader = Reader::new(Bytes::copy_from_slice(&whole[..cut]));
            let read = reader.u16().and_then(|_| reader.bytes());
            assert!(
                matches!(read, Err(CodecError::Short { .. })),
                "truncated to {cut} bytes: {read:?}"
            );
        }
    }

    #[test]
    fn overlong_and_overflowing_varints_are_rejected() {
        for bad in [&[0x80, 0x00][..], &[0xff; 10][..], &[0x80; 11][..]] {
            let read = Reader::new(Bytes::copy_from_slice(bad)).varint();
            assert!(matches!(read, Err(CodecError::Invalid { .. })), "{bad:x?}: {read:?}");
        }
    }
}
