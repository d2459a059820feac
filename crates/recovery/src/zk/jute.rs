//! Reads Jute, the encoding of ZooKeeper's files: big-endian numbers, and strings and lists after their length.

use super::error::{ZkError, check};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::{Buf, Bytes};
use zookeeper::Path;

/// The permissions, scheme and id of each entry. A scheme may be that of a plugin.
pub(super) type RawAcl = Arc<[(i32, Bytes, Bytes)]>;

/// The bytes that have not been read yet. What it returns is copied, so a file can be freed after it was read.
#[derive(Clone, Copy)]
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    /// The magic, version and database id with which a file begins.
    pub(super) fn header(&mut self, magic: [u8; 4]) -> Result<(), ZkError> {
        check(self.take(4)? == magic && self.int()? == 2, "its header")?;
        self.long().map(drop)
    }

    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], ZkError> {
        self.0.split_off(..length).ok_or(ZkError::Short)
    }

    pub(super) fn int(&mut self) -> Result<i32, ZkError> {
        self.0.try_get_i32().map_err(|_| ZkError::Short)
    }

    pub(super) fn long(&mut self) -> Result<i64, ZkError> {
        self.0.try_get_i64().map_err(|_| ZkError::Short)
    }

    /// `None` is null.
    pub(super) fn slice(&mut self) -> Result<Option<&'a [u8]>, ZkError> {
        match self.int()? {
            -1 => Ok(None),
            length => {
                let length = length.try_into().map_err(|_| ZkError::Damaged("a length"))?;
                self.take(length).map(Some)
            }
        }
    }

    pub(super) fn buffer(&mut self) -> Result<Option<Bytes>, ZkError> {
        Ok(self.slice()?.map(Bytes::copy_from_slice))
    }

    pub(super) fn string(&mut self) -> Result<Bytes, ZkError> {
        self.buffer().map(Option::unwrap_or_default)
    }

    /// ZooKeeper also calls the root "".
    pub(super) fn path(&mut self) -> Result<Path, ZkError> {
        self.string().map(|it| if it.is_empty() { "/".into() } else { it.into() })
    }

    pub(super) fn acl(&mut self) -> Result<RawAcl, ZkError> {
        Ok(self.list(|it| Ok((it.int()?, it.string()?, it.string()?)))?.into())
    }

    /// Allocates only for items that are there, whatever the count says.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, ZkError>,
    ) -> Result<Vec<T>, ZkError> {
        (0..self.int()?).map(|_| item(self)).collect()
    }
}
