//! Encodes replies and watch events.

use super::auth;
use super::wire::opcode::{
    ADD_WATCH, CREATE, CREATE_CONTAINER, CREATE_TTL, CREATE2, ERROR, GET_CHILDREN2, MULTI,
};
use super::wire::{Output, frame};
use alloc::vec::Vec;
use zookeeper::{Code, Event, Outcome, Path};

/// The `xid` of watch events, and their connection state, which is always `SyncConnected`.
const EVENT_XID: i32 = -1;
const CONNECTED: i32 = 3;

/// The header at the start of every reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplyHeader {
    pub(super) xid: i32,
    pub(super) zxid: i64,
    pub(super) error: Option<Code>,
}

/// Appends the reply to a failed SASL login. The Java client reads a token regardless of the error,
/// and only reports the failure if that token is null. If the token were missing, it would
/// reconnect forever.
pub(super) fn without_token(out: &mut Vec<u8>, ReplyHeader { xid, zxid, error }: ReplyHeader) {
    frame(out, |out| {
        out.int(xid).long(zxid).int(error.map_or(0, |code| code as i32)).buffer(None);
    });
}

/// Appends a reply. Error replies have no body.
pub(super) fn reply(
    out: &mut Vec<u8>,
    ReplyHeader { xid, zxid, error }: ReplyHeader,
    body: impl FnOnce(&mut Output<'_>),
) {
    frame(out, |out| {
        out.int(xid).long(zxid).int(error.map_or(0, |code| code as i32));
        if error.is_none() {
            body(out);
        }
    });
}

pub(super) fn event(out: &mut Vec<u8>, zxid: i64, event: Event, path: &Path) {
    let kind = match event {
        Event::Created => 1,
        Event::Deleted => 2,
        Event::Data => 3,
        Event::Children => 4,
        Event::Other | Event::Detached { .. } => return,
    };
    reply(out, ReplyHeader { xid: EVENT_XID, zxid, error: None }, |out| {
        _ = out.int(kind).int(CONNECTED).string(path.bytes())
    });
}

/// Writes the reply body for a successful operation.
pub(super) fn outcome(out: &mut Output<'_>, opcode: i32, outcome: &Outcome) {
    match outcome {
        Outcome::Created { path, .. } if opcode == CREATE => _ = out.string(path),
        Outcome::Created { path, stat } => _ = out.string(path).stat(stat),
        Outcome::Stat { stat } => _ = out.stat(stat),
        Outcome::Data { data, stat } => _ = out.buffer(data.as_deref()).stat(stat),
        Outcome::Children { names, stat } => {
            out.strings(names);
            if opcode == GET_CHILDREN2 {
                out.stat(stat);
            }
        }
        Outcome::Paths { paths } => _ = out.strings(paths),
        Outcome::Acl { acls, stat } => {
            out.count(acls.len());
            for acl in acls.iter() {
                out.int(acl.permissions)
                    .string(auth::name_of(acl.identity.scheme))
                    .string(&acl.identity.id);
            }
            out.stat(stat);
        }
        Outcome::Count { count } => _ = out.int(i32::try_from(*count).unwrap_or(i32::MAX)),
        Outcome::Done if opcode == ADD_WATCH => _ = out.int(0),
        _ => {}
    }
}

/// Writes the reply body for a `multi` or `multiRead`. If a `multi` fails, all of its results are
/// errors, some of which have code 0.
pub(super) fn multi(out: &mut Output<'_>, opcode: i32, parts: &[i32], outcomes: &[Outcome]) {
    let is_undone =
        opcode == MULTI && outcomes.iter().any(|it| matches!(it, Outcome::Failed { .. }));
    for (part, it) in parts.iter().copied().zip(outcomes) {
        let error = if let Outcome::Failed { code } = it { *code as i32 } else { 0 };
        if is_undone || error != 0 {
            out.int(ERROR).boolean(false).int(error).int(error);
        } else {
            let part = if matches!(part, CREATE_CONTAINER | CREATE_TTL) { CREATE2 } else { part };
            outcome(out.int(part).boolean(false).int(0), part, it);
        }
    }
    out.int(-1).boolean(true).int(-1);
}
