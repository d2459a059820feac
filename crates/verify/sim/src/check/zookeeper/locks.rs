//! Checks that a client gives up its session before the cluster expires it, and therefore that the
//! lock has at most one holder.

use super::history::History;
use super::log::Log;

/// Checks that no session expires while its client still trusts it
/// (docs/design/apis.md).
pub(super) fn check_trust(history: &History, log: &Log) -> Result<(), String> {
    for connection in &history.connections {
        let Some(id) = connection.session.map(|it| it.id) else { continue };
        let until = connection.trusted_until;
        if let Some(expired) = log.ends.get(&id).and_then(|it| it.expired).filter(|at| *at < until)
        {
            return Err(format!(
                "session {id} expired at {expired}, but its client trusted it until {until}"
            ));
        }
    }
    Ok(())
}

/// Checks that no two clients believe that they hold the lock at the same time.
pub(super) fn check_exclusion(history: &History, _: &Log) -> Result<(), String> {
    let mut holds = history.holds.clone();
    holds.sort_by_key(|it| (it.from, it.until));
    match holds.iter().zip(holds.iter().skip(1)).find(|(one, next)| next.from < one.until) {
        Some((one, next)) => Err(format!(
            "two clients held the lock at the same time: session {} held it until {}, but \
             session {} acquired it at {}",
            one.session, one.until, next.session, next.from
        )),
        None => Ok(()),
    }
}
