//! Stateless command validation, which rejects empty keys, too many operations, duplicate keys and
//! excessive lease TTLs.
//!
//! The proposer validates commands so that invalid ones never reach the log. They are validated
//! again when applied, so that replicas do not have to trust the proposer.

mod spans;

use super::{Command, LeaseGrant, Txn, TxnOp};
use crate::error::KvError;
use alloc::collections::BTreeSet;
use base::limits::{LEASE_TTL_S_MAX, TXN_DEPTH_MAX, TXN_OPS_MAX};
use model::KeyRange;
use spans::SpanSet;

/// Rejects a command that is invalid regardless of the state.
pub fn check(command: &Command) -> Result<(), KvError> {
    match command {
        Command::Put(put) => check_key(&put.key),
        Command::DeleteRange(delete) => check_range(&delete.range),
        Command::Txn(txn) => check_txn(txn),
        Command::LeaseGrant(grant) => check_grant(grant),
        Command::Compact(_)
        | Command::LeaseRevoke { .. }
        | Command::LeaseExpire { .. }
        | Command::LeaseRenew { .. }
        | Command::Alarm(_) => Ok(()),
    }
}

fn check_grant(grant: &LeaseGrant) -> Result<(), KvError> {
    if grant.ttl_s > LEASE_TTL_S_MAX {
        Err(KvError::LeaseTtlTooLarge)
    } else if grant.id == 0 {
        Err(KvError::LeaseExists)
    } else {
        Ok(())
    }
}

/// Rejects a range that starts at the empty key.
pub(crate) fn check_range(range: &KeyRange) -> Result<(), KvError> {
    check_key(range.start())
}

/// Rejects a transaction that is too large, contains an empty key, or would change a key twice in
/// one revision.
pub(crate) fn check_txn(txn: &Txn) -> Result<(), KvError> {
    check_size(txn, TXN_OPS_MAX, TXN_DEPTH_MAX)?;
    writes(txn).map(|_| ())
}

fn check_key(key: &[u8]) -> Result<(), KvError> {
    if key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

/// Checks the size of a transaction, which is the length of its longest list. Nested transactions
/// get the remaining budget.
fn check_size(txn: &Txn, budget: usize, depth: usize) -> Result<(), KvError> {
    let size = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let left = budget.checked_sub(size).ok_or(KvError::TooManyOps)?;
    let deeper = depth.checked_sub(1).ok_or(KvError::TooManyOps)?;
    txn.compare.iter().try_for_each(|compare| check_range(&compare.range))?;
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
        TxnOp::Range(query) => check_range(&query.range),
        TxnOp::Put(put) => check_key(&put.key),
        TxnOp::DeleteRange(delete) => check_range(&delete.range),
        TxnOp::Txn(txn) => check_size(txn, left, deeper),
    })
}

/// The keys that a list of operations puts and the ranges that it deletes.
#[derive(Default)]
struct WriteSet<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: SpanSet<'a>,
}

/// Returns the combined writes of both branches. Only one branch runs, so the two may write the
/// same keys.
fn writes(txn: &Txn) -> Result<WriteSet<'_>, KvError> {
    let mut either = branch(&txn.success)?;
    either.add(branch(&txn.failure)?);
    Ok(either)
}

/// Returns the writes of one branch. Fails if a key is put twice, or is both put and deleted in
/// either order. Deletions may overlap.
fn branch(ops: &[TxnOp]) -> Result<WriteSet<'_>, KvError> {
    let mut all = WriteSet::default();
    for op in ops {
        let part = match op {
            TxnOp::Range(_) => continue,
            TxnOp::Put(put) => WriteSet { puts: [&put.key[..]].into(), ..WriteSet::default() },
            TxnOp::DeleteRange(delete) => {
                WriteSet { deletes: SpanSet::of(&delete.range), ..WriteSet::default() }
            }
            TxnOp::Txn(txn) => writes(txn)?,
        };
        if all.collides(&part) {
            return Err(KvError::DuplicateKey);
        }
        all.add(part);
    }
    Ok(all)
}

impl<'a> WriteSet<'a> {
    fn collides(&self, part: &Self) -> bool {
        part.puts.iter().any(|key| self.puts.contains(key) || self.deletes.contains(key))
            || part.deletes.iter().any(|span| span.first_of(&self.puts).is_some())
    }

    fn add(&mut self, part: Self) {
        self.puts.extend(part.puts);
        part.deletes.iter().for_each(|span| self.deletes.insert(span));
    }
}
