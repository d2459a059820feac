//! Runs the operations of a transaction. Its caller undoes it if one fails.

use super::table::{Permit, Table, size_of_row};
use crate::key;
use crate::request::{Op, Target, Verb};
use crate::response::{Failure, Refusal};
use crate::row::{Pair, Row, Value};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::limits::TXN_READ_BYTES;
use bytes::Bytes;

/// The pairs that the `get-tree` operations of one transaction may visit, also those that its caller may not read.
const VISITS_MAX: u64 = 1 << 18;

impl Table {
    /// As in Consul, the operations after a failed one are tried too, so that all failures are reported.
    pub(super) fn transact(
        &mut self,
        permit: &Permit,
        ops: &[Op],
        wants_rows: bool,
    ) -> Result<Vec<Arc<Row>>, Vec<Failure>> {
        let (rights, mut all, mut failures, mut bytes) =
            (permit.rights(), Vec::new(), Vec::new(), 0);
        let mut visits = 0;
        for (op, position) in ops.iter().zip(0..) {
            if let (Verb::GetTree, Target::Pair { key, .. }) = (op.verb, &op.target) {
                visits += self.count(key::pair(key));
            }
            let result = match &op.target {
                _ if visits > VISITS_MAX => {
                    return Err(Vec::from([Failure { op: position, why: Refusal::TooLarge }]));
                }
                Target::Pair { key, value, flags, session } => {
                    self.on_pair(&rights, op, key, (value, *flags, *session))
                }
                _ => self.on_catalog(&rights, op, ops),
            };
            let rows = match result {
                Ok(rows) if wants_rows => rows,
                Ok(_) => continue,
                Err(why) => {
                    failures.push(Failure { op: position, why });
                    continue;
                }
            };
            let shows_values = matches!(op.verb, Verb::Get | Verb::GetOrEmpty | Verb::GetTree);
            for row in
                rows.into_iter().map(|row| if shows_values { row } else { without_value(row) })
            {
                bytes += size_of_row(&row) as u64;
                all.push(row);
            }
            if bytes > TXN_READ_BYTES {
                return Err(Vec::from([Failure { op: position, why: Refusal::TooLarge }]));
            }
        }
        if failures.is_empty() { Ok(all) } else { Err(failures) }
    }
}

fn without_value(row: Arc<Row>) -> Arc<Row> {
    match row.pair() {
        Some(pair) => {
            Row { value: Value::Pair(Pair { value: Bytes::new(), ..*pair }), ..Row::clone(&row) }
                .into()
        }
        None => row,
    }
}
