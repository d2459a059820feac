//! Decodes the Jute fields that appear only in ZooKeeper data files.

use super::error::{ZkError, check};
use alloc::sync::Arc;
use bytes::Bytes;
use zookeeper::Path;
use zookeeper::jute::{Input, Malformed};

/// The permissions, scheme and ID of each ACL entry. The scheme may come from a plugin.
pub(super) type RawAcl = Arc<[(i32, Bytes, Bytes)]>;

/// The unread part of a file. Decoded values are copied, so the file's buffer can be freed
/// afterward.
pub(super) type File<'a> = Input<&'a [u8]>;

impl From<Malformed> for ZkError {
    fn from(why: Malformed) -> Self {
        match why {
            Malformed::Short => Self::Short,
            Malformed::Length => Self::Damaged("a length field"),
        }
    }
}

/// Reads and validates the magic number, version and database ID at the start of a file.
pub(super) fn header(input: &mut File<'_>, magic: [u8; 4]) -> Result<(), ZkError> {
    check(input.int()?.to_be_bytes() == magic && input.int()? == 2, "the header")?;
    Ok(input.long().map(drop)?)
}

/// Reads a znode path. ZooKeeper may write the root as an empty string.
pub(super) fn path(input: &mut File<'_>) -> Result<Path, Malformed> {
    input.string().map(|it| if it.is_empty() { "/".into() } else { it.into() })
}

pub(super) fn acl(input: &mut File<'_>) -> Result<RawAcl, Malformed> {
    Ok(input.list(|it| Ok((it.int()?, it.string()?, it.string()?)))?.into())
}
