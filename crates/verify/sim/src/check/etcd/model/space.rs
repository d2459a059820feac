//! Space accounting in the model: which commands may add data, and the size of cached responses.

use etcd::{Command, KeyValue, OpResult, Txn, TxnOp};

/// Returns true if a command may add data.
#[must_use]
pub fn needs_space(command: &Command) -> bool {
    fn in_txn(txn: &Txn) -> bool {
        txn.success.iter().chain(&txn.failure).any(|op| match op {
            TxnOp::Put(_) => true,
            TxnOp::Txn(txn) => in_txn(txn),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
        })
    }
    match command {
        Command::Put(_) | Command::LeaseGrant(_) => true,
        Command::Txn(txn) => in_txn(txn),
        _ => false,
    }
}

/// Returns the size of a response, which determines whether it is cached for retries.
pub(super) fn size(reply: &etcd::Response) -> u64 {
    fn pair(kv: &KeyValue) -> u64 {
        128 + (kv.key.len() + kv.value.len()) as u64
    }
    fn of(reply: &OpResult) -> u64 {
        128 + match reply {
            OpResult::Range(it) => it.kvs.iter().map(pair).sum(),
            OpResult::Put { previous } => previous.iter().map(pair).sum(),
            OpResult::DeleteRange { previous, .. } => previous.iter().map(pair).sum(),
            OpResult::Txn(it) => it.results.iter().map(of).sum(),
            OpResult::LeaseExpire { ended } => 8 * ended.len() as u64,
            OpResult::Alarm(alarms) => 16 * alarms.len() as u64,
            OpResult::Compact
            | OpResult::LeaseGrant { .. }
            | OpResult::LeaseRevoke
            | OpResult::LeaseRenew
            | OpResult::Scan(_)
            | OpResult::Lease { .. }
            | OpResult::Leases(_)
            | OpResult::Alarms(_)
            | OpResult::HashKv { .. } => 0,
        }
    }
    reply.result.as_ref().map_or(0, of)
}
