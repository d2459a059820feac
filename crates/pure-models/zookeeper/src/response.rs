//! Responses, and the changes that trigger watches.

use crate::acl::{self, Acls};
use crate::names::Names;
use crate::path::Path;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;

/// The accounted memory of an outcome in bytes, excluding its lists and data. It determines which
/// responses replicas cache, so it must not depend on the build.
pub(crate) const OUTCOME_COST: usize = 112;

/// The [accounted size](base::limits#accounted-sizes) of a [`Child`] without its name, in bytes.
const CHILD_COST: usize = 112;
base::assert_cost!(Child, CHILD_COST);

/// The [accounted size](base::limits#accounted-sizes) of a [`SessionSummary`] without its paths, in
/// bytes.
const SESSION_COST: usize = 48;
base::assert_cost!(SessionSummary, SESSION_COST);

/// The reason why an operation failed. The values match ZooKeeper's `KeeperException.Code`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names match the ZooKeeper API")]
pub enum Code {
    /// An earlier operation in the same transaction failed.
    RuntimeInconsistency = -2,
    /// The client has seen a zxid that this cluster never issued.
    DataInconsistency = -3,
    /// The request is malformed, or its response or changes would be too large.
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
    /// The node requires authentication and the client has not authenticated. The connection is
    /// closed, but the session does not end.
    SessionClosedRequireSaslAuth = -124,
    /// A hard quota or the keyspace quota was exceeded, or a disk is full.
    QuotaExceeded = -125,
    /// The connection has too many watches, or the client's address has too many sessions.
    Throttled = -127,
}

impl Code {
    /// Returns the name of the code. Names are written to the audit log, so they must not change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::RuntimeInconsistency => "RuntimeInconsistency",
            Self::DataInconsistency => "DataInconsistency",
            Self::MarshallingError => "MarshallingError",
            Self::Unimplemented => "Unimplemented",
            Self::BadArguments => "BadArguments",
            Self::NewConfigNoQuorum => "NewConfigNoQuorum",
            Self::ReconfigInProgress => "ReconfigInProgress",
            Self::NoNode => "NoNode",
            Self::NoAuth => "NoAuth",
            Self::BadVersion => "BadVersion",
            Self::NoChildrenForEphemerals => "NoChildrenForEphemerals",
            Self::NodeExists => "NodeExists",
            Self::NotEmpty => "NotEmpty",
            Self::SessionExpired => "SessionExpired",
            Self::InvalidAcl => "InvalidAcl",
            Self::AuthFailed => "AuthFailed",
            Self::SessionMoved => "SessionMoved",
            Self::NotReadOnly => "NotReadOnly",
            Self::NoWatcher => "NoWatcher",
            Self::ReconfigDisabled => "ReconfigDisabled",
            Self::SessionClosedRequireSaslAuth => "SessionClosedRequireSaslAuth",
            Self::QuotaExceeded => "QuotaExceeded",
            Self::Throttled => "Throttled",
        }
    }
}

/// The metadata of a znode (ZooKeeper Programmer's Guide, "ZooKeeper Stat Structure"). Times are in
/// milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the names match the ZooKeeper API")]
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

/// An entry in a list of children.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Child {
    /// The final component of the child's path.
    pub name: Bytes,
    /// The child's metadata, or `None` if the caller is not allowed to read it.
    pub stat: Option<Stat>,
}

/// An entry in a list of sessions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionSummary {
    /// The session ID, which is the zxid at which the session was created.
    pub id: i64,
    /// The negotiated session timeout in milliseconds.
    pub timeout_ms: u64,
    /// The number of ephemeral znodes owned by the session.
    pub ephemerals: u64,
    /// The paths of some of those ephemeral znodes.
    pub paths: Vec<Bytes>,
}

/// The result of one operation or read.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the results of `Op` and `Read`")]
pub enum Outcome {
    /// The operation succeeded and returns nothing. In a failed transaction, it means that the
    /// operation was rolled back.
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
        names: Names,
        stat: Stat,
    },
    Acl {
        acls: Acls,
        stat: Stat,
    },
    Paths {
        paths: Names,
    },
    Count {
        count: u64,
    },
    /// The watch was not set, because the given event has already occurred.
    Missed {
        path: Path,
        event: Event,
    },
    /// The connection now holds the given session, as of the reply's zxid.
    Connected {
        id: i64,
        timeout_ms: u64,
    },
    /// A page of children. `next` is the first name on the next page.
    ChildPage {
        children: Vec<Child>,
        next: Option<Bytes>,
    },
    /// A page of sessions. `next` is the first ID on the next page.
    SessionPage {
        sessions: Vec<SessionSummary>,
        next: Option<i64>,
    },
    /// Keyspace statistics. `bytes` is the total data size of all znodes under the root.
    Statistics {
        znodes: u64,
        ephemerals: u64,
        sessions: u64,
        bytes: u64,
    },
}

/// The results of one transaction or query. If the session was rejected, that failure is the only
/// outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The transaction's zxid, or the current zxid if nothing was changed.
    pub zxid: Revision,
    /// One outcome for each operation or read.
    pub outcomes: Vec<Outcome>,
}

/// The response to a command or a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// One reply for each transaction in a write, or a single reply for any other request.
    pub replies: Vec<Reply>,
}

/// The type of a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// The znode was created.
    Created,
    /// The znode was deleted.
    Deleted,
    /// The znode's data was set.
    Data,
    /// A child was created or deleted.
    Children,
    /// A change that does not trigger watches. Every zxid has at least one change, so that a node
    /// following the changes can observe progress.
    Other,
    /// A session has expired or moved to a new connection, so any connection that previously held
    /// it must be closed.
    Detached {
        /// The session ID.
        id: i64,
    },
}

/// A single state change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The zxid of the transaction that made the change.
    pub zxid: Revision,
    /// The type of change.
    pub event: Event,
    /// The affected znode, or the root for session events.
    pub path: Path,
    /// The znode's ACL, which is needed because watchers must have read permission. Empty for
    /// events that do not trigger watches.
    pub acls: Acls,
}

impl From<Code> for Outcome {
    fn from(code: Code) -> Self {
        Self::Failed { code }
    }
}

impl Outcome {
    /// Returns the approximate size on the wire, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        OUTCOME_COST
            + match self {
                Self::Created { path, .. } => path.len(),
                Self::Missed { path, .. } => path.bytes().len(),
                Self::Data { data, .. } => data.as_ref().map_or(0, Bytes::len),
                Self::Children { names, .. } | Self::Paths { paths: names } => {
                    names.as_jute().len()
                }
                Self::ChildPage { children, .. } => {
                    children.iter().map(|it| CHILD_COST + it.name.len()).sum()
                }
                Self::SessionPage { sessions, .. } => {
                    let paths = sessions.iter().flat_map(|it| &it.paths);
                    sessions.len() * SESSION_COST + paths.map(|it| 4 + it.len()).sum::<usize>()
                }
                Self::Acl { acls, .. } => acl::bytes_of(acls),
                _ => 0,
            }
    }
}

impl Response {
    /// Creates a response with a single reply.
    #[must_use]
    pub fn of(zxid: Revision, outcomes: Vec<Outcome>) -> Self {
        Self { replies: Vec::from([Reply { zxid, outcomes }]) }
    }

    /// Iterates over the outcomes of all replies.
    pub fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.replies.iter().flat_map(|reply| &reply.outcomes)
    }

    /// Returns the error code of the first failed outcome, if any.
    pub fn failure(&self) -> Option<Code> {
        self.outcomes()
            .find_map(|it| if let Outcome::Failed { code } = it { Some(*code) } else { None })
    }
}
