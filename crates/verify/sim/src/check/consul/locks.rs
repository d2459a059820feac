//! Checks that sessions and TTL checks last as long as callers count on, and that a lock therefore has one holder.

use super::history::{History, LockHold};
use super::log::Log;
use base::Time;

/// No session expires within twice its TTL of the start of an acknowledged renewal, and no check within its TTL.
pub(super) fn check_expiries(history: &History, log: &Log) -> Result<(), String> {
    for expiry in &log.expiries {
        let mut renewals = history.renewals.iter().filter(|it| it.id == expiry.id);
        if let Some(renewal) = renewals.find(|it| it.from < expiry.at && expiry.at < it.until) {
            return Err(format!(
                "{} expired at {}, before {}",
                expiry.id, expiry.at, renewal.until
            ));
        }
    }
    Ok(())
}

/// No two callers believe at the same time that they hold a lock.
pub(super) fn check_exclusion(history: &History, _: &Log) -> Result<(), String> {
    check_successors(history, "two holders", |it| it.until)
}

/// Unless its holder has released a lock, nobody gets it before the lock delay has passed.
pub(super) fn check_delays(history: &History, _: &Log) -> Result<(), String> {
    check_successors(history, "the lock delay was not kept", |it| it.until + it.delay)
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
        Some((one, next)) => Err(format!("{what}: {one:?} and {next:?}")),
        None => Ok(()),
    }
}
