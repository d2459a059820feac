//! Reads Jute, the encoding of ZooKeeper's frames and files: big-endian numbers, and strings and lists after their
//! length, where -1 is null.

use crate::path::Path;
use crate::response::Code;
use alloc::vec::Vec;
use bytes::{Buf, Bytes};

/// The bytes that have not been read yet.
#[derive(Clone, Copy, Debug)]
pub struct Input<S = Bytes>(pub S);

/// Why a field cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Malformed {
    /// The bytes end before it does.
    Short,
    /// Its length is negative.
    Length,
}

/// What an [`Input`] reads: a frame, which its strings share, or a file, from which they are copied.
pub trait Source: Buf {
    /// The error for a field that cannot be read.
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
    /// Four bytes.
    pub fn int(&mut self) -> Result<i32, S::Error> {
        Ok(self.0.try_get_i32().or(Err(Malformed::Short))?)
    }

    /// Eight bytes.
    pub fn long(&mut self) -> Result<i64, S::Error> {
        Ok(self.0.try_get_i64().or(Err(Malformed::Short))?)
    }

    /// One byte.
    pub fn boolean(&mut self) -> Result<bool, S::Error> {
        Ok(self.0.try_get_u8().or(Err(Malformed::Short))? != 0)
    }

    /// `None` is null.
    pub fn buffer(&mut self) -> Result<Option<Bytes>, S::Error> {
        match self.int()? {
            -1 => Ok(None),
            ..0 => Err(Malformed::Length.into()),
            length if length as usize > self.0.remaining() => Err(Malformed::Short.into()),
            length => Ok(Some(self.0.copy_to_bytes(length as usize))),
        }
    }

    /// Null is empty.
    pub fn string(&mut self) -> Result<Bytes, S::Error> {
        self.buffer().map(Option::unwrap_or_default)
    }

    /// A string that names a znode. It is not checked.
    pub fn path(&mut self) -> Result<Path, S::Error> {
        self.string().map(Path::from)
    }

    /// Allocates only for items that are there, whatever the count says.
    pub fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, S::Error>,
    ) -> Result<Vec<T>, S::Error> {
        (0..self.int()?).map(|_| item(self)).collect()
    }
}
