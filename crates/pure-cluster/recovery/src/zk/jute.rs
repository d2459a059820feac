//! Reads the fields that only ZooKeeper's files have.

use super::error::{ZkError, check};
use alloc::sync::Arc;
use bytes::Bytes;
use zookeeper::Path;
use zookeeper::jute::{Input, Malformed};

/// The permissions, scheme and id of each entry. A scheme may be that of a plugin.
pub(super) type RawAcl = Arc<[(i32, Bytes, Bytes)]>;

/// The rest of a file. What it returns is copied, so a file can be freed after it was read.
pub(super) type File<'a> = Input<&'a [u8]>;

impl From<Malformed> for ZkError {
    fn from(why: Malformed) -> Self {
        match why {
            Malformed::Short => Self::Short,
            Malformed::Length => Self::Damaged("a length"),
        }
    }
}

/// The magic, version and database id with which a file begins.
pub(super) fn header(input: &mut File<'_>, magic: [u8; 4]) -> Result<(), ZkError> {
    check(input.int()?.to_be_bytes() == magic && input.int()? == 2, "its header")?;
    Ok(input.long().map(drop)?)
}

/// ZooKeeper also calls the root "".
pub(super) fn path(input: &mut File<'_>) -> Result<Path, Malformed> {
    input.string().map(|it| if it.is_empty() { "/".into() } else { it.into() })
}

pub(super) fn acl(input: &mut File<'_>) -> Result<RawAcl, Malformed> {
    Ok(input.list(|it| Ok((it.int()?, it.string()?, it.string()?)))?.into())
}
