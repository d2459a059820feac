//! Executes transactions in two phases. The first phase evaluates all comparisons and checks
//! against the initial state. The second phase runs the operations of the selected branches in
//! order.
//!
//! The second phase cannot fail, so a transaction never has to be rolled back.

use super::budget::{ResponseBudget, TxnBudget};
use super::revision::RevisionDraft;
use super::state::Data;
use crate::error::KvError;
use crate::read::range::{self, RangeResult};
use crate::request::{Compare, CompareHow, CompareWith, DeleteRange, Put, RangeQuery, Txn, TxnOp};
use crate::response::{OpResult, TxnResult};
use crate::store::Store;
use crate::store::pair::{Fields, Pair};
use alloc::vec::Vec;
use core::cmp::Ordering;
use model::KeyRange;
use model::value::ValueNeeds;

impl Txn {
    /// Returns true if both branches are read-only, in which case the transaction does not need a
    /// log entry.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            TxnOp::Range(_) => true,
            TxnOp::Txn(txn) => txn.is_read(),
            TxnOp::Put(_) | TxnOp::DeleteRange(_) => false,
        })
    }
}

/// A transaction whose branches have been selected and whose operations can no longer fail.
pub(crate) struct TxnPlan<'a> {
    succeeded: bool,
    steps: Vec<TxnStep<'a>>,
}

enum TxnStep<'a> {
    Range(&'a RangeQuery),
    Put(&'a Put),
    Delete(&'a DeleteRange),
    Txn(TxnPlan<'a>),
}

impl TxnPlan<'_> {
    /// Returns true if the response may contain values.
    pub(crate) fn returns_values(&self) -> bool {
        self.steps.iter().any(|step| match step {
            TxnStep::Range(query) => !query.count_only && !query.keys_only,
            TxnStep::Put(put) => put.want_previous,
            TxnStep::Delete(delete) => delete.want_previous,
            TxnStep::Txn(plan) => plan.returns_values(),
        })
    }
}

/// Selects the branches to run, including nested ones, and checks their operations and cost.
/// Everything is evaluated against the initial state.
pub(crate) fn plan<'a>(
    state: &Data,
    txn: &'a Txn,
    budget: &mut TxnBudget<'a>,
) -> Result<TxnPlan<'a>, KvError> {
    let mut succeeded = true;
    for compare in &txn.compare {
        succeeded = succeeded && holds(&state.store, compare, budget)?;
    }
    let taken = if succeeded { &txn.success } else { &txn.failure };
    let steps = taken.iter().map(|op| step(state, op, budget)).collect::<Result<_, _>>()?;
    Ok(TxnPlan { succeeded, steps })
}

fn step<'a>(
    state: &Data,
    op: &'a TxnOp,
    budget: &mut TxnBudget<'a>,
) -> Result<TxnStep<'a>, KvError> {
    Ok(match op {
        TxnOp::Range(query) => {
            range::check_window(&state.store, query)?;
            budget.range(&state.store, query)?;
            TxnStep::Range(query)
        }
        TxnOp::Put(put) => {
            check_put(state, put)?;
            budget.put(&state.store, put)?;
            TxnStep::Put(put)
        }
        TxnOp::DeleteRange(delete) => TxnStep::Delete(delete),
        TxnOp::Txn(txn) => TxnStep::Txn(plan(state, txn, budget)?),
    })
}

/// Checks that the lease exists, and that the key exists if the put keeps its value or lease.
pub(crate) fn check_put(state: &Data, put: &Put) -> Result<(), KvError> {
    let keeps = put.value.is_none() || put.lease.is_none();
    if keeps && state.store.get(&put.key, state.store.revision()).is_none() {
        return Err(KvError::KeyNotFound);
    }
    match put.lease {
        Some(lease) if lease != 0 && !state.leases.holds(lease) => Err(KvError::LeaseNotFound),
        _ => Ok(()),
    }
}

/// Executes a plan. Each operation sees the effects of earlier operations.
pub(crate) fn run(
    draft: &mut RevisionDraft<'_>,
    plan: &TxnPlan<'_>,
    response: &mut ResponseBudget<'_>,
) -> TxnResult {
    let results = plan.steps.iter().map(|step| run_step(draft, step, response)).collect();
    TxnResult { succeeded: plan.succeeded, results }
}

