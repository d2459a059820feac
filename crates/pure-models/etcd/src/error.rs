//! The errors of etcd's data model.

use base::Revision;

/// Why a command or a query was refused. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KvError {
    /// A key is empty.
    EmptyKey,
    /// A key must exist and does not.
    KeyNotFound,
    /// The lease does not exist.
    LeaseNotFound,
    /// The lease exists already.
    LeaseExists,
    /// The lease TTL exceeds the maximum.
    LeaseTtlTooLarge,
    /// The `NoSpace` alarm is active and the command needs space.
    NoSpace,
    /// The `Corrupt` alarm is active and the command writes.
    Corrupt,
    /// A transaction has more operations than allowed.
    TooManyOps,
    /// A transaction would read or copy more than allowed.
    TxnTooCostly,
    /// A range that is built in one piece needs more than [`base::limits::NEEDED_VALUES_BYTES_MAX`] of large values.
    RangeTooLarge,
    /// One branch writes a key twice, or writes one that it also deletes.
    DuplicateKey,
    /// The revision is no longer kept.
    Compacted {
        /// The oldest revision that can be read.
        oldest: Revision,
    },
    /// The revision does not exist yet.
    FutureRevision,
}
