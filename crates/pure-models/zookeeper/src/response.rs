//! Responses, and the changes that watches see.

use crate::acl::{self, Acls};
use crate::path::Path;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;

/// The accounted memory of an outcome beside its lists and data. It decides which responses every replica caches, so it
/// must not depend on the build.
pub(crate) const OUTCOME_COST: usize = 112;

/// Why an operation failed. The numbers are those of ZooKeeper's `KeeperException.Code`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "named as in ZooKeeper's API")]
pub enum Code {
    /// In a transaction: an earlier operation failed.
    RuntimeInconsistency = -2,
    /// The client has seen a zxid that this cluster never gave out.
    DataInconsistency = -3,
    /// The request is malformed, or its response or its changes would be too large.
    MarshallingError = -5,
    Unimplemented = -6,
    BadArguments = -8,
    NewConfigNoQuorum = -13,
    ReconfigInProgress = -14,
    NoNode = -101,
    NoAuth = -102,
    BadVersion = -103,
    NoChildrenForEphemerals = -108,
    NodeExists = -110,
    NotEmpty = -111,
    SessionExpired = -112,
    InvalidAcl = -114,
    AuthFailed = -115,
    SessionMoved = -118,
    NotReadOnly = -119,
    NoWatcher = -121,
    ReconfigDisabled = -123,
    /// The client has not logged in as the node requires. Only its connection ends.
    SessionClosedRequireSaslAuth = -124,
    /// A hard quota, the keyspace's quota or a disk is exhausted.
    QuotaExceeded = -125,
    /// The connection has its share of the node's watches, or its source has its share of the sessions.
    Throttled = -127,
}

/// The metadata of a znode (ZooKeeper Programmer's Guide, "ZooKeeper Stat Structure"). Times are Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "named as in ZooKeeper's API")]
pub struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub aversion: i32,
    pub ephemeral_owner: i64,
    pub data_length: i32,
    pub num_children: i32,
    pub pzxid: i64,
}

/// A znode in a list of children.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Child {
    /// The last part of its path.
    pub name: Bytes,
    /// `None` if the caller may not read it.
    pub stat: Option<Stat>,
}

/// A session in a list of sessions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionSummary {
    /// The zxid at which it began.
    pub id: i64,
    /// The timeout that its client was given.
    pub timeout_ms: u64,
    /// The number of its ephemeral znodes.
    pub ephemerals: u64,
    /// The paths of some of them.
    pub paths: Vec<Bytes>,
}

/// The result of one operation or read.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the results of `Op` and `Read`")]
pub enum Outcome {
    /// It has nothing to return. In a transaction that failed: it was undone.
    Done,
    Failed {
        code: Code,
    },
    Created {
        path: Bytes,
        stat: Stat,
    },
    Stat {
        stat: Stat,
    },
    Data {
        data: Option<Bytes>,
        stat: Stat,
    },
    Children {
        names: Vec<Bytes>,
        stat: Stat,
    },
    Acl {
        acls: Acls,
        stat: Stat,
    },
    Paths {
        paths: Vec<Bytes>,
    },
    Count {
        count: u64,
    },
    /// A watch was not set, because this has already happened.
    Missed {
        path: Path,
        event: Event,
    },
    /// The connection holds this session from the reply's zxid on.
    Connected {
        id: i64,
        timeout_ms: u64,
    },
    /// `next` is the name with which the next page begins.
    ChildPage {
        children: Vec<Child>,
        next: Option<Bytes>,
    },
    /// `next` is the id with which the next page begins.
    SessionPage {
        sessions: Vec<SessionSummary>,
        next: Option<i64>,
    },
    /// `bytes` are those of the data of all znodes below the root.
    Statistics {
        znodes: u64,
        ephemerals: u64,
        sessions: u64,
        bytes: u64,
    },
}

/// The results of one transaction or query. If its session is refused, there is only that failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// That of the transaction, or the newest one if nothing was changed.
    pub zxid: Revision,
    /// One for each operation or read.
    pub outcomes: Vec<Outcome>,
}

/// The response to a command or a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// One for each transaction of a write, and otherwise one.
    pub replies: Vec<Reply>,
}

/// What has happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// The znode was created.
    Created,
    /// It was deleted.
    Deleted,
    /// Its data was set.
    Data,
    /// A child was created or deleted.
    Children,
    /// Something that no watch sees. Every zxid has a change, so that a node that follows them sees progress.
    Other,
    /// A session has expired or was taken up, so a connection that held it before must close.
    Detached {
        /// The session.
        id: i64,
    },
}

/// One change of the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// Its transaction.
    pub zxid: Revision,
    /// What has happened.
    pub event: Event,
    /// The znode; the root for a session.
    pub path: Path,
    /// The znode's ACL, because a watcher needs the permission to read. Empty if no watch sees the event.
    pub acls: Acls,
}

impl From<Code> for Outcome {
    fn from(code: Code) -> Self {
        Self::Failed { code }
    }
}

impl Outcome {
    /// Its approximate size on the wire.
    pub(crate) fn bytes(&self) -> usize {
        OUTCOME_COST
            + match self {
                Self::Created { path, .. } => path.len(),
                Self::Missed { path, .. } => path.bytes().len(),
                Self::Data { data, .. } => data.as_ref().map_or(0, Bytes::len),
                Self::Children { names, .. } | Self::Paths { paths: names } => {
                    names.iter().map(|it| 4 + it.len()).sum()
                }
                Self::ChildPage { children, .. } => {
                    children.iter().map(|it| size_of::<Child>() + it.name.len()).sum()
                }
                Self::SessionPage { sessions, .. } => {
                    let paths = sessions.iter().flat_map(|it| &it.paths);
                    size_of_val(&sessions[..]) + paths.map(|it| 4 + it.len()).sum::<usize>()
                }
                Self::Acl { acls, .. } => acl::bytes_of(acls),
                _ => 0,
            }
    }
}

impl Response {
    /// A response with one reply.
    #[must_use]
    pub fn of(zxid: Revision, outcomes: Vec<Outcome>) -> Self {
        Self { replies: Vec::from([Reply { zxid, outcomes }]) }
    }

    /// The outcomes of all replies.
    pub fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.replies.iter().flat_map(|reply| &reply.outcomes)
    }

    /// The first failure.
    pub fn failure(&self) -> Option<Code> {
        self.outcomes()
            .find_map(|it| if let Outcome::Failed { code } = it { Some(*code) } else { None })
    }
}
