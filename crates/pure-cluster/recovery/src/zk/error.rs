//! Defines the errors from reading ZooKeeper data files.

use alloc::collections::BTreeMap;
use alloc::string::String;
use zookeeper::PathSample;

/// An error reading ZooKeeper data files. Any data that was already read from them must be
/// discarded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ZkError {
    /// The file is truncated.
    #[error("the file is truncated; use the files from another member")]
    Short,
    /// The named part of the file is invalid.
    #[error("the file is damaged ({0} is invalid); use the files from another member")]
    Damaged(&'static str),
    /// The transactions after this zxid are missing.
    #[error("the transactions after zxid {0:#x} are missing; use the files from another member")]
    Gap(i64),
    /// A transaction has this unknown type.
    #[error("the log contains a transaction of unknown type {0}")]
    Transaction(i32),
    /// The tree differs from the one that ZooKeeper had after its last transaction.
    #[error(
        "the tree does not match the digest that ZooKeeper logged with its last transaction\n  \
         try: use the files from another member, or pass --skip-hash-check to import the tree \
         anyway"
    )]
    Digest,
    /// Some znodes cannot be imported. Their paths are grouped by reason, and each reason completes
    /// a sentence that starts with "a znode".
    #[error("some znodes cannot be imported{}", one_per_line(.0))]
    Znodes(BTreeMap<String, PathSample>),
}

pub(super) fn check(holds: bool, what: &'static str) -> Result<(), ZkError> {
    if holds { Ok(()) } else { Err(ZkError::Damaged(what)) }
}

fn one_per_line(reasons: &BTreeMap<String, PathSample>) -> String {
    reasons.iter().map(|(why, paths)| alloc::format!("\n  a znode {why}: {paths}")).collect()
}
