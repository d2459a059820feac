//! Checks that a connection gets exactly the events of its watches, in order, and each before any response that shows
//! its change. A watch that is set again on a new connection must report what it has missed.

use super::history::{Call, ConnectionHistory, History, Watch};
use super::log::Log;
use base::Revision;
use std::collections::BTreeMap;
use zookeeper::{Change, Event, Outcome, Read, WatchKind};

pub(super) fn check(history: &History, log: &Log) -> Result<(), String> {
    let mut followed = BTreeMap::new();
    history.connections.iter().try_for_each(|connection| {
        check_connection(connection, log, followed.entry(connection.client).or_default())
            .map_err(|why| format!("{:?} {why}", connection.session))
    })
}

/// Follows the changes of the log with the watches of one connection.
struct Follower<'a> {
    /// The changes that the connection has not passed yet.
    ahead: &'a [Change],
    watches: Vec<Watch>,
}

/// `followed`: up to this zxid the client has had the events of all its watches.
fn check_connection(
    connection: &ConnectionHistory,
    log: &Log,
    followed: &mut Revision,
) -> Result<(), String> {
    let mut follower = Follower { ahead: &log.changes, watches: Vec::new() };
    for call in &connection.calls {
        call.events.iter().try_for_each(|event| follower.on_event(event))?;
        if let Some(reply) = &call.reply {
            if let Some(late) = follower.next_event(reply.zxid) {
                return Err(format!("got {reply:?} without the event for {late:?}"));
            }
            check_missed(call, log.until(reply.zxid), *followed)?;
            if !call.precedes_watches(reply) {
                *followed = reply.zxid;
            }
            call.update(&mut follower.watches);
        }
    }
    connection.events.iter().try_for_each(|event| follower.on_event(event))
}

impl<'a> Follower<'a> {
    fn on_event(&mut self, event: &Change) -> Result<(), String> {
        match self.next_event(event.zxid) {
            Some(it) if (it.zxid, it.event, &it.path) == (event.zxid, event.event, &event.path) => {
                Ok(())
            }
            expected => Err(format!("got {event:?} in place of {expected:?}")),
        }
    }

    /// Passes changes up to `limit`, and stops after one that fires a watch.
    fn next_event(&mut self, limit: Revision) -> Option<&'a Change> {
        while let Some((change, rest)) = self.ahead.split_first().filter(|it| it.0.zxid <= limit) {
            self.ahead = rest;
            if self.watches.iter().any(|it| it.fires(change)) {
                self.watches.retain(|it| it.survives(change));
                return Some(change);
            }
        }
        None
    }
}

/// Checks the watches that a call sets again. `changes` are those that its response shows.
fn check_missed(call: &Call, changes: &[Change], followed: Revision) -> Result<(), String> {
    for (read, outcome) in call.reads() {
        let Read::Watch { path, kind, since } = read else { continue };
        let watch = Watch { path: path.clone(), kind: *kind };
        // The client takes `since` from the replies, so a wrong reply makes it too high.
        let since = followed.min(Revision(since.cast_unsigned()));
        let mut missed = changes.iter().rev().take_while(|it| it.zxid > since);
        let last = missed.find(|it| watch.fires(it));
        let must_fire = match kind {
            WatchKind::Data | WatchKind::Children => last.is_some(),
            // As in ZooKeeper, a znode that came and went meanwhile leaves no trace.
            WatchKind::Exists => last.is_some_and(|it| it.event != Event::Deleted),
            WatchKind::Persistent | WatchKind::Recursive => false,
        };
        if must_fire != matches!(outcome, Outcome::Missed { .. }) {
            return Err(format!("got {outcome:?} for {read:?}, which has missed {last:?}"));
        }
    }
    Ok(())
}
