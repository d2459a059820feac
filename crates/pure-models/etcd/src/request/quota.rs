//! Estimates how many bytes a command adds to a keyspace, using the same heuristic as etcd.
//!
//! The proposer checks the estimate against the quota. Commands with zero cost are allowed even
//! when the quota is exhausted.

use super::{Command, Put, Txn, TxnOp};
use base::mutant;

/// The overhead of a put in bytes, in addition to its key and value.
const PUT: u64 = 256;

/// The size of a lease in bytes.
const LEASE: u64 = 64;

/// Estimates the maximum number of bytes that a command can add.
#[must_use]
pub fn cost(command: &Command) -> u64 {
    match command {
        Command::Put(put) => of_put(put),
        Command::Txn(txn) => of_txn(txn),
        Command::LeaseGrant(_) => LEASE,
        Command::DeleteRange(_)
        | Command::Compact(_)
        | Command::LeaseRevoke { .. }
        | Command::LeaseExpire { .. }
        | Command::LeaseRenew { .. }
        | Command::Alarm(_) => 0,
    }
}

fn of_put(put: &Put) -> u64 {
    PUT + (put.key.len() + put.value.as_ref().map_or(0, |value| value.len())) as u64
}

/// Returns the cost of the more expensive branch.
fn of_txn(txn: &Txn) -> u64 {
    let branch = |ops: &[TxnOp]| ops.iter().map(of_op).sum::<u64>();
    let failure = mutant!(QuotaIgnoresFailureBranch, branch(&txn.failure), 0);
    branch(&txn.success).max(failure)
}

fn of_op(op: &TxnOp) -> u64 {
    match op {
        TxnOp::Put(put) => of_put(put),
        TxnOp::Txn(txn) => of_txn(txn),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => 0,
    }
}
