//! Executes the operations of a transaction. If any of them fails, the caller rolls back the
//! transaction.

use super::acl::Permit;
use super::catalog::{Catalog, ChangedNodes};
use super::pairs;
use super::table::Table;
use crate::acl::Rights;
use crate::request::{Op, Target, Verb};
use crate::response::{Failure, Rejection, charge_rows};
use crate::row::Row;
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::Meter;

/// Executes the operations in order. As in Consul, execution continues after a failure so that all
/// failures can be reported.
pub(super) fn run(
    table: &mut Table,
    changed_nodes: &mut ChangedNodes,
    permit: &Permit,
    ops: &[Op],
    wants_rows: bool,
) -> Result<Vec<Arc<Row>>, Vec<Failure>> {
    let rights = permit.rights();
    let mut all = Vec::new();
    let mut failures = Vec::new();
    let infallible = charge_infallible_tail(table, &rights, ops);
    for (position, op) in ops.iter().enumerate() {
        let failure = |why| Failure { op: position as u64, why };
        if position < infallible {
            let work = work_before(table, &rights, op);
            table.meter_mut().charge(work);
            table.meter_mut().check().map_err(|limit| [failure(limit.into())])?;
        } else if !failures.is_empty() {
            // The remaining operations cannot fail and would only be rolled back, so skip them.
            break;
        }
        let is_final = failures.is_empty() && position + 1 >= infallible && op.verb.writes();
        table.set_may_be_undone(!is_final);
        let result = match op.target {
            Target::Pair { .. } => pairs::run(table, &rights, op),
            _ => Catalog { table, changed_nodes }.run(&rights, op),
        };
        if table.is_over_limit() {
            return Err([failure(Rejection::TooCostly)].into());
        }
        match result {
            Ok(mut rows) if wants_rows => {
                if !matches!(op.verb, Verb::Get | Verb::GetOrEmpty | Verb::GetTree) {
                    rows.iter_mut().for_each(|row| *row = Row::without_value(row));
                }
                let charged = charge_rows(&rows, table.meter_mut());
                // A write returns at most one row, so it can only exceed the limit slightly.
                if !is_final {
                    charged.map_err(|why| [failure(why)])?;
                }
                all.append(&mut rows);
            }
            Ok(_) => {}
            Err(why) => failures.push(failure(why)),
        }
    }
    if failures.is_empty() { Ok(all) } else { Err(failures) }
}

/// Finds the trailing operations that cannot fail, charges their [`work_before`], and returns the
/// index at which they start. The first operation is never included.
fn charge_infallible_tail(table: &mut Table, rights: &Rights, ops: &[Op]) -> usize {
    let is_infallible = |op: &&Op| {
        let Target::Pair { key, .. } = &op.target else { return false };
        if !matches!(op.verb, Verb::Set | Verb::Delete | Verb::DeleteTree) {
            return false;
        }
        let work = work_before(table, rights, op);
        table.meter_mut().charge(work);
        table.meter_mut().check().is_ok() && pairs::is_allowed(rights, op.verb, key)
    };
    ops.len() - ops.iter().skip(1).rev().take_while(is_infallible).count()
}

/// Returns the cost of an operation's reads. Its writes are charged by the table.
fn work_before(table: &Table, rights: &Rights, op: &Op) -> u64 {
    let row = Meter::VISIT + rights.work();
    match (op.verb, &op.target) {
        (Verb::GetTree, Target::Pair { key, .. }) => {
            let count = |keys: &model::KeyRange| {
                if keys.is_one() { 1 } else { table.count(keys.start()) }
            };
            rights.work_below(key)
                + row * (1 + rights.readable_ranges(key).iter().map(count).sum::<u64>())
        }
        (Verb::DeleteTree, Target::Pair { key, .. }) => row + rights.work_below(key),
        _ => row,
    }
}
