//! Creates and ends sessions. Ending a session releases its locks.

use super::acl::{Permit, allow};
use super::lookup;
use super::table::Table;
use crate::acl::Resource;
use crate::catalog::Health;
use crate::key::{self, Topic};
use crate::request::RowRange;
use crate::response::Rejection;
use crate::row::{Pair, Row, Session, Value};
use crate::uuid::Uuid;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use model::Meter;

pub(super) fn create(
    table: &mut Table,
    permit: &Permit,
    session: &Session,
) -> Result<Vec<Arc<Row>>, Rejection> {
    allow(permit.rights().writes(Resource::Session, &session.node))?;
    let key = key::of(key::SESSIONS, session.id);
    if table.get(&key).is_some() {
        return Err(Rejection::Exists);
    }
    lookup::require_node(table, &session.node)?;
    for id in session.checks() {
        let check = lookup::check(table, &session.node, id)
            .ok_or_else(|| Rejection::Conflict(format!("Missing check '{id}' registration")))?;
        if check.status == Health::Critical {
            return Err(Rejection::Conflict(format!("Check '{id}' is in critical state")));
        }
    }
    let life_ms =
        base::mutant!(SessionLivesOneTtl, session.ttl_ms.saturating_mul(2), session.ttl_ms);
    let timer = table.start_timer(life_ms, &key);
    session
        .checks()
        .chain([""])
        .for_each(|id| table.link(&key::sessions_of(&session.node, id), &key));
    table.set(key.clone(), Value::Session(Session { timer, ..session.clone() }.into()));
    table.touch(Topic::Sessions);
    Ok(table.cloned(&key))
}

pub(super) fn destroy(table: &mut Table, permit: &Permit, id: Uuid) -> Result<(), Rejection> {
    if let Some(session) =
        table.get(&key::of(key::SESSIONS, id)).and_then(|row| row.session()).cloned()
    {
        allow(permit.rights().writes(Resource::Session, &session.node))?;
        end(table, &session);
    }
    Ok(())
}

/// Ends the sessions that depend on a check, or on the node itself if `check_id` is empty.
pub(super) fn end_all_of(table: &mut Table, node: &str, check_id: &str) {
    let rows = table.linked(key::sessions_of(node, check_id));
    table.delete_each(&rows, |table, row| row.session().into_iter().for_each(|it| end(table, it)));
}

/// Fails if a session in one of these lists holds a pair outside `writable`. See
/// [`key::sessions_of`].
pub(super) fn may_end_all(
    table: &Table,
    lists: BTreeSet<Bytes>,
    writable: &[RowRange],
    meter: &mut Meter,
) -> Result<(), Rejection> {
    let rows = lists.into_iter().flat_map(|it| table.follow(it)).inspect(|_| meter.visit(0));
    let sessions: BTreeSet<Uuid> = rows.filter_map(|row| Some(row.session()?.id)).collect();
    let pairs = sessions.into_iter().flat_map(|id| table.follow(key::held_by(id)));
    let mut pairs = pairs.inspect(|_| meter.visit(0));
    allow(pairs.all(|pair| writable.iter().any(|it| it.contains(&pair.key))))
}

/// Removes a session, releases or deletes its pairs, and starts their lock delay.
pub(super) fn end(table: &mut Table, session: &Session) {
    let key = key::of(key::SESSIONS, session.id);
    let held = key::held_by(session.id);
    let mut delay = 0;
    for row in table.linked(&held) {
        base::sometimes!(LockLostWithSession);
        table.unlink(&held, &row.key);
        match row.pair().filter(|_| !session.deletes_keys) {
            Some(pair) => {
                _ = table.set(row.key.clone(), Value::Pair(Pair { session: None, ..pair.clone() }))
            }
            None => table.delete_with_tombstone(&row.key),
        }
        delay_lock(table, row.pair_key(), session.lock_delay_ns.div_ceil(1_000_000), &mut delay);
    }
    table.stop_timer(session.timer);
    session
        .checks()
        .chain([""])
        .for_each(|id| table.unlink(&key::sessions_of(&session.node, id), &key));
    table.remove(&key);
    table.touch(Topic::Sessions);
}

/// Starts the lock delay for a key. All keys of a session share one timer, which is started for the
/// first key.
fn delay_lock(table: &mut Table, name: &str, ms: u64, timer: &mut i64) {
    if ms == 0 {
        return;
    }
    let key = key::of(key::DELAYS, name);
    // Any earlier delay must have elapsed, or the key could not have been acquired. Its expiry may
    // not have been applied yet, though.
    if let Some(&Value::Delay { timer: earlier }) = table.get(&key).map(|row| &row.value) {
        table.stop_timer(earlier).iter().for_each(|row| table.remove(&row.key));
    }
    match *timer {
        0 => *timer = table.start_timer(ms, &key),
        running => table.link(&key::timed_by(running), &key),
    }
    table.set(key, Value::Delay { timer: *timer });
}
