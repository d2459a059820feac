//! A decoder for Jute, the serialization format that ZooKeeper uses on the wire and on disk.
//! Numbers are big-endian. Strings and lists are prefixed with their length, where -1 means null.

use crate::path::Path;
use crate::response::Code;
use alloc::vec::Vec;
use bytes::{Buf, Bytes};

/// A Jute decoder, which wraps the bytes that have not been read yet.
#[derive(Clone, Copy, Debug)]
pub struct Input<S = Bytes>(pub S);

/// The reason why a field could not be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Malformed {
    /// The input ended in the middle of the field.
    Short,
    /// The field has a negative length.
    Length,
}

/// The underlying buffer of an [`Input`]. Strings read from a network frame share its buffer, while
/// strings read from a file are copied.
pub trait Source: Buf {
    /// The error returned when a field cannot be decoded.
    type Error: From<Malformed>;
}

impl Source for Bytes {
    type Error = Code;
}

impl Source for &[u8] {
    type Error = Malformed;
}

impl From<Malformed> for Code {
    fn from(_: Malformed) -> Self {
        Self::MarshallingError
    }
}

impl<S: Source> Input<S> {
    /// Reads a 32-bit integer.
    pub fn int(&mut self) -> Result<i32, S::Error> {
        Ok(self.0.try_get_i32().or(Err(Malformed::Short))?)
    }

    /// Reads a 64-bit integer.
    pub fn long(&mut self) -> Result<i64, S::Error> {
        Ok(self.0.try_get_i64().or(Err(Malformed::Short))?)
    }

    /// Reads a one-byte boolean.
    pub fn boolean(&mut self) -> Result<bool, S::Error> {
        Ok(self.0.try_get_u8().or(Err(Malformed::Short))? != 0)
    }

    /// Reads a byte buffer, returning `None` for null.
    pub fn buffer(&mut self) -> Result<Option<Bytes>, S::Error> {
        match self.int()? {
            -1 => Ok(None),
            ..0 => Err(Malformed::Length.into()),
            length if length as usize > self.0.remaining() => Err(Malformed::Short.into()),
            length => Ok(Some(self.0.copy_to_bytes(length as usize))),
        }
    }

    /// Reads a string, treating null as empty.
    pub fn string(&mut self) -> Result<Bytes, S::Error> {
        self.buffer().map(Option::unwrap_or_default)
    }

    /// Reads a znode path without validating it.
    pub fn path(&mut self) -> Result<Path, S::Error> {
        self.string().map(Path::from)
    }

    /// Reads a list. Memory is only allocated for items that are actually present, regardless of
    /// the declared count.
    pub fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, S::Error>,
    ) -> Result<Vec<T>, S::Error> {
        (0..self.int()?).map(|_| item(self)).collect()
    }
}
