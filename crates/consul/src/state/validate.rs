//! Checks the invariants of the whole table: it derives the links and timers from the rows, and compares them with those
//! that are stored.

use super::table::{Counters, Table};
use super::{acl, lookup};
use crate::catalog::{Check, Health};
use crate::key::{self, Topic};
use crate::row::{Row, Value};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::invariant;
use bytes::Bytes;
use model::chunk::{SnapshotError, refuse_if};

/// Stops the process on a violation.
pub(crate) fn validate(table: &Table) {
    table.validate();
    for row in table.rows_from(&[]) {
        invariant!(I190, has_dependencies(table, row), "{row:?}");
        invariant!(I191, has_links(table, row), "{row:?}");
        invariant!(I193, has_valid_revisions(table, row), "{row:?}");
    }
    invariant!(I191, has_no_other_links(table));
    invariant!(I192, has_valid_timers(table));
    invariant!(I193, has_valid_floor(table));
}

/// Checks the same rules in a table that was read from chunks, which are input.
pub(super) fn check_restored(table: &Table) -> Result<(), SnapshotError> {
    for row in table.rows_from(&[]) {
        refuse_if(!has_dependencies(table, row), "a row depends on one that is missing")?;
        refuse_if(!has_links(table, row), "a link is missing")?;
        refuse_if(!has_valid_revisions(table, row), "a row has impossible revisions")?;
    }
    refuse_if(!has_no_other_links(table), "a link belongs to no row")?;
    refuse_if(!has_valid_timers(table), "the timers are not those of the rows")?;
    refuse_if(!has_valid_floor(table), "the counters contradict each other")
}

fn has_links(table: &Table, row: &Row) -> bool {
    links_to(row).iter().all(|key| {
        table.get(key).is_some_and(|link| matches!(&link.value, Value::Link(to) if *to == row.key))
    })
}

/// If every row has its links, their number tells whether there are others.
fn has_no_other_links(table: &Table) -> bool {
    let stored = table.rows_from(&[]).filter(|row| matches!(row.value, Value::Link(_))).count();
    stored == table.rows_from(&[]).map(|row| links_to(row).len()).sum()
}

fn has_valid_revisions(table: &Table, row: &Row) -> bool {
    let is_ordered = row.created <= row.modified && row.modified <= table.counters().revision;
    is_ordered || matches!(row.value, Value::Link(_))
}

fn has_valid_timers(table: &Table) -> bool {
    let named: BTreeSet<i64> = table.rows_from(&[]).flat_map(|row| timers_of(&row.value)).collect();
    named.last().is_none_or(|last| *last <= table.counters().last_timer)
        && table.timers().owned().map(|it| it.id).eq(named)
}

fn has_valid_floor(table: &Table) -> bool {
    let Counters { revision, floor, restored, .. } = table.counters();
    restored <= floor && floor <= revision
}

/// Whether all that a row cannot outlive exists.
fn has_dependencies(table: &Table, row: &Row) -> bool {
    let has = |key: Bytes| table.get(&key).is_some();
    match &row.value {
        Value::Pair(pair) => pair.session.is_none_or(|id| has(key::of(key::SESSIONS, id))),
        Value::Node(node) => has(Topic::Node(&node.name).key()),
        Value::Service(it) => has(key::node(&it.node)) && has(Topic::Service(&it.name).key()),
        Value::Check(check) => has(key::node(&check.node)) && matches_service(table, check),
        Value::Session(session) => {
            let holds = |id| {
                lookup::check(table, &session.node, id)
                    .is_some_and(|it| it.status != Health::Critical)
            };
            has(key::node(&session.node)) && session.checks().all(holds)
        }
        Value::Token(_) | Value::Policy(_) => acl::is_enabled(table),
        _ => true,
    }
}

fn matches_service(table: &Table, check: &Check) -> bool {
    let matches = lookup::service(table, &check.node, &check.service_id)
        .is_some_and(|it| it.name == check.service_name && it.tags == check.service_tags);
    check.service_id.is_empty() || matches
}

/// The timers that a value names.
fn timers_of(value: &Value) -> impl Iterator<Item = i64> + use<> {
    let timers = match value {
        Value::Session(session) => [session.timer, 0],
        Value::Check(check) => [check.ttl_timer, check.critical_timer],
        Value::Token(token) => [token.timer, 0],
        Value::Runner { timer, .. } | Value::Delay { timer } => [*timer, 0],
        _ => [0, 0],
    };
    timers.into_iter().filter(|timer| *timer != 0)
}

/// The keys of the links to a row.
fn links_to(row: &Row) -> BTreeSet<Vec<u8>> {
    let prefixes = indexes_of(row).into_iter().chain(timers_of(&row.value).map(key::timed_by));
    prefixes.map(|prefix| [&prefix[..], &row.key].concat()).collect()
}

/// The prefixes of the links to a row, beside those of its timers.
fn indexes_of(row: &Row) -> Vec<Bytes> {
    match &row.value {
        Value::Pair(pair) => pair.session.map(key::held_by).into_iter().collect(),
        Value::Session(it) => {
            it.checks().chain([""]).map(|id| key::sessions_of(&it.node, id)).collect()
        }
        Value::Service(service) => Vec::from([key::instances(&service.name)]),
        Value::Check(check) => {
            let probes = check.probe().map(|_| key::PROBES.into());
            probes.into_iter().chain([key::checks_of(&check.node, &check.service_id)]).collect()
        }
        Value::Token(token) => Vec::from([key::secret(&token.secret.0)]),
        Value::Deleted => Vec::from([key::tombstones(row.modified.0)]),
        _ => Vec::new(),
    }
}
