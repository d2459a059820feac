//! What ZooKeeper's clients have sent, received and believed.

use base::{Revision, Time};
use zookeeper::{Attachment, Change, Code, Event, Op, Outcome, Path, Read, Reply, WatchKind};

/// The history of all clients.
#[derive(Clone, Default, Debug)]
pub struct History {
    /// The connections of each client are in the order of their use.
    pub connections: Vec<ConnectionHistory>,
    /// Whenever a client believed that it held the lock.
    pub holds: Vec<LockHold>,
    /// A disk was full, so a write without a response may have been refused.
    pub disk_was_full: bool,
}

/// One connection, as its client saw it.
#[derive(Clone, Default, Debug)]
pub struct ConnectionHistory {
    /// The client. It has one connection at a time.
    pub client: usize,
    /// The session that it got.
    pub session: Option<Attachment>,
    /// Its requests, in the order in which they were sent.
    pub calls: Vec<Call>,
    /// The events after the last response.
    pub events: Vec<Change>,
    /// Until when the client took the connection for proof that its session was alive.
    pub trusted_until: Time,
}

/// A request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Asked {
    /// To take up the session with this id, or to begin one if it is 0.
    Connect(i64),
    /// To end the session.
    Close,
    /// One transaction.
    Write(Vec<Op>),
    /// Reads of one state.
    Read(Vec<Read>),
    /// To catch up with the leader.
    Sync,
    /// To add an identity.
    LogIn,
    /// To set these watches of an earlier connection again.
    SetWatches(Vec<Read>),
}

/// A request and its response.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request.
    pub asked: Asked,
    /// When it was sent.
    pub sent: Time,
    /// The highest zxid that any client had received by then.
    pub newest: Revision,
    /// The events between the previous response and its own.
    pub events: Vec<Change>,
    /// When its response came.
    pub answered: Option<Time>,
    /// The response, unless the node refused the request. It has the zxid at which it was served, even if its frame has none.
    pub reply: Option<Reply>,
}

/// A time in which a client believed that it held the lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LockHold {
    /// The client's session.
    pub session: i64,
    /// When it learned that it was first.
    pub from: Time,
    /// When it began to release the lock, or stopped trusting its connection.
    pub until: Time,
}

/// A watch that a client has set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The znode.
    pub path: Path,
    /// What it waits for.
    pub kind: WatchKind,
}

impl Call {
    /// Each read with its outcome. There are none if the session was refused.
    pub fn reads(&self) -> impl Iterator<Item = (&Read, &Outcome)> {
        let reads = match &self.asked {
            Asked::Read(reads) | Asked::SetWatches(reads) => &reads[..],
            _ => &[],
        };
        let served = self.reply.iter().filter(|it| refusal(it).is_none());
        reads.iter().zip(served.flat_map(|it| &it.outcomes))
    }

    /// Why the session was refused, if it was.
    #[must_use]
    pub fn refusal(&self) -> Option<Code> {
        refusal(self.reply.as_ref()?)
    }

    /// Whether a client may get this reply to the call before all its watches are set again.
    #[must_use]
    pub fn precedes_watches(&self, reply: &Reply) -> bool {
        matches!(self.asked, Asked::Connect(_) | Asked::LogIn | Asked::SetWatches(_))
            || refusal(reply).is_some()
    }

    /// Adds and removes the watches that the response has set and removed.
    pub fn update(&self, watches: &mut Vec<Watch>) {
        for (read, outcome) in self.reads() {
            let (path, kind) = match (read, outcome) {
                (Read::Exists { path, watch: true }, Outcome::Failed { code: Code::NoNode }) => {
                    (path, WatchKind::Exists)
                }
                (_, Outcome::Failed { .. }) => continue,
                (Read::Exists { path, watch: true } | Read::Data { path, watch: true }, _) => {
                    (path, WatchKind::Data)
                }
                (Read::Children { path, watch: true }, _) => (path, WatchKind::Children),
                (Read::Watch { path, kind, .. }, Outcome::Done) => (path, *kind),
                (Read::Watch { path, kind, .. }, _) => {
                    watches.retain(|it| (&it.path, it.kind) != (path, *kind));
                    continue;
                }
                (Read::FindWatch { path, kinds, remove: true }, _) => {
                    watches.retain(|it| it.path != *path || !kinds.contains(&it.kind));
                    continue;
                }
                _ => continue,
            };
            let watch = Watch { path: path.clone(), kind };
            if !watches.contains(&watch) {
                watches.push(watch);
            }
        }
    }
}

/// Why the session of a request was refused, if it was.
pub(super) fn refusal(reply: &Reply) -> Option<Code> {
    match reply.outcomes[..] {
        [Outcome::Failed { code: code @ (Code::SessionExpired | Code::SessionMoved) }] => {
            Some(code)
        }
        _ => None,
    }
}

impl Watch {
    /// Whether this change fires it (ZooKeeper Programmer's Guide, "Semantics of Watches").
    #[must_use]
    pub fn fires(&self, change: &Change) -> bool {
        let is_own = change.path == self.path;
        let is_of_znode = matches!(change.event, Event::Created | Event::Data | Event::Deleted);
        match self.kind {
            WatchKind::Data | WatchKind::Exists => is_own && is_of_znode,
            WatchKind::Children => {
                is_own && matches!(change.event, Event::Children | Event::Deleted)
            }
            WatchKind::Persistent => is_own && (is_of_znode || change.event == Event::Children),
            WatchKind::Recursive => {
                let rest = change.path.bytes().strip_prefix(&self.path.bytes()[..]);
                is_of_znode && (is_own || rest.is_some_and(|it| it.starts_with(b"/")))
            }
        }
    }

    /// Whether it is still set after this change.
    #[must_use]
    pub fn survives(&self, change: &Change) -> bool {
        matches!(self.kind, WatchKind::Persistent | WatchKind::Recursive) || !self.fires(change)
    }
}
