//! Executes commands against the state.
//! It uses `response`, `read`, `store` and `request`.

mod alarm;
pub(crate) mod budget;
mod revision;
pub(crate) mod state;
mod txn;

use crate::error::KvError;
use crate::request::{Command, Compact, Put, Txn};
use crate::response::OpResult;
use alloc::vec::Vec;
use budget::{ResponseBudget, TxnBudget};
use model::{AlarmKind, Meter};
use revision::RevisionDraft;
use state::Data;

/// Executes a command that has passed validation. A rejected command has no effect.
pub(crate) fn run(
    state: &mut Data,
    command: &Command,
    log_time: u64,
    response: &mut ResponseBudget<'_>,
    meter: &mut Meter,
) -> Result<OpResult, KvError> {
    state.alarms.admit(command)?;
    match command {
        Command::Put(put) => run_put(state, put, response),
        Command::Txn(txn) => run_txn(state, txn, response, meter),
        Command::DeleteRange(delete) => {
            let mut draft = RevisionDraft::begin(state);
            let result = txn::run_delete(&mut draft, delete, response);
            draft.seal();
            Ok(result)
        }
        Command::Compact(compact) => run_compact(state, compact),
        Command::LeaseGrant(grant) => {
            let is_new = state.leases.grant(grant.id, grant.ttl_s * 1_000, log_time);
            is_new
                .then_some(OpResult::LeaseGrant { id: grant.id, ttl_s: grant.ttl_s })
                .ok_or(KvError::LeaseExists)
        }
        Command::LeaseRevoke { id } if end_lease(state, *id) => Ok(OpResult::LeaseRevoke),
        Command::LeaseRevoke { .. } => Err(KvError::LeaseNotFound),
        Command::LeaseExpire { ids } => {
            Ok(OpResult::LeaseExpire { ended: run_expire(state, ids, log_time) })
        }
        Command::LeaseRenew { new_leader, ids } => {
            if *new_leader {
                meter.charge(state.leases.work_of_scan());
                state.leases.fix(log_time);
            }
            ids.iter().for_each(|id| state.leases.renew(*id, log_time));
            Ok(OpResult::LeaseRenew)
        }
        Command::Alarm(change) => Ok(OpResult::Alarm(state.alarms.change(change))),
    }
}

/// Registers the large values that determine what a command does. Returns true if its response may
/// contain values as well.
pub(crate) fn plan_values(state: &Data, command: &Command, meter: &mut Meter) -> bool {
    match command {
        Command::Put(put) if put.value.is_none() => {
            TxnBudget::new(meter).put(&state.store, put).is_ok() && put.want_previous
        }
        Command::Put(put) => put.want_previous,
        Command::DeleteRange(delete) => delete.want_previous,
        Command::Txn(txn) => {
            txn::plan(state, txn, &mut TxnBudget::new(meter)).is_ok_and(|it| it.returns_values())
        }
        Command::Compact(_)
        | Command::LeaseGrant(_)
        | Command::LeaseRevoke { .. }
        | Command::LeaseExpire { .. }
        | Command::LeaseRenew { .. }
        | Command::Alarm(_) => false,
    }
}

/// Deletes a key in a separate revision, ignoring any alarms.
pub(crate) fn delete_key(state: &mut Data, key: &[u8]) {
    let mut draft = RevisionDraft::begin(state);
    draft.delete_key(key);
    draft.seal();
}

fn run_put(
    state: &mut Data,
    put: &Put,
    response: &mut ResponseBudget<'_>,
) -> Result<OpResult, KvError> {
    txn::check_put(state, put)?;
    let mut draft = RevisionDraft::begin(state);
    let result = txn::run_put(&mut draft, put, response);
    draft.seal();
    Ok(result)
}

/// Executes a transaction. This is also used for read-only transactions, which leave the state
/// unchanged.
pub(crate) fn run_txn(
    state: &mut Data,
    txn: &Txn,
    response: &mut ResponseBudget<'_>,
    meter: &mut Meter,
) -> Result<OpResult, KvError> {
    let mut budget = TxnBudget::new(meter);
    let plan = txn::plan(state, txn, &mut budget)?;
    if budget.has_missing_values() {
        // The plan is invalid without the missing values. The caller discards this response.
        return Err(KvError::TxnTooExpensive);
    }
    let mut draft = RevisionDraft::begin(state);
    let result = txn::run(&mut draft, &plan, response);
    draft.seal();
    Ok(OpResult::Txn(result))
}

/// Compacts the history. As in etcd, revision zero is accepted until the first compaction, and
/// clients use this to find out whether the store has ever been compacted.
///
/// The etcd recovery procedure for `NOSPACE` starts with a compaction at the current revision. That
/// step must succeed even if auto-compaction has already compacted that revision.
fn run_compact(state: &mut Data, compact: &Compact) -> Result<OpResult, KvError> {
    let Data { store, alarms, .. } = state;
    let newest =
        store.revision() == compact.revision && store.compacted() == Some(store.revision());
    if newest && alarms.is_active(AlarmKind::NoSpace) {
        return Ok(OpResult::Compact);
    }
    if store.compacted().is_some_and(|last| compact.revision <= last) {
        return Err(KvError::Compacted { oldest: store.oldest() });
    }
    if compact.revision > store.revision() {
        return Err(KvError::FutureRevision);
    }
    store.compact(compact.revision);
    base::sometimes!(HistoryCompacted);
    Ok(OpResult::Compact)
}

/// Expires each listed lease that still exists and whose TTL has elapsed, using a separate revision
/// for each. If a lease was revoked and its ID granted again after the expiry was proposed, the new
/// lease survives, because its TTL cannot have elapsed in log time.
fn run_expire(state: &mut Data, ids: &[i64], log_time: u64) -> Vec<i64> {
    let mut ended = Vec::new();
    for id in ids.iter().copied() {
        let over =
            base::mutant!(ExpiryHitsRegrantedLease, state.leases.is_over(id, log_time), true);
        if over && end_lease(state, id) {
            ended.push(id);
        }
    }
    if !ended.is_empty() {
        base::sometimes!(LeaseExpired);
    }
    ended
}

/// Removes a lease and deletes its keys, in key order and in a single revision. No revision is
/// created if the lease has no keys. Returns true if the lease existed.
pub(crate) fn end_lease(state: &mut Data, id: i64) -> bool {
    let Some(keys) = state.leases.end(id) else { return false };
    let before = state.store.revision();
    let mut draft = RevisionDraft::begin(state);
    for key in &keys {
        let gone = draft.delete_key(key);
        base::invariant!(I63, gone.is_some_and(|kv| kv.lease() == id));
    }
    draft.seal();
    base::invariant!(I65, state.store.revision() <= before.next());
    true
}
