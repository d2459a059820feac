//! Errors returned by the etcd data model.

use base::Revision;

/// The reason why a command or query was rejected. A rejected request has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KvError {
    /// A key is empty.
    EmptyKey,
    /// The request requires an existing key, but the key was not found.
    KeyNotFound,
    /// The lease does not exist.
    LeaseNotFound,
    /// The lease already exists.
    LeaseExists,
    /// The lease TTL exceeds the maximum.
    LeaseTtlTooLarge,
    /// The `NoSpace` alarm is active and the command needs space.
    NoSpace,
    /// The `Corrupt` alarm is active and the command is a write.
    Corrupt,
    /// A transaction has more operations than allowed.
    TooManyOps,
    /// A transaction would read or copy more than allowed.
    TxnTooExpensive,
    /// A non-streaming range request needs more than [`base::limits::NEEDED_VALUES_BYTES_MAX`]
    /// bytes of large values.
    RangeTooLarge,
    /// A transaction branch writes the same key twice, or both writes and deletes it.
    DuplicateKey,
    /// The revision has been compacted.
    Compacted {
        /// The oldest revision that can be read.
        oldest: Revision,
    },
    /// The revision does not exist yet.
    FutureRevision,
}
