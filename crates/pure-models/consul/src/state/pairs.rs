//! Operations on key-value pairs and their locks.

use super::acl::allow;
use super::table::Table;
use crate::acl::{Resource, Rights};
use crate::key;
use crate::request::{Op, Target, Verb};
use crate::response::Rejection;
use crate::row::{Pair, Row, Value};
use crate::uuid::Uuid;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;

/// The maximum number of locks per session. It is limited because a single log entry releases all
/// of them when the session ends.
pub const LOCKS_PER_SESSION_MAX: u64 = 16_384;

/// Returns the pairs in [`Rights::readable_ranges`]. The caller must still filter out pairs that
/// match a deny rule.
pub(super) fn readable<'a>(
    table: &'a Table,
    rights: &Rights,
    prefix: &str,
) -> impl Iterator<Item = &'a Arc<Row>> + use<'a> {
    rights.readable_ranges(prefix).into_iter().flat_map(|keys| {
        let start = keys.start().clone();
        table.scan(start).take_while(move |row| keys.contains(&row.key))
    })
}

pub(super) fn is_allowed(rights: &Rights, verb: Verb, name: &str) -> bool {
    match verb {
        Verb::GetTree => true,
        Verb::DeleteTree => rights.writes_keys_below(name),
        _ if verb.writes() => rights.writes(Resource::Key, name),
        _ => rights.reads(Resource::Key, name),
    }
}

pub(super) fn run(table: &mut Table, rights: &Rights, op: &Op) -> Result<Vec<Arc<Row>>, Rejection> {
    let Op { verb, index, target: Target::Pair { key: ref name, ref value, flags, session } } = *op
    else {
        return Err(Rejection::Missing);
    };
    allow(is_allowed(rights, verb, name))?;
    let key = key::pair(name);
    // A plain write is unconditional, so it can skip the extra lookup.
    let old = if verb == Verb::Set { None } else { table.get(&key).cloned() };
    let holder = old.as_ref().and_then(|row| row.pair()?.session);
    let mut acquisitions = 0;
    let is_expected = old.as_ref().map_or(0, |row| row.modified.0) == index;
    match verb {
        Verb::Get | Verb::CheckIndex | Verb::CheckSession if old.is_none() => {
            return Err(Rejection::Missing);
        }
        Verb::Cas | Verb::CheckIndex if !is_expected => return Err(Rejection::Stale),
        Verb::DeleteCas if old.is_some() && !is_expected => return Err(Rejection::Stale),
        Verb::CheckSession if holder != session => return Err(Rejection::NotHolder),
        Verb::Unlock if holder.is_none() || holder != session => {
            return Err(Rejection::NotHolder);
        }
        Verb::CheckNotExists if old.is_some() => return Err(Rejection::Exists),
        Verb::GetOrEmpty if old.is_none() => {
            let zero = Revision::ZERO;
            let value = Value::Pair(Pair::default());
            return Ok(Vec::from([Row { key, created: zero, modified: zero, value }.into()]));
        }
        Verb::GetTree => {
            let may_read = |row: &&Arc<Row>| rights.reads(Resource::Key, row.pair_key());
            return Ok(readable(table, rights, name).filter(may_read).cloned().collect());
        }
        Verb::DeleteTree => {
            let rows: Vec<_> = table.scan(&key).cloned().collect();
            table.delete_each(&rows, delete);
        }
        Verb::Delete | Verb::DeleteCas => old.iter().for_each(|row| delete(table, row)),
        Verb::Lock if holder.is_none() || holder != session => {
            acquire(table, name, &key, holder, session)?;
            acquisitions = base::mutant!(LockIndexNotRaised, 1, 0);
        }
        Verb::Unlock => {
            let released = holder.filter(|_| base::mutant!(ReleasedLockStaysLinked, true, false));
            released.into_iter().for_each(|id| table.unlink(&key::held_by(id), &key));
        }
        _ => {}
    }
    if !verb.stores() {
        return Ok(old.filter(|_| !verb.writes()).into_iter().collect());
    }
    let updated = table.update(&key, |old| {
        let old = old.and_then(Row::pair);
        let lock_index = old.map_or(0, |it| it.lock_index).saturating_add(acquisitions);
        let session = match verb {
            Verb::Lock => session,
            Verb::Unlock => None,
            _ => old.and_then(|it| it.session),
        };
        // Copy the value, so that the row does not keep the log entry in memory.
        Value::Pair(Pair { value: Bytes::copy_from_slice(value), flags, lock_index, session })
    });
    Ok(Vec::from([updated.row]))
}

fn acquire(
    table: &mut Table,
    name: &str,
    key: &Bytes,
    holder: Option<Uuid>,
    session: Option<Uuid>,
) -> Result<(), Rejection> {
    // Check the timer itself, because the entry that removes a delay is applied slightly after the
    // delay ends.
    if let Some(Value::Delay { timer }) =
        table.get(&key::of(key::DELAYS, name)).map(|row| &row.value)
        && base::mutant!(LockDelayIgnored, !table.is_over(*timer), false)
    {
        base::sometimes!(LockDelayed);
        return Err(Rejection::LockDelay);
    }
    let session = session.filter(|id| table.get(&key::of(key::SESSIONS, id)).is_some());
    let held = key::held_by(session.ok_or(Rejection::UnknownSession)?);
    if holder.is_some() {
        return Err(Rejection::Locked);
    }
    if table.count(&held) >= LOCKS_PER_SESSION_MAX {
        return Err(Rejection::Conflict(format!(
            "a session can hold at most {LOCKS_PER_SESSION_MAX} locks"
        )));
    }
    table.link(&held, key);
    Ok(())
}

fn delete(table: &mut Table, row: &Row) {
    if let Some(id) = row.pair().and_then(|pair| pair.session) {
        table.unlink(&key::held_by(id), &row.key);
    }
    table.delete_with_tombstone(&row.key);
}
