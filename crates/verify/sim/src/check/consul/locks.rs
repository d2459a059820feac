//! Checks that sessions and TTL checks last as long as clients expect, and therefore that a lock
//! has at most one holder.

use super::history::{History, LockHold};
use super::log::Log;
use base::Time;

/// Checks that no session expires within twice its TTL after the start of an acknowledged renewal,
/// and that no check expires within its TTL.
pub(super) fn check_expiries(history: &History, log: &Log) -> Result<(), String> {
    for expiry in &log.expiries {
        let mut renewals = history.renewals.iter().filter(|it| it.id == expiry.id);
        if let Some(renewal) = renewals.find(|it| it.from < expiry.at && expiry.at < it.until) {
            return Err(format!(
                "{} expired at {}, but was renewed until {}",
                expiry.id, expiry.at, renewal.until
            ));
        }
    }
    Ok(())
}

/// Checks that no two clients believe that they hold the same lock at the same time.
pub(super) fn check_exclusion(history: &History, _: &Log) -> Result<(), String> {
    check_successors(history, "two clients held a lock at the same time", |it| it.until)
}

/// Checks that no client acquires a lock during its lock delay. There is no delay if the holder
/// released the lock.
pub(super) fn check_delays(history: &History, _: &Log) -> Result<(), String> {
    check_successors(history, "a lock was acquired during its lock delay", |it| it.until + it.delay)
}

fn check_successors(
    history: &History,
    what: &str,
    free_at: fn(&LockHold) -> Time,
) -> Result<(), String> {
    let mut holds: Vec<&LockHold> = history.holds.iter().collect();
    holds.sort_by_key(|it| (it.lock, it.from, it.until));
    let mut pairs = holds.iter().zip(holds.iter().skip(1));
    match pairs.find(|(one, next)| one.lock == next.lock && next.from < free_at(one)) {
        Some((one, next)) => Err(format!(
            "{what}: lock {} was held from {} to {}, and acquired again at {}",
            one.lock, one.from, one.until, next.from
        )),
        None => Ok(()),
    }
}
