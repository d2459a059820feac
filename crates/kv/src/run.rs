//! Executes commands against the state.

use crate::budget::{ResponseBudget, TxnBudget};
use crate::command::{AlarmKind, Command, Compact, KvError, OpReply, Put, Txn};
use crate::revision::RevisionDraft;
use crate::state::State;
use crate::txn;
use alloc::vec::Vec;

/// Runs a command that was checked. One that is refused changes nothing.
pub(crate) fn run<'a>(
    state: &mut State,
    command: &'a Command,
    clock: u64,
    budget: TxnBudget<'a>,
    response: &mut ResponseBudget<'_>,
) -> Result<OpReply, KvError> {
    state.alarms.admit(command)?;
    match command {
        Command::Put(put) => run_put(state, put),
        Command::Txn(txn) => run_txn(state, txn, budget, response),
        Command::DeleteRange(delete) => {
            let mut draft = RevisionDraft::begin(state);
            let reply = txn::run_delete(&mut draft, delete, response);
            draft.seal();
            Ok(reply)
        }
        Command::Compact(compact) => run_compact(state, compact),
        Command::LeaseGrant(grant) => state
            .leases
            .grant(grant, clock)
            .map(|()| OpReply::LeaseGrant { id: grant.id, ttl_s: grant.ttl_s }),
        Command::LeaseRevoke { id } if end_lease(state, *id) => Ok(OpReply::LeaseRevoke),
        Command::LeaseRevoke { .. } => Err(KvError::LeaseNotFound),
        Command::LeaseExpire { ids } => {
            Ok(OpReply::LeaseExpire { ended: run_expire(state, ids, clock) })
        }
        Command::LeaseRenew { new_leader, ids } => {
            if *new_leader {
                state.leases.fix(clock);
            }
            ids.iter().for_each(|id| state.leases.renew(*id, clock));
            Ok(OpReply::LeaseRenew)
        }
        Command::Alarm(change) => Ok(OpReply::Alarm(state.alarms.change(change))),
        Command::Fence { revision } => {
            state.fence = state.fence.max(*revision);
            Ok(OpReply::Fence)
        }
    }
}

fn run_put(state: &mut State, put: &Put) -> Result<OpReply, KvError> {
    txn::check_put(state, put)?;
    let mut draft = RevisionDraft::begin(state);
    let reply = txn::run_put(&mut draft, put);
    draft.seal();
    Ok(reply)
}

/// Also for a transaction that only reads: then the state stays as it is.
pub(crate) fn run_txn<'a>(
    state: &mut State,
    txn: &'a Txn,
    mut budget: TxnBudget<'a>,
    response: &mut ResponseBudget<'_>,
) -> Result<OpReply, KvError> {
    let plan = txn::plan(state, txn, &mut budget)?;
    let mut draft = RevisionDraft::begin(state);
    let reply = txn::run(&mut draft, &plan, response);
    draft.seal();
    Ok(OpReply::Txn(reply))
}

/// As in etcd, revision zero is accepted before the first compaction. Clients use it to learn whether there has been
/// one.
///
/// etcd's recovery procedure for `NOSPACE` starts with a compaction at the newest revision. That step must succeed
/// even if automatic compaction got there first.
fn run_compact(state: &mut State, compact: &Compact) -> Result<OpReply, KvError> {
    let State { store, alarms, .. } = state;
    let newest =
        store.revision() == compact.revision && store.compacted() == Some(store.revision());
    if newest && alarms.is_active(AlarmKind::NoSpace) {
        return Ok(OpReply::Compact);
    }
    if store.compacted().is_some_and(|last| compact.revision <= last) {
        return Err(KvError::Compacted { oldest: store.oldest() });
    }
    if compact.revision > store.revision() {
        return Err(KvError::FutureRevision);
    }
    store.compact(compact.revision);
    base::sometimes!(HistoryCompacted);
    Ok(OpReply::Compact)
}

/// Expires each listed lease that still exists and whose TTL has elapsed, each in its own revision. An id may have
/// been revoked and granted again since the proposal. The new lease survives, because its TTL cannot have elapsed on
/// the log clock.
fn run_expire(state: &mut State, ids: &[i64], clock: u64) -> Vec<i64> {
    let mut ended = Vec::new();
    for id in ids.iter().copied() {
        let over = base::mutant!(ExpiryHitsRegrantedLease, state.leases.is_over(id, clock), true);
        if over && end_lease(state, id) {
            ended.push(id);
        }
    }
    if !ended.is_empty() {
        base::sometimes!(LeaseExpired);
    }
    ended
}

/// Removes a lease and deletes its keys in order, in one revision (none if it has no keys). Returns whether the lease
/// existed.
fn end_lease(state: &mut State, id: i64) -> bool {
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
