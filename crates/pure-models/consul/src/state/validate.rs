//! Checks the invariants of the entire table, by deriving the expected links and timers from the
//! rows and comparing them with the stored ones.

use super::catalog::presences;
use super::table::{Counters, Table};
use super::{acl, lookup};
use crate::catalog::Check;
use crate::key::{self, Topic};
use crate::presence::Liveness;
use crate::row::{Row, Value};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::invariant;
use bytes::Bytes;

/// Stops the process if an invariant is violated.
pub(crate) fn validate(table: &Table) {
    table.validate();
    let Counters { revision, floor, restored, last_timer } = table.counters();
    let mut stored = BTreeSet::new();
    let mut derived = BTreeSet::new();
    let mut timers = BTreeSet::new();
    for row in table.rows_from(&[]) {
        invariant!(I190, has_dependencies(table, row), "{row:?}");
        if let Value::Link(target) = &row.value {
            invariant!(I191, row.key.ends_with(target), "{row:?}");
            stored.insert(row.key.to_vec());
        } else {
            invariant!(I193, row.created <= row.modified && row.modified <= revision, "{row:?}");
        }
        let own = Some(timer_of(&row.value)).filter(|timer| *timer != 0);
        timers.extend(own);
        let prefixes = indexes_of(row).into_iter().chain(own.map(key::timed_by));
        derived.extend(prefixes.map(|prefix| [&prefix[..], &row.key].concat()));
    }
    let wrong = stored.symmetric_difference(&derived).next();
    invariant!(I191, wrong.is_none(), "{:?}", wrong.map(|it| Bytes::copy_from_slice(it)));
    invariant!(
        I192,
        table.timers().owned().map(|it| it.id).eq(timers.iter().copied()),
        "{timers:?}"
    );
    invariant!(I192, timers.last().is_none_or(|last| *last <= last_timer));
    invariant!(I193, restored <= floor && floor <= revision);
}

/// Returns true if everything that a row depends on exists.
fn has_dependencies(table: &Table, row: &Row) -> bool {
    let has = |key: Bytes| table.get(&key).is_some();
    match &row.value {
        Value::Pair(pair) => pair.session.is_none_or(|id| has(key::of(key::SESSIONS, id))),
        Value::Node(node) => has(Topic::Node(&node.name).key()),
        Value::Service(it) => has(key::node(&it.node)) && has(Topic::Service(&it.name).key()),
        Value::Check(check) => has(key::node(&check.node)) && matches_service(table, check),
        Value::Presence(it) => it.liveness == Liveness::Left || has(key::node(&it.agent.node)),
        Value::BootId(_) => {
            let node = row.key.strip_prefix(key::BOOT_IDS.as_bytes());
            node.is_some_and(|it| has([key::AGENTS.as_bytes(), it].concat().into()))
        }
        Value::Session(session) => {
            let holds = |id| {
                lookup::check(table, &session.node, id)
                    .is_some_and(|it| lookup::keeps_sessions(table, it))
            };
            has(key::node(&session.node)) && session.checks().all(holds)
        }
        Value::Token(_) | Value::Policy(_) | Value::Role(_) => acl::is_enabled(table),
        _ => true,
    }
}

fn matches_service(table: &Table, check: &Check) -> bool {
    let matches = lookup::service(table, &check.node, &check.service_id)
        .is_some_and(|it| it.name == check.service_name && it.tags == check.service_tags);
    check.service_id.is_empty() || matches
}

/// Returns the ID of the timer that a value refers to, or 0 for none.
fn timer_of(value: &Value) -> i64 {
    match value {
        Value::Session(session) => session.timer,
        Value::Presence(presence) => presence.timer,
        Value::Token(token) => token.timer,
        Value::Delay { timer } => *timer,
        _ => 0,
    }
}

/// Returns the prefixes of the links to a row, excluding timer links.
fn indexes_of(row: &Row) -> Vec<Bytes> {
    match &row.value {
        Value::Pair(pair) => pair.session.map(key::held_by).into_iter().collect(),
        Value::Session(it) => {
            it.checks().chain([""]).map(|id| key::sessions_of(&it.node, id)).collect()
        }
        Value::Service(service) => Vec::from([key::instances(&service.name)]),
        Value::Check(check) => Vec::from([key::checks_of(&check.node, &check.service_id)]),
        Value::Presence(it) => {
            presences::index_of(it.liveness).map(Bytes::from).into_iter().collect()
        }
        Value::Token(token) => Vec::from([key::secret(&token.secret.0)]),
        Value::Deleted => Vec::from([key::tombstones(row.modified.0)]),
        _ => Vec::new(),
    }
}
