//! Runs the operations of a transaction. Its caller undoes it if one fails.

use super::acl::Permit;
use super::catalog::{Catalog, ChangedNodes};
use super::pairs;
use super::table::Table;
use crate::acl::Rights;
use crate::request::{Op, Target, Verb};
use crate::response::{Failure, charge_rows};
use crate::row::Row;
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::Meter;

/// As in Consul, the operations after a failed one are tried too, so that all failures are reported.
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
    for (op, position) in ops.iter().zip(0..) {
        let only = |why| Vec::from([Failure { op: position, why }]);
        let work = work_before(table, &rights, op);
        table.meter_mut().charge(work);
        table.meter_mut().check().map_err(|limit| only(limit.into()))?;
        let result = match op.target {
            Target::Pair { .. } => pairs::run(table, &rights, op),
            _ => Catalog { table, changed_nodes }.run(&rights, op, ops),
        };
        match result {
            Ok(mut rows) if wants_rows => {
                if !matches!(op.verb, Verb::Get | Verb::GetOrEmpty | Verb::GetTree) {
                    rows.iter_mut().for_each(|row| *row = Row::without_value(row));
                }
                charge_rows(&rows, table.meter_mut()).map_err(only)?;
                all.append(&mut rows);
            }
            Ok(_) => {}
            Err(why) => failures.push(Failure { op: position, why }),
        }
    }
    if failures.is_empty() { Ok(all) } else { Err(failures) }
}

/// The work of what an operation reads. The table counts what it writes.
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
