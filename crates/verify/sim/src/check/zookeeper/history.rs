//! The history of the ZooKeeper clients: their requests, responses and events, and when they
//! believed that they held the lock.

use crate::record::describe::{self, zk};
use base::{Revision, Time};
use core::fmt;
use zookeeper::{Attachment, Change, Code, Event, Op, Outcome, Path, Read, Reply, WatchKind};

/// The history of all ZooKeeper clients.
#[derive(Clone, Default, Debug)]
pub struct History {
    /// All connections. Each client's connections are in chronological order.
    pub connections: Vec<ConnectionHistory>,
    /// The periods during which a client believed that it held the lock.
    pub holds: Vec<LockHold>,
    /// Whether any disk was full. If so, a write without a response may have been rejected.
    pub disk_was_full: bool,
}

/// The history of one connection, as seen by its client.
#[derive(Clone, Default, Debug)]
pub struct ConnectionHistory {
    /// The index of the client. A client has one connection at a time.
    pub client: usize,
    /// The session attached to the connection, or `None` if the handshake did not succeed.
    pub session: Option<Attachment>,
    /// The requests, in the order in which they were sent.
    pub calls: Vec<Call>,
    /// The watch events received after the last response.
    pub events: Vec<Change>,
    /// The time until which the client assumed, based on this connection, that its session was
    /// alive.
    pub trusted_until: Time,
}

/// A ZooKeeper request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Requested {
    /// Resumes the session with this ID, or creates a new session if the ID is 0.
    Connect(i64),
    /// Closes the session.
    Close,
    /// Executes one transaction.
    Write(Vec<Op>),
    /// Executes several reads against the same state.
    Read(Vec<Read>),
    /// Waits for the server to catch up with the leader.
    Sync,
    /// Adds an authenticated identity to the connection.
    LogIn,
    /// Re-registers the watches from an earlier connection.
    SetWatches(Vec<Read>),
}

impl fmt::Display for Requested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = |reads: &[Read]| describe::list(reads.iter().map(zk::read));
        match self {
            Self::Connect(0) => f.write_str("create session"),
            Self::Connect(id) => write!(f, "resume session {id}"),
            Self::Close => f.write_str("close session"),
            Self::Write(ops) => f.write_str(&zk::ops(ops)),
            Self::Read(reads) => f.write_str(&all(reads)),
            Self::Sync => f.write_str("sync"),
            Self::LogIn => f.write_str("addAuth"),
            Self::SetWatches(reads) => write!(f, "setWatches [{}]", all(reads)),
        }
    }
}

/// A request and its response.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request.
    pub requested: Requested,
    /// The time when the request was sent.
    pub sent: Time,
    /// The highest zxid that any client had received when the request was sent.
    pub newest: Revision,
    /// The watch events received between the previous response and this one.
    pub events: Vec<Change>,
    /// The time when the response arrived, or `None` if it never did.
    pub responded: Option<Time>,
    /// The response, or `None` if the node rejected the request or never responded. It includes the
    /// zxid at which the request was served, even if the wire format omits it.
    pub reply: Option<Reply>,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, sent at {} after zxid {}: ", self.requested, self.sent, self.newest.0)?;
        match (&self.reply, self.responded) {
            (Some(reply), _) => f.write_str(&zk::reply(reply)),
            (None, Some(_)) => f.write_str("rejected"),
            (None, None) => f.write_str("no response"),
        }
    }
}

/// A period during which a client believed that it held the lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LockHold {
    /// The client's session ID.
    pub session: i64,
    /// The time when the client learned that it was first in the queue.
    pub from: Time,
    /// The time when the client started to release the lock, or stopped trusting its connection.
    pub until: Time,
}

/// A watch registered by a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The path of the watched znode.
    pub path: Path,
    /// The kind of changes that trigger the watch.
    pub kind: WatchKind,
}

impl Call {
    /// Returns each read with its outcome. Returns nothing if the session was rejected.
    pub fn reads(&self) -> impl Iterator<Item = (&Read, &Outcome)> {
        let reads = match &self.requested {
            Requested::Read(reads) | Requested::SetWatches(reads) => &reads[..],
            _ => &[],
        };
        let served = self.reply.iter().filter(|it| rejection(it).is_none());
        reads.iter().zip(served.flat_map(|it| &it.outcomes))
    }

    /// Returns the error code if the session was rejected.
    #[must_use]
    pub fn rejection(&self) -> Option<Code> {
        rejection(self.reply.as_ref()?)
    }

    /// Returns true if a client may receive this reply before all its watches have been
    /// re-registered.
    #[must_use]
    pub fn precedes_watches(&self, reply: &Reply) -> bool {
        matches!(
            self.requested,
            Requested::Connect(_) | Requested::LogIn | Requested::SetWatches(_)
        ) || rejection(reply).is_some()
    }

    /// Updates `watches` with the watches that this call registered and removed.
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

/// Returns the error code if the reply rejects the request's session.
pub(super) fn rejection(reply: &Reply) -> Option<Code> {
    match reply.outcomes[..] {
        [Outcome::Failed { code: code @ (Code::SessionExpired | Code::SessionMoved) }] => {
            Some(code)
        }
        _ => None,
    }
}

impl Watch {
    /// Returns true if this change triggers the watch (ZooKeeper Programmer's Guide, "Semantics of
    /// Watches").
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

    /// Returns true if the watch is still registered after this change.
    #[must_use]
    pub fn survives(&self, change: &Change) -> bool {
        matches!(self.kind, WatchKind::Persistent | WatchKind::Recursive) || !self.fires(change)
    }
}
