//! Checks the order of requests: within a connection, across the connections of a client, and between clients.

use super::history::{Asked, Call, History, refusal};
use super::log::{Log, Transaction};
use base::Revision;
use std::collections::{BTreeMap, VecDeque};
use zookeeper::{Attachment, Code, Op};

/// The log has the writes of a connection once, in order and without a gap, and among them all that were acknowledged,
/// with the results that their client got.
pub(super) fn check_writes(history: &History, log: &Log) -> Result<(), String> {
    let mut logged: BTreeMap<Revision, VecDeque<&Transaction>> = BTreeMap::new();
    log.transactions
        .iter()
        .for_each(|it| logged.entry(it.session.owner).or_default().push_back(it));
    for connection in &history.connections {
        let Some(session) = connection.session else { continue };
        let logged = logged.entry(session.owner).or_default();
        let mut seen = Revision::ZERO;
        for call in &connection.calls {
            if let Asked::Write(ops) = &call.asked {
                let taken = take_write(logged, call, ops, history.disk_was_full)?;
                let changes = ops.iter().any(|op| !matches!(op, Op::Check { .. }));
                if taken.is_some_and(|it| changes && it.is_ok() && it.reply.zxid <= seen) {
                    return Err(format!("an earlier response, of {seen}, shows {taken:?}"));
                }
            }
            seen = call.reply.as_ref().map_or(seen, |it| it.zxid);
        }
    }
    match logged.values().find_map(VecDeque::front) {
        Some(extra) => Err(format!("not sent, refused, or in the log twice: {extra:?}")),
        None => Ok(()),
    }
}

/// Removes the transaction of a write from the front of its connection's, if it has one.
fn take_write<'a>(
    logged: &mut VecDeque<&'a Transaction>,
    call: &Call,
    ops: &[Op],
    may_be_refused: bool,
) -> Result<Option<&'a Transaction>, String> {
    let next = logged.front().copied();
    let is_next = |it: &Transaction| {
        it.ops == ops && call.reply.as_ref().is_none_or(|reply| *reply == it.reply)
    };
    match (&call.reply, call.answered) {
        (None, Some(_)) => Ok(None),
        _ if next.is_some_and(is_next) => Ok(logged.pop_front()),
        (None, None) if next.is_none() || may_be_refused => Ok(None),
        _ => Err(format!("the log has {next:?} in place of {call:?}")),
    }
}

/// No response shows an older state than an earlier response or event of its client. Only a read may show an older one
/// than another client had seen when it was sent.
pub(super) fn check_zxids(history: &History, log: &Log) -> Result<(), String> {
    let last = log.changes.last().map_or(Revision::ZERO, |it| it.zxid);
    let mut seen_by: BTreeMap<usize, Revision> = BTreeMap::new();
    for connection in &history.connections {
        let seen = seen_by.entry(connection.client).or_default();
        let mut notified = Revision::ZERO;
        for call in &connection.calls {
            notified = call.events.last().map_or(notified, |it| it.zxid);
            let Some(reply) = &call.reply else { continue };
            // Pipelined writes share a log entry, and the events of all come before the first response.
            let least = match call.asked {
                Asked::Read(_) | Asked::LogIn | Asked::SetWatches(_) => notified,
                Asked::Sync => notified.max(call.newest),
                Asked::Connect(_) | Asked::Close | Asked::Write(_) => call.newest,
            };
            let least = least.max(*seen);
            if !(least..=last).contains(&reply.zxid) {
                let client = connection.client;
                return Err(format!("client {client} expects {least} to {last}: {call:?}"));
            }
            *seen = reply.zxid;
        }
    }
    Ok(())
}

/// A request is refused exactly if its session has ended or another connection has taken it up.
pub(super) fn check_sessions(history: &History, log: &Log) -> Result<(), String> {
    let mut moved_at = BTreeMap::new();
    let mut owners = BTreeMap::new();
    for Attachment { id, owner } in &log.attachments {
        moved_at.extend(owners.insert(*id, *owner).map(|earlier| (earlier, *owner)));
    }
    let expected = |id: i64, owner: Option<Revision>, zxid: Revision| {
        let has_ended = log.ends.get(&id).is_some_and(|end| end.zxid <= zxid);
        let has_moved = owner.and_then(|it| moved_at.get(&it)).is_some_and(|at| *at <= zxid);
        has_ended.then_some(Code::SessionExpired).or(has_moved.then_some(Code::SessionMoved))
    };
    for it in &log.transactions {
        let expected = expected(it.session.id, Some(it.session.owner), it.reply.zxid);
        if refusal(&it.reply) != expected {
            return Err(format!("expected {expected:?}: {it:?}"));
        }
    }
    for connection in &history.connections {
        for call in &connection.calls {
            let expected = match (&call.asked, connection.session, &call.reply) {
                (Asked::Connect(id), _, Some(reply)) => expected(*id, None, reply.zxid),
                (
                    Asked::Read(_) | Asked::Sync | Asked::LogIn | Asked::SetWatches(_),
                    Some(session),
                    Some(reply),
                ) => expected(session.id, Some(session.owner), reply.zxid),
                _ => continue,
            };
            if call.refusal() != expected {
                return Err(format!(
                    "expected {expected:?} for {:?}: {call:?}",
                    connection.session
                ));
            }
        }
    }
    Ok(())
}
