//! Errors from reading ZooKeeper's files.

use alloc::collections::BTreeMap;
use alloc::string::String;
use core::fmt;
use zookeeper::PathSample;

/// Why the files of a ZooKeeper cannot be used. Nothing that was read from them may be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ZkError {
    /// The file is truncated.
    Short,
    /// This part of the file is invalid.
    Damaged(&'static str),
    /// The transactions after this zxid are missing.
    Gap(i64),
    /// A transaction has this unknown type.
    Transaction(i32),
    /// The tree differs from the one that ZooKeeper had after its last transaction.
    Digest,
    /// Znodes cannot be stored here. Each reason is the rest of a sentence about one znode.
    Znodes(BTreeMap<String, PathSample>),
}

impl fmt::Display for ZkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Short => write!(f, "it ends too early; use the files of another member"),
            Self::Damaged(what) => {
                write!(f, "it is damaged: {what} is invalid; use the files of another member")
            }
            Self::Gap(zxid) => write!(
                f,
                "the transactions after zxid {zxid:#x} are missing; use the files of another member"
            ),
            Self::Transaction(kind) => write!(f, "it has a transaction of the unknown type {kind}"),
            Self::Digest => write!(
                f,
                "the tree does not match the digest that ZooKeeper logged with its last transaction\n  \
                 try: the files of another member, or --skip-hash-check to take the tree as it is"
            ),
            Self::Znodes(reasons) => {
                write!(f, "some znodes cannot be stored here")?;
                reasons.iter().try_for_each(|(why, paths)| write!(f, "\n  a znode {why}: {paths}"))
            }
        }
    }
}

impl core::error::Error for ZkError {}

pub(super) fn check(holds: bool, what: &'static str) -> Result<(), ZkError> {
    if holds { Ok(()) } else { Err(ZkError::Damaged(what)) }
}
