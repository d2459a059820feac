//! Errors from reading ZooKeeper's files.

use alloc::collections::BTreeMap;
use alloc::string::String;
use zookeeper::PathSample;

/// Why the files of a ZooKeeper cannot be used. Nothing that was read from them may be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ZkError {
    /// The file is truncated.
    #[error("it ends too early; use the files of another member")]
    Short,
    /// This part of the file is invalid.
    #[error("it is damaged: {0} is invalid; use the files of another member")]
    Damaged(&'static str),
    /// The transactions after this zxid are missing.
    #[error("the transactions after zxid {0:#x} are missing; use the files of another member")]
    Gap(i64),
    /// A transaction has this unknown type.
    #[error("it has a transaction of the unknown type {0}")]
    Transaction(i32),
    /// The tree differs from the one that ZooKeeper had after its last transaction.
    #[error(
        "the tree does not match the digest that ZooKeeper logged with its last transaction\n  \
         try: the files of another member, or --skip-hash-check to take the tree as it is"
    )]
    Digest,
    /// Znodes cannot be stored here. Each reason is the rest of a sentence about one znode.
    #[error("some znodes cannot be stored here{}", one_per_line(.0))]
    Znodes(BTreeMap<String, PathSample>),
}

pub(super) fn check(holds: bool, what: &'static str) -> Result<(), ZkError> {
    if holds { Ok(()) } else { Err(ZkError::Damaged(what)) }
}

fn one_per_line(reasons: &BTreeMap<String, PathSample>) -> String {
    reasons.iter().map(|(why, paths)| alloc::format!("\n  a znode {why}: {paths}")).collect()
}
