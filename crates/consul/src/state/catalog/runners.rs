//! The members that run health checks, and their reports.

use super::checks::Checks;
use crate::catalog::Check;
use crate::key::{self, Topic};
use crate::request::Report;
use crate::row::{Row, Value};
use crate::state::lookup;
use crate::state::table::Table;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The checks of a runner move to the others when it has not renewed its timer for so long.
pub const RUNNER_TTL_MS: u64 = 3000;

pub(in crate::state) fn join(table: &mut Table, member: u64) -> Vec<Arc<Row>> {
    let key = key::of(key::RUNNERS, format_args!("{member:016x}"));
    if let Some(&Value::Runner { timer, .. }) = table.get(&key).map(|row| &row.value) {
        table.renew_timer(timer);
    } else {
        let timer = table.start_timer(RUNNER_TTL_MS, &key);
        table.set(key.clone(), Value::Runner { member, timer });
        table.touch(Topic::Probes);
    }
    table.cloned(&key)
}

pub(in crate::state) fn leave(table: &mut Table, runner: &[u8]) {
    table.remove(runner);
    table.touch(Topic::Probes);
}

pub(in crate::state) fn report(checks: &mut Checks, member: u64, reports: &[Report]) {
    let member_of = |row: &Arc<Row>| {
        if let Value::Runner { member, .. } = row.value { Some(member) } else { None }
    };
    let runners: Vec<u64> = checks.table.scan(key::RUNNERS).filter_map(member_of).collect();
    for Report { node, id, probe, status, output } in reports {
        let check = lookup::check(checks.table, node, id)
            .filter(|it| it.probe().is_some_and(|it| it.fingerprint() == *probe));
        let Some((check, turn)) = check.and_then(|it| Some((it, it.turn_of(member, &runners)?)))
        else {
            continue;
        };
        let (after, is_suspected) = check.after(turn, *status);
        let output = if after == *status { output } else { &check.output }.clone();
        checks.set(Check { status: after, is_suspected, output, ..check.clone() });
    }
}
