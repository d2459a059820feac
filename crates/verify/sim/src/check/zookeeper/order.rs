//! Checks the order of requests: within a connection, across the connections of a client, and
//! between clients.

use super::history::{Call, History, Requested, rejection};
use super::log::{Log, Transaction};
use crate::record::describe;
use base::Revision;
use std::collections::{BTreeMap, VecDeque};
use zookeeper::{Attachment, Code, Op};

/// Checks that each connection's writes appear in the log at most once, in order and without gaps.
/// Every acknowledged write must be in the log, with the result that its client received.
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
            if let Requested::Write(ops) = &call.requested {
                let taken = take_write(logged, call, ops, history.disk_was_full)?;
                let changes = ops.iter().any(|op| !matches!(op, Op::Check { .. }));
                if taken.is_some_and(|it| changes && it.is_ok() && it.reply.zxid <= seen) {
                    return Err(format!(
                        "a write was already visible in an earlier response, at zxid \
                         {seen}\n    write: {}",
                        describe::optional(taken)
                    ));
                }
            }
            seen = call.reply.as_ref().map_or(seen, |it| it.zxid);
        }
    }
    match logged.values().find_map(VecDeque::front) {
        Some(extra) => Err(format!(
            "the log contains a write that was never sent, was rejected, or is a duplicate\n    \
             write: {extra}"
        )),
        None => Ok(()),
    }
}

/// Matches a write against its connection's next logged transaction, and removes and returns that
/// transaction.
fn take_write<'a>(
    logged: &mut VecDeque<&'a Transaction>,
    call: &Call,
    ops: &[Op],
    may_be_rejected: bool,
) -> Result<Option<&'a Transaction>, String> {
    let next = logged.front().copied();
    let is_next = |it: &Transaction| {
        it.ops == ops && call.reply.as_ref().is_none_or(|reply| *reply == it.reply)
    };
    match (&call.reply, call.responded) {
        (None, Some(_)) => Ok(None),
        _ if next.is_some_and(is_next) => Ok(logged.pop_front()),
        (None, None) if next.is_none() || may_be_rejected => Ok(None),
        _ => Err(format!(
            "a write is missing from the log, out of order, or has a different result\n    \
             request: {call}\n    next in the log: {}",
            describe::optional(next)
        )),
    }
}

/// Checks that no response reflects an older state than an earlier response or event on the same
/// client. Only reads may return an older state than another client had observed when they were
/// sent.
pub(super) fn check_zxids(history: &History, log: &Log) -> Result<(), String> {
    let last = log.changes.last().map_or(Revision::ZERO, |it| it.zxid);
    let mut seen_by: BTreeMap<usize, Revision> = BTreeMap::new();
    for connection in &history.connections {
        let seen = seen_by.entry(connection.client).or_default();
        let mut notified = Revision::ZERO;
        for call in &connection.calls {
            notified = call.events.last().map_or(notified, |it| it.zxid);
            let Some(reply) = &call.reply else { continue };
            // Pipelined writes share a log entry, so the events of all of them arrive before the
            // first response.
            let least = match call.requested {
                Requested::Read(_) | Requested::LogIn | Requested::SetWatches(_) => notified,
                Requested::Sync => notified.max(call.newest),
                Requested::Connect(_) | Requested::Close | Requested::Write(_) => call.newest,
            };
            let least = least.max(*seen);
            if !(least..=last).contains(&reply.zxid) {
                let client = connection.client;
                return Err(format!(
                    "client {client} received zxid {}, but expected {least} to {last}\n    \
                     request: {call}",
                    reply.zxid
                ));
            }
            *seen = reply.zxid;
        }
    }
    Ok(())
}

/// Checks that a request is rejected if and only if its session has ended or has moved to another
/// connection.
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
        if rejection(&it.reply) != expected {
            return Err(format!(
                "session {} was wrongly accepted or rejected\n    expected error: \
                 {}\n    transaction: {it}",
                it.session.id,
                describe::optional(expected.map(Code::name))
            ));
        }
    }
    for connection in &history.connections {
        for call in &connection.calls {
            let expected = match (&call.requested, connection.session, &call.reply) {
                (Requested::Connect(id), _, Some(reply)) => expected(*id, None, reply.zxid),
                (
                    Requested::Read(_)
                    | Requested::Sync
                    | Requested::LogIn
                    | Requested::SetWatches(_),
                    Some(session),
                    Some(reply),
                ) => expected(session.id, Some(session.owner), reply.zxid),
                _ => continue,
            };
            if call.rejection() != expected {
                return Err(format!(
                    "session {} was wrongly accepted or rejected\n    expected error: \
                     {}\n    request: {call}",
                    connection.session.map_or(0, |it| it.id),
                    describe::optional(expected.map(Code::name))
                ));
            }
        }
    }
    Ok(())
}
