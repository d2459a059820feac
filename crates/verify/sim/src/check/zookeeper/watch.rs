//! Checks that a connection receives exactly the events for its watches, in order, and that each
//! event arrives before any response that reflects its change. A watch that is re-registered on a
//! new connection must report the changes that it missed.

use super::history::{Call, ConnectionHistory, History, Watch};
use super::log::Log;
use crate::record::describe::{self, zk};
use base::Revision;
use std::collections::BTreeMap;
use zookeeper::{Change, Event, Outcome, Read, WatchKind};

pub(super) fn check(history: &History, log: &Log) -> Result<(), String> {
    let mut followed = BTreeMap::new();
    history.connections.iter().try_for_each(|connection| {
        check_connection(connection, log, followed.entry(connection.client).or_default())
            .map_err(|why| format!("session {}: {why}", connection.session.map_or(0, |it| it.id)))
    })
}

/// Steps through the log's changes to compute the events that one connection must receive.
struct Follower<'a> {
    /// The changes that have not been processed yet.
    ahead: &'a [Change],
    watches: Vec<Watch>,
}

/// Checks one connection. `followed` is the zxid up to which the client has received the events for
/// all its watches.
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
                return Err(format!(
                    "a response arrived before the watch event for an earlier change\n    \
                     response: {}\n    change: {}",
                    zk::reply(reply),
                    zk::change(late)
                ));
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
            expected => Err(format!(
                "received the wrong watch event\n    received: {}\n    expected: {}",
                zk::change(event),
                describe::optional(expected.map(zk::change))
            )),
        }
    }

    /// Advances through the changes up to `limit`, and returns the first one that triggers a watch.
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

/// Checks the watches that a call re-registers. `changes` are all changes up to the zxid of its
/// response.
fn check_missed(call: &Call, changes: &[Change], followed: Revision) -> Result<(), String> {
    for (read, outcome) in call.reads() {
        let Read::Watch { path, kind, since } = read else { continue };
        let watch = Watch { path: path.clone(), kind: *kind };
        // The client derives `since` from earlier replies, so an incorrect reply could make it too
        // high.
        let since = followed.min(Revision(since.cast_unsigned()));
        let mut missed = changes.iter().rev().take_while(|it| it.zxid > since);
        let last = missed.find(|it| watch.fires(it));
        let must_fire = match kind {
            WatchKind::Data | WatchKind::Children => last.is_some(),
            // As in ZooKeeper, a znode that was created and deleted in the meantime triggers no
            // event.
            WatchKind::Exists => last.is_some_and(|it| it.event != Event::Deleted),
            WatchKind::Persistent | WatchKind::Recursive => false,
        };
        if must_fire != matches!(outcome, Outcome::Missed { .. }) {
            return Err(format!(
                "a re-registered watch reported missed changes incorrectly\n    watch: \
                 {}\n    outcome: {}\n    last missed change: {}",
                zk::read(read),
                zk::outcome(outcome),
                describe::optional(last.map(zk::change))
            ));
        }
    }
    Ok(())
}
