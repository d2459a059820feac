//! Commands and queries.

use crate::acl::{self, Acls, Credentials};
use crate::path::Path;
use crate::response::Code;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;

/// The limits for batching pipelined writes into one log entry. They keep the response small enough
/// to be cached for retries.
const BATCH_OPS_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The binding between a session and the connection that currently holds it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attachment {
    /// The session ID, which is the zxid at which the session was created.
    pub id: i64,
    /// The zxid at which this connection attached to the session. Requests from earlier connections
    /// are rejected.
    pub owner: Revision,
}

/// A write request.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Command {
    /// Creates a session if `id` is 0, and otherwise resumes it. `secret` is a hash of the session
    /// password, and `seen` is the highest zxid that the client has seen. `source` identifies the
    /// client's address, and is used to limit the sessions per address.
    Connect { id: i64, secret: Bytes, timeout_ms: u64, seen: i64, source: u64 },
    /// Ends a session and deletes its ephemeral znodes.
    Close { session: Attachment },
    /// Runs transactions in order. Each is atomic and gets its own zxid and reply. `time_ms` is the
    /// Unix time in milliseconds.
    Write {
        session: Attachment,
        credentials: Credentials,
        time_ms: i64,
        transactions: Vec<Vec<Op>>,
    },
    /// Like [`Command::Write`], but changing a quota also requires `ADMIN` permission on the
    /// subtree that it limits. Starting with cluster version 3, nodes propose this command for all
    /// writes under `/zookeeper/quota`. It is a separate variant because older log entries must
    /// produce their original results when replayed.
    WriteQuotas {
        session: Attachment,
        credentials: Credentials,
        time_ms: i64,
        transactions: Vec<Vec<Op>>,
    },
    /// Like [`Command::WriteQuotas`], but a subtree's administrator can also change the quota znodes
    /// that are older than the subtree. It replaces that command from cluster version 4 on.
    WriteQuotasV4 {
        session: Attachment,
        credentials: Credentials,
        time_ms: i64,
        transactions: Vec<Vec<Op>>,
    },
    /// Expires sessions. See [`model::session::SessionChange::Expire`].
    Expire { ids: Vec<i64> },
    /// Records session renewals. See [`model::session::SessionChange::Renew`].
    Renew { new_leader: bool, ids: Vec<i64> },
    /// Deletes a batch of expired znodes: ephemeral znodes of ended sessions, empty containers, and
    /// znodes whose TTL has elapsed.
    Clean,
    /// Sets the data of [`crate::CONFIG`] if its `mzxid` is still `after`. The condition prevents a
    /// node with a stale server list from overwriting a newer one.
    Configure { text: Bytes, after: i64 },
}

/// An operation in a transaction. A version of -1 matches any version.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names match the ZooKeeper API")]
pub enum Op {
    Create {
        path: Path,
        data: Option<Bytes>,
        acls: Acls,
        mode: Mode,
        is_sequential: bool,
    },
    Delete {
        path: Path,
        version: i32,
    },
    SetData {
        path: Path,
        data: Option<Bytes>,
        version: i32,
    },
    SetAcl {
        path: Path,
        acls: Acls,
        version: i32,
    },
    Check {
        path: Path,
        version: i32,
    },
    /// An operation that is invalid regardless of the state. Its error is only reported if all
    /// earlier operations succeed.
    Fail {
        code: Code,
    },
}

/// The lifetime of a znode, which determines when it is deleted automatically.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// The znode is never deleted automatically.
    Persistent,
    /// The znode is deleted when the session that created it ends. It cannot have children.
    Ephemeral,
    /// The znode is deleted some time after its last child is deleted.
    Container,
    /// The znode is deleted once it has no children and has not been modified within its TTL.
    Ttl {
        /// The TTL in milliseconds.
        ms: u64,
    },
}

/// A read request.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Query {
    /// Performs several reads against the same state. Each succeeds or fails independently.
    /// `session` is `None` for a read-only connection.
    Read { session: Option<Attachment>, credentials: Credentials, reads: Vec<Read> },
    /// Resets a session's timeout on the leader.
    Renew { id: i64 },
    /// Counts znodes and sessions.
    Statistics,
    /// Lists sessions starting at ID `from`. Examines at most `paths_max` of their ephemeral znodes
    /// in total, and returns the paths that the credentials are allowed to read and list.
    Sessions { from: i64, sessions_max: u64, paths_max: u64, credentials: Credentials },
}

