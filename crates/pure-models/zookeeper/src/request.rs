//! Commands and queries.

use crate::acl::{self, Acls, Credentials};
use crate::path::Path;
use crate::response::Code;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;

/// Pipelined writes share a log entry up to these limits, at which its response can still be cached for a retry.
const BATCH_OPS_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// A session, as one connection holds it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attachment {
    /// The session's id: the zxid at which it began.
    pub id: i64,
    /// The zxid at which the connection took it up. Requests of an earlier connection are refused.
    pub owner: Revision,
}

/// A change of the state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Command {
    /// Begins a session if `id` is 0, and otherwise takes it up. `secret` is a hash of its password, and `seen` the
    /// highest zxid that the client knows. `source` stands for the client's address, which has a share of the sessions.
    Connect { id: i64, secret: Bytes, timeout_ms: u64, seen: i64, source: u64 },
    /// Ends a session and deletes its ephemeral znodes.
    Close { session: Attachment },
    /// Runs transactions in order. Each is atomic, and has its own zxid and its own reply. `time_ms` is Unix time.
    Write {
        session: Attachment,
        credentials: Credentials,
        time_ms: i64,
        transactions: Vec<Vec<Op>>,
    },
    /// Like [`Command::Write`], but changing a quota also requires `ADMIN` on the subtree that it limits. From cluster
    /// version 3, a node proposes this in place of any write under `/zookeeper/quota`. It is a separate kind because older
    /// entries must replay with their original result.
    WriteQuotas {
        session: Attachment,
        credentials: Credentials,
        time_ms: i64,
        transactions: Vec<Vec<Op>>,
    },
    /// [`model::session::SessionChange::Expire`].
    Expire { ids: Vec<i64> },
    /// [`model::session::SessionChange::Renew`].
    Renew { new_leader: bool, ids: Vec<i64> },
    /// Deletes some znodes that are due: ephemerals of ended sessions, empty containers, and those past their TTL.
    Clean,
    /// Sets the data of [`crate::CONFIG`], if its `mzxid` is still `after`. A node with an older list must not undo a newer one.
    Configure { text: Bytes, after: i64 },
}

/// One step of a transaction. The version -1 matches any.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "named as in ZooKeeper's API")]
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
    /// An operation that is invalid in every state. It fails only if the earlier ones succeed.
    Fail {
        code: Code,
    },
}

/// When a znode is deleted without a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Never.
    Persistent,
    /// With the session that created it. It cannot have children.
    Ephemeral,
    /// Some time after its last child.
    Container,
    /// When it has no children and has not been changed for a time.
    Ttl {
        /// That time.
        ms: u64,
    },
}

/// A read of the state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Query {
    /// Reads that see one state and succeed or fail separately. A read-only connection has no `session`.
    Read { session: Option<Attachment>, credentials: Credentials, reads: Vec<Read> },
    /// Restarts the timeout of a session, at the leader.
    Renew { id: i64 },
    /// Counts znodes and sessions.
    Statistics,
    /// Lists sessions from the id `from` on. It looks at `paths_max` of their ephemeral znodes in all, and names those
    /// that the credentials may read and list.
    Sessions { from: i64, sessions_max: u64, paths_max: u64, credentials: Credentials },
}

/// One read. Those with `watch` also set a watch that fires once.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "named as in ZooKeeper's API")]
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
    /// Some children, from the name `from` on.
    ChildPage {
        path: Path,
        from: Bytes,
    },
    /// The number of all descendants.
    Descendants {
        path: Path,
    },
    /// The session's ephemeral znodes whose paths begin with `prefix`.
    Ephemerals {
        prefix: Bytes,
    },
    /// Sets a watch, or returns the event that it has missed after the zxid `since`.
    Watch {
        path: Path,
        kind: WatchKind,
        since: i64,
    },
    /// Fails unless the connection has one of these watches.
    FindWatch {
        path: Path,
        kinds: Vec<WatchKind>,
        remove: bool,
    },
    /// The data of [`crate::CONFIG`], for a client that may change it.
    Configuration,
    /// Takes the place of a read that the caller's user may not make, and fails with [`Code::NoAuth`].
    Denied,
}

/// What a watch waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchKind {
    /// The next change or the deletion of a znode.
    Data,
    /// The creation of a znode that was missing. Once set, it is a `Data` watch.
    Exists,
    /// The next change of the list of children, or the deletion.
    Children,
    /// Every event of `Data` and `Children`.
    Persistent,
    /// Every creation, change and deletion of a znode and its descendants.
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

    /// The root of the subtree whose quota this operation changes, if it writes under `/zookeeper/quota`.
    pub(crate) fn quota_subtree(&self) -> Option<Path> {
        if matches!(self, Self::Check { .. }) { None } else { self.path()?.quota_subtree() }
    }

    /// The bytes that it may add to the state, without the overhead of a znode.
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
            Self::Write { transactions, .. } | Self::WriteQuotas { transactions, .. } => {
                &transactions[..]
            }
            _ => &[],
        };
        all.iter().flatten()
    }

    /// Appends the leading commands of `later` that can share a log entry with this one. Returns how many.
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

    /// Whether it may set a watch, which must then see every change after the state that answered.
    pub fn sets_watches(&self) -> bool {
        self.watches().next().is_some()
    }

    /// The watches that it sets if all its reads succeed.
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
