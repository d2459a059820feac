//! Checks znode reads, the deletion of ephemeral znodes, and the numbering of sequential znodes.

use super::history::History;
use super::log::{Log, Transaction};
use crate::record::describe::{self, zk};
use crate::reference::zookeeper::ZooKeeperModel;
use base::Revision;
use bytes::Bytes;
use std::collections::BTreeMap;
use zookeeper::{Change, Event, Mode, Op, Query, Read};

/// The number of digits at the end of a sequential znode's name.
const DIGITS: usize = 10;

/// Checks that each read returns the same result as the reference model at its zxid.
pub(super) fn check_reads(history: &History, log: &Log) -> Result<(), String> {
    let calls = history.connections.iter().flat_map(|it| &it.calls);
    let mut calls: Vec<_> = calls.filter_map(|it| Some((it.reply.as_ref()?.zxid, it))).collect();
    calls.sort_by_key(|(zxid, _)| *zxid);
    let mut model = ZooKeeperModel::default();
    let mut commands = log.commands.iter();
    for (zxid, call) in calls {
        while model.zxid() < zxid
            && let Some(next) = commands.next()
        {
            model.apply(&next.command, next.log_time);
        }
        // Skip watch lookups, because the model does not track a connection's watches.
        for (read, outcome) in call.reads().filter(|(it, _)| !matches!(it, Read::FindWatch { .. }))
        {
            let query =
                Query::Read { session: None, credentials: [].into(), reads: vec![read.clone()] };
            let expected = model.query(&query);
            if model.zxid() != zxid || expected.outcomes().ne([outcome]) {
                return Err(format!(
                    "a read at zxid {zxid} does not match the reference model\n    read: \
                     {}\n    received: {}\n    expected: {}",
                    zk::read(read),
                    zk::outcome(outcome),
                    zk::response(&expected)
                ));
            }
        }
    }
    Ok(())
}

/// Checks that an ephemeral znode is deleted by the transaction that ends its session, unless a
/// client deleted it earlier.
pub(super) fn check_ephemerals(_: &History, log: &Log) -> Result<(), String> {
    for (Transaction { session, reply, .. }, op, path) in log.creations() {
        if !matches!(op, Op::Create { mode: Mode::Ephemeral, .. }) {
            continue;
        }
        let is_about = |it: &Change, event| it.event == event && it.path.bytes() == path;
        let later = log.changes.iter().skip(log.until(Revision(reply.zxid.0 - 1)).len());
        let mut later = later.skip_while(|it| !is_about(it, Event::Created));
        let deleted = later.find(|it| is_about(it, Event::Deleted)).map(|it| it.zxid);
        let ended = log.ends.get(&session.id).map(|it| it.zxid);
        let is_requested = deleted
            .is_some_and(|zxid| ended.is_none_or(|end| zxid < end) && deletes(log, zxid, path));
        if deleted != ended && !is_requested {
            let id = session.id;
            return Err(format!(
                "ephemeral znode {} was not deleted together with session {id} (zxid of the \
                 deletion: {}, zxid of the session's end: {})",
                path.escape_ascii(),
                describe::optional(deleted),
                describe::optional(ended)
            ));
        }
    }
    Ok(())
}

/// Returns true if the transaction with this zxid explicitly deletes the znode.
fn deletes(log: &Log, zxid: Revision, znode: &Bytes) -> bool {
    let first = log.transactions.partition_point(|it| it.reply.zxid < zxid);
    let found = log.transactions.get(first).filter(|it| it.reply.zxid == zxid && it.is_ok());
    let mut ops = found.into_iter().flat_map(|it| &it.ops);
    ops.any(|op| matches!(op, Op::Delete { path, .. } if path.bytes() == znode))
}

/// Checks that the numbers of a znode's sequential children increase. The numbering restarts if the
/// parent is re-created.
pub(super) fn check_sequence_numbers(_: &History, log: &Log) -> Result<(), String> {
    let mut last: BTreeMap<&[u8], &[u8]> = BTreeMap::new();
    for (_, op, path) in log.creations() {
        last.remove(&path[..]);
        if matches!(op, Op::Create { is_sequential: true, .. }) {
            let parent = path.split_at(path.iter().rposition(|it| *it == b'/').unwrap_or(0)).0;
            let number = path.split_at(path.len().saturating_sub(DIGITS)).1;
            if let Some(earlier) = last.insert(parent, number).filter(|it| *it >= number) {
                return Err(format!(
                    "sequential znode {} does not have a higher number than its predecessor, {}",
                    path.escape_ascii(),
                    earlier.escape_ascii()
                ));
            }
        }
    }
    Ok(())
}