/// A single read operation. If `watch` is true, it also sets a one-shot watch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names match the ZooKeeper API")]
pub enum Read {
    Exists {
        path: Path,
        watch: bool,
    },
    Data {
        path: Path,
        watch: bool,
    },
    Children {
        path: Path,
        watch: bool,
    },
    Acl {
        path: Path,
    },
    /// Lists a page of children, starting at the name `from`.
    ChildPage {
        path: Path,
        from: Bytes,
    },
    /// Counts all descendants of a znode.
    Descendants {
        path: Path,
    },
    /// Lists the session's ephemeral znodes whose paths start with `prefix`.
    Ephemerals {
        prefix: Bytes,
    },
    /// Sets a watch. If the watch would already have fired since zxid `since`, returns the missed
    /// event instead.
    Watch {
        path: Path,
        kind: WatchKind,
        since: i64,
    },
    /// Checks that the connection has a watch of one of the given kinds, and optionally removes it.
    FindWatch {
        path: Path,
        kinds: Vec<WatchKind>,
        remove: bool,
    },
    /// Reads the data of [`crate::CONFIG`]. The client must have permission to change it.
    Configuration,
    /// Replaces a read that the caller's user is not allowed to make. It fails with
    /// [`Code::NoAuth`].
    Denied,
}

/// The kind of a watch, which determines the events that trigger it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchKind {
    /// Fires once, when the znode's data changes or the znode is deleted.
    Data,
    /// Fires once, when a missing znode is created. Once set, it behaves like a `Data` watch.
    Exists,
    /// Fires once, when a child is created or deleted, or the znode itself is deleted.
    Children,
    /// Fires for every event that would trigger a `Data` or `Children` watch.
    Persistent,
    /// Fires whenever the znode or any of its descendants is created, changed or deleted.
    Recursive,
}

impl Op {
    pub(crate) const fn path(&self) -> Option<&Path> {
        match self {
            Self::Create { path, .. }
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. } => Some(path),
            Self::Fail { .. } => None,
        }
    }

    /// If this operation writes under `/zookeeper/quota`, returns the root of the subtree whose
    /// quota it changes.
    pub(crate) fn quota_subtree(&self) -> Option<Path> {
        if matches!(self, Self::Check { .. }) { None } else { self.path()?.quota_subtree() }
    }

    /// Returns the number of bytes that this operation may add to the state, excluding the
    /// per-znode overhead.
    pub(crate) fn stored_bytes(&self) -> usize {
        let length = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
        match self {
            Self::Create { path, data, acls, .. } => {
                path.bytes().len() + length(data) + acl::bytes_of(acls)
            }
            Self::SetData { data, .. } => length(data),
            Self::SetAcl { acls, .. } => acl::bytes_of(acls),
            Self::Delete { .. } | Self::Check { .. } | Self::Fail { .. } => 0,
        }
    }
}

impl Command {
    pub(crate) fn ops(&self) -> impl Iterator<Item = &Op> {
        let all = match self {
            Self::Write { transactions, .. }
            | Self::WriteQuotas { transactions, .. }
            | Self::WriteQuotasV4 { transactions, .. } => &transactions[..],
            _ => &[],
        };
        all.iter().flatten()
    }

    /// Merges as many leading commands from `later` into this one as can share a log entry with it.
    /// Returns the number of commands merged.
    pub fn append<'a>(&mut self, later: impl Iterator<Item = &'a Self>) -> usize {
        let size = |it: &Self| {
            let bytes =
                |op: &Op| op.stored_bytes() + 4 * op.path().map_or(0, |it| it.bytes().len());
            it.ops().fold((0, 0), |sum, op| (sum.0 + 1, sum.1 + bytes(op)))
        };
        let (mut ops, mut bytes) = size(self);
        let Self::Write { session, credentials, transactions, .. } = self else { return 0 };
        let before = transactions.len();
        for next in later {
            let more = size(next);
            ops += more.0.max(1);
            bytes += more.1;
            match next {
                Self::Write { session: same, credentials: alike, transactions: own, .. }
                    if (same, alike) == (session, credentials)
                        && (before, own.len()) == (1, 1)
                        && ops <= BATCH_OPS_MAX
                        && bytes <= BATCH_BYTES_MAX =>
                {
                    transactions.extend_from_slice(own);
                }
                _ => break,
            }
        }
        transactions.len() - before
    }
}

impl Query {
    pub(crate) fn reads(&self) -> &[Read] {
        if let Self::Read { reads, .. } = self { reads } else { &[] }
    }

    /// Returns true if this query may set a watch. Such a watch must see every change made after
    /// the state that the query was evaluated against.
    pub fn sets_watches(&self) -> bool {
        self.watches().next().is_some()
    }

    /// Returns the watches that this query sets if all of its reads succeed.
    pub(crate) fn watches(&self) -> impl Iterator<Item = (&Path, WatchKind)> {
        self.reads().iter().filter_map(|read| match read {
            Read::Exists { path, watch: true } => Some((path, WatchKind::Exists)),
            Read::Data { path, watch: true } => Some((path, WatchKind::Data)),
            Read::Children { path, watch: true } => Some((path, WatchKind::Children)),
            Read::Watch { path, kind, .. } => Some((path, *kind)),
            _ => None,
        })
    }
}