fn run_step(
    draft: &mut RevisionDraft<'_>,
    step: &TxnStep<'_>,
    response: &mut ResponseBudget<'_>,
) -> OpResult {
    match step {
        TxnStep::Range(_) if response.is_cut() => OpResult::Range(RangeResult::default()),
        TxnStep::Range(query) => {
            let before = draft.store().revision();
            let newest = base::mutant!(TxnIgnoresOwnWrites, draft.revision(), before);
            let at = query.revision.unwrap_or(newest);
            let page = draft.store().range(&query.range, at, range::fetched(query));
            // The values to sort by were already loaded during planning.
            let sorted = &mut ValueNeeds::default();
            let result = range::reply_with(page, query, sorted, |pairs| {
                response.admit(pairs, query.keys_only)
            });
            base::invariant!(I197, sorted.is_met(), "{query:?}");
            OpResult::Range(result)
        }
        TxnStep::Put(put) => run_put(draft, put, response),
        TxnStep::Delete(delete) => run_delete(draft, delete, response),
        TxnStep::Txn(plan) => OpResult::Txn(run(draft, plan, response)),
    }
}

/// Executes a put that has passed `check_put`.
pub(crate) fn run_put(
    draft: &mut RevisionDraft<'_>,
    put: &Put,
    response: &mut ResponseBudget<'_>,
) -> OpResult {
    let previous = draft.put(put).filter(|_| put.want_previous);
    OpResult::Put { previous: previous.map(|kv| response.respond(kv, false)) }
}

/// Executes a deletion, which cannot fail.
pub(crate) fn run_delete(
    draft: &mut RevisionDraft<'_>,
    delete: &DeleteRange,
    response: &mut ResponseBudget<'_>,
) -> OpResult {
    let gone = draft.delete(&delete.range);
    let deleted = gone.len() as u64;
    let previous = if delete.want_previous { response.admit(gone, false) } else { Vec::new() };
    OpResult::DeleteRange { deleted, previous }
}

/// Returns true if a comparison holds for every key in its range. An empty range is treated as a
/// single pair with all fields set to zero, except that value comparisons always fail, even
/// `NotEqual`.
fn holds(store: &Store, compare: &Compare, budget: &mut TxnBudget<'_>) -> Result<bool, KvError> {
    let operand = if let CompareWith::Value(value) = &compare.with { Some(value) } else { None };
    let mut test = |kv: &Pair| {
        let large = kv.large().and(operand).map(|_| budget.value(kv)).transpose()?;
        // Continue past a missing value, so that a single attempt finds all values that have to be
        // loaded.
        if large.as_ref().is_some_and(|it| it.is_empty()) {
            return Ok(true);
        }
        let kv = kv.metadata();
        let kv = Fields { value: large.as_deref().unwrap_or(kv.value), ..kv };
        budget.visit(kv.key.len() + operand.map_or(0, |it| it.len().min(kv.value.len())))?;
        Ok(holds_for(compare, &kv))
    };
    let mut found = None;
    if let KeyRange::One(key) = &compare.range {
        found = store.get(key, store.revision()).map(test).transpose()?;
    } else {
        for kv in store.pairs(&compare.range, store.revision()) {
            if !*found.insert(test(kv)?) {
                break;
            }
        }
    }
    // The numeric fields of a missing key compare as zero.
    Ok(found.unwrap_or_else(|| operand.is_none() && holds_for(compare, &Fields::default())))
}

fn holds_for(compare: &Compare, kv: &Fields<'_>) -> bool {
    let order = match &compare.with {
        CompareWith::Version(given) => signed(kv.version, *given),
        CompareWith::Create(given) => signed(kv.create.0, *given),
        CompareWith::Modified(given) => signed(kv.modified.0, *given),
        CompareWith::Value(given) => kv.value.cmp(&given[..]),
        CompareWith::Lease(given) => kv.lease.cmp(given),
    };
    match compare.how {
        CompareHow::Equal => order == Ordering::Equal,
        CompareHow::Greater => order == Ordering::Greater,
        CompareHow::Less => order == Ordering::Less,
        CompareHow::NotEqual => order != Ordering::Equal,
    }
}

/// Compares a stored number, which is never negative, with a client's operand, which may be.
fn signed(stored: u64, given: i64) -> Ordering {
    i128::from(stored).cmp(&i128::from(given))
}
