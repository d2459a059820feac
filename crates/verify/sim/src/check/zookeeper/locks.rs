//! Checks that a client gives up its session before the cluster does, and that a lock therefore has one holder.

use super::history::History;
use super::log::Log;

/// No session expires while its client trusts it (docs/decisions/0061-zookeeper.md).
pub(super) fn check_trust(history: &History, log: &Log) -> Result<(), String> {
    for connection in &history.connections {
        let Some(id) = connection.session.map(|it| it.id) else { continue };
        let until = connection.trusted_until;
        if let Some(expired) = log.ends.get(&id).and_then(|it| it.expired).filter(|at| *at < until)
        {
            return Err(format!(
                "session {id} expired at {expired}, and was trusted until {until}"
            ));
        }
    }
    Ok(())
}

/// No two clients believe at the same time that they hold the lock.
pub(super) fn check_exclusion(history: &History, _: &Log) -> Result<(), String> {
    let mut holds = history.holds.clone();
    holds.sort_by_key(|it| (it.from, it.until));
    match holds.iter().zip(holds.iter().skip(1)).find(|(one, next)| next.from < one.until) {
        Some((one, next)) => Err(format!("two holders: {one:?} and {next:?}")),
        None => Ok(()),
    }
}
