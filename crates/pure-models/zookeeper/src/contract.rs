//! Implements the [`model::contract`] traits for the ZooKeeper data model.

use crate::acl::{Identity, Scheme};
use crate::path::Path;
use crate::request::{Command, Mode, Op, Query, Read, WatchKind};
use crate::response::{Change, Code, Outcome, Response};
use crate::state::{Data, ZNODE_COST};
use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use core::ops::ControlFlow;

use model::contract::{self, DataModel, Executed, NotRetained, Operation, Page};
use model::session::{SessionChange, SessionQuery, SessionStatus, Sessions};
use model::{Access, AclCoverage, KeyRange, LogSpace, Meter, Need, Summary, Version};

/// A filter that matches every change. It is only used by nodes, which follow the changes to
/// trigger their clients' [`crate::Watches`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchFilter;

impl DataModel for Data {
    const SERVICE: u8 = 3;
    const HAS_ACLS: bool = true;
    /// Reads that exceed this limit fail with [`Code::MarshallingError`].
    const RESPONSE_BYTES_MAX: u64 = 32 << 20;
    type Command = Command;
    type Query = Query;
    type Response = Response;
    type Filter = WatchFilter;

    fn apply(
        &mut self,
        command: &Command,
        log_time: u64,
        _: &dyn Fn() -> bool,
        meter: &mut Meter,
    ) -> Executed<Response> {
        Executed { response: self.execute(command, log_time, meter), is_dropped: false }
    }

    fn evaluate(&self, query: &Query, meter: &mut Meter) -> Response {
        self.respond(query, meter)
    }

    fn rejection(&self, _: &Command) -> Option<Response> {
        None
    }

    fn respond_while_sealed(&self, command: &Command) -> Option<Response> {
        let Command::Connect { id, secret, seen, .. } = command else { return None };
        Some(Response::of(self.zxid, Vec::from([self.connect_detached(*id, secret, *seen)?])))
    }

    fn stored_bytes(&self) -> u64 {
        self.statistics().bytes
    }

    fn growth(&self, command: &Command) -> u64 {
        match command {
            Command::Write { .. } | Command::WriteQuotas { .. } | Command::WriteQuotasV4 { .. } => {
                command.ops().map(|op| self.growth_of(op) as u64).sum()
            }
            // Sessions are exempt from the quota, since clients need a session to delete data. They
            // have a separate limit.
            Command::Connect { .. }
            | Command::Close { .. }
            | Command::Expire { .. }
            | Command::Renew { .. }
            | Command::Clean
            | Command::Configure { .. } => 0,
        }
    }

    fn no_space(&self) -> Response {
        Response::of(self.zxid, Vec::from([Code::QuotaExceeded.into()]))
    }

    fn changes_since(&self, from: Revision) -> Result<impl Iterator<Item = Change>, NotRetained> {
        Ok(self.history.since(from)?.cloned())
    }

    fn changes(
        &self,
        _: &WatchFilter,
        from: Revision,
        most: usize,
    ) -> Result<Page<Arc<[Change]>>, NotRetained> {
        self.history.page(from..self.zxid.next(), most, |_| true)
    }

    fn revision(&self) -> Revision {
        self.zxid
    }

    fn protection(&self) -> AclCoverage {
        AclCoverage {
            has_acls: self.has_acls(),
            anonymous: Access::NONE,
            allows_by_default: false,
            anonymous_administers: self.allows_anonymous_reconfig(),
        }
    }

    fn summary(&self) -> Summary {
        self.statistics()
    }

    fn builtin_keys(&self) -> u64 {
        crate::state::FIXED.len() as u64
    }

    fn hash(&self) -> u64 {
        self.digest()
    }

    fn raise(&mut self, by: u64) {
        self.skip(by);
    }

    fn validate(&self) {
        self.check_invariants();
    }

    fn sessions(&self) -> Option<&Sessions> {
        Some(&self.timers)
    }

    fn sessions_mut(&mut self) -> Option<&mut Sessions> {
        Some(&mut self.timers)
    }

    fn session_command(change: SessionChange) -> Option<Command> {
        Some(match change {
            SessionChange::Expire { ids } => Command::Expire { ids },
            SessionChange::Renew { new_leader, ids } => Command::Renew { new_leader, ids },
        })
    }
}

/// Requires access to a single path. In addition to ZooKeeper ACLs, Trimaran user permissions apply
/// to paths in the same way as to keys.
fn need_path(need: &mut dyn FnMut(Need), path: &Path, access: Access) {
    need(Need::Keys(Cow::Owned(KeyRange::One(path.bytes().clone())), access));
}

/// Requires access to all paths that start with `stem` followed by a byte in `first..end`.
fn need_span(need: &mut dyn FnMut(Need), stem: &[u8], [first, end]: [&[u8]; 2], access: Access) {
    let start = [stem, first].concat().into();
    let end = [stem, end].concat().into();
    need(Need::Keys(Cow::Owned(KeyRange::Span { start, end }), access));
}

/// Returns the cluster version that introduced the newest of these identities' schemes.
fn since(credentials: &[Identity]) -> Version {
    let is_salted = credentials.iter().any(|it| it.scheme == Scheme::SaltedDigest);
    if is_salted { Version::V4 } else { Version::V1 }
}

impl Operation for Command {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        if !matches!(
            self,
            Self::Write { .. } | Self::WriteQuotas { .. } | Self::WriteQuotasV4 { .. }
        ) && !contract::Command::precedes_login(self)
        {
            need(Need::Node);
        }
        for op in self.ops() {
            match (op, op.path()) {
                (Op::Create { is_sequential: true, .. }, Some(path)) => {
                    need_span(need, path.bytes(), [b"0", b":"], Access::WRITE);
                }
                (Op::Check { .. }, Some(path)) => need_path(need, path, Access::READ),
                (_, Some(path)) => need_path(need, path, Access::WRITE),
                (_, None) => {}
            }
        }
        if matches!(self, Self::WriteQuotas { .. } | Self::WriteQuotasV4 { .. }) {
            // A quota can block every write to its subtree, so changing it requires write access to
            // the whole subtree.
            for top in self.ops().filter_map(Op::quota_subtree) {
                need_path(need, &top, Access::WRITE);
                let stem = top.bytes().strip_suffix(b"/").unwrap_or(top.bytes());
                need_span(need, stem, [b"/", b"0"], Access::WRITE);
            }
        }
    }

    fn has_large_response(&self, _: bool) -> bool {
        false
    }
}

impl contract::Command for Command {
    fn has_bounded_work(&self) -> bool {
        let Self::Write { transactions, .. } = self else {
            return matches!(self, Self::Renew { new_leader: false, .. });
        };
        // Changing an ACL rehashes the znode's data.
        !transactions.iter().flatten().any(|op| matches!(op, Op::SetAcl { .. }))
    }

    fn size_hint(&self) -> usize {
        let bytes = |op: &Op| match op {
            Op::Create { data: Some(data), .. } | Op::SetData { data: Some(data), .. } => {
                data.len()
            }
            _ => 0,
        };
        self.ops().map(bytes).sum()
    }

    fn name(&self) -> &'static str {
        match (self, self.ops().next(), self.ops().nth(1)) {
            (_, Some(Op::Create { .. }), None) => "create",
            (_, Some(Op::Delete { .. }), None) => "delete",
            (_, Some(Op::SetData { .. }), None) => "setData",
            (_, Some(Op::SetAcl { .. }), None) => "setACL",
            (Self::Write { .. } | Self::WriteQuotas { .. } | Self::WriteQuotasV4 { .. }, ..) => {
                "multi"
            }
            (Self::Connect { .. }, ..) => "connect",
            (Self::Close { .. }, ..) => "closeSession",
            _ => "housekeeping",
        }
    }

    fn since(&self) -> Version {
        let of_op = |op: &Op| match op {
            Op::Create { .. }
            | Op::Delete { .. }
            | Op::SetData { .. }
            | Op::SetAcl { .. }
            | Op::Check { .. }
            | Op::Fail { .. } => Version::V1,
        };
        match self {
            Self::Write { credentials, .. } => {
                self.ops().map(of_op).fold(since(credentials), Version::max)
            }
            Self::WriteQuotas { .. } => self.ops().map(of_op).fold(Version::V3, Version::max),
            Self::WriteQuotasV4 { .. } => self.ops().map(of_op).fold(Version::V4, Version::max),
            Self::Connect { .. }
            | Self::Close { .. }
            | Self::Expire { .. }
            | Self::Renew { .. }
            | Self::Clean
            | Self::Configure { .. } => Version::V1,
        }
    }

    fn upgrade(&mut self, version: Version) {
        if version >= Version::V3
            && self.ops().any(|op| op.quota_subtree().is_some())
            && let Self::Write { session, credentials, time_ms, transactions } = self
        {
            let session = *session;
            let time_ms = *time_ms;
            let credentials = Arc::clone(credentials);
            let transactions = core::mem::take(transactions);
            *self = match version >= Version::V4 {
                true => Self::WriteQuotasV4 { session, credentials, time_ms, transactions },
                false => Self::WriteQuotas { session, credentials, time_ms, transactions },
            };
        }
    }

    fn needed_space(&self) -> LogSpace {
        match self {
            // Clients need a session even to read.
            Self::Connect { .. } | Self::Close { .. } => LogSpace::BulkDeletions,
            _ if self.ops().all(|op| op.stored_bytes() == 0) => LogSpace::Deletions,
            _ => LogSpace::Writes,
        }
    }

    fn may_take_lock(&self) -> bool {
        self.ops().any(|op| matches!(op, Op::Create { mode: Mode::Ephemeral, .. }))
    }

    fn copied_bytes(&self) -> usize {
        self.ops().count() * ZNODE_COST
    }

    fn precedes_login(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Close { .. })
    }
}

impl Read {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        match self {
                Self::Descendants { path }
                | Self::ChildPage { path, .. }
                | Self::Watch { path, kind: WatchKind::Recursive, .. } => {
                    need_path(need, path, Access::READ);
                    let stem = path.bytes().strip_suffix(b"/").unwrap_or(path.bytes());
                    need_span(need, stem, [b"/", b"0"], Access::READ);
                }
                Self::Exists { path, .. }
                | Self::Data { path, .. }
                | Self::Children { path, .. }
                | Self::Acl { path }
                | Self::Watch { path, .. }
// The result reveals whether a watch has fired.
| Self::FindWatch { path, .. } => need_path(need, path, Access::READ),
                Self::Configuration => need_path(need, &crate::path::CONFIG.into(), Access::WRITE),
            Self::Ephemerals { .. } | Self::Denied => {}
            }
    }
}

impl Query {
    /// In a query with multiple reads, replaces each read that `allows` rejects with
    /// [`Read::Denied`]. Returns true if any read was replaced.
    pub fn deny_reads(&mut self, allows: &mut dyn FnMut(Need) -> bool) -> bool {
        let Self::Read { reads, .. } = self else { return false };
        let [_, _, ..] = reads[..] else { return false };
        let mut has_denied = false;
        for read in reads {
            let mut is_allowed = true;
            read.each_need(&mut |need| is_allowed &= allows(need));
            if !is_allowed {
                *read = Read::Denied;
                has_denied = true;
            }
        }
        has_denied
    }
}

impl Operation for Query {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        if matches!(self, Self::Renew { .. }) {
            need(Need::Node);
        }
        if matches!(self, Self::Sessions { .. }) {
            need_span(need, b"", [b"/", b"0"], Access::READ);
        }
        self.reads().iter().for_each(|read| read.each_need(need));
    }

    fn has_large_response(&self, _: bool) -> bool {
        self.reads().iter().any(|it| matches!(it, Read::Children { .. } | Read::Ephemerals { .. }))
    }
}

impl contract::Query for Query {
    type Response = Response;

    fn since(&self) -> Version {
        if let Self::Read { credentials, .. } = self { since(credentials) } else { Version::V1 }
    }

    fn session(&self) -> Option<SessionQuery> {
        if let Self::Renew { id } = *self { Some(SessionQuery { id, renew: true }) } else { None }
    }

    fn with_session(&self, status: SessionStatus, at: Revision) -> ControlFlow<Response, Self> {
        let outcome = if status.ttl_ms > 0 { Outcome::Done } else { Code::SessionExpired.into() };
        ControlFlow::Break(Response::of(at, Vec::from([outcome])))
    }
}

impl contract::Response for Response {
    fn revision(&self) -> Revision {
        self.replies.last().map_or(Revision::ZERO, |it| it.zxid)
    }

    fn is_ok(&self) -> bool {
        self.replies.len() > 1 || self.failure().is_none()
    }

    fn bytes(&self) -> u64 {
        self.outcomes().map(Outcome::bytes).sum::<usize>() as u64
    }
}

impl contract::Change for Change {
    fn key(&self) -> &[u8] {
        self.path.bytes()
    }

    fn revision(&self) -> Revision {
        self.zxid
    }

    fn bytes(&self) -> u64 {
        self.cost() as u64
    }
}

impl contract::Filter for WatchFilter {
    type Change = Change;
    type Events = Arc<[Change]>;

    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        need(Need::Node);
    }

    fn keys(&self) -> KeyRange {
        KeyRange::From(Bytes::new())
    }

    fn select<'a>(&self, changes: impl Iterator<Item = &'a Change>) -> Arc<[Change]> {
        changes.cloned().collect()
    }

    fn changes(events: &Arc<[Change]>) -> Vec<Change> {
        events.to_vec()
    }

    fn cover(&self, _: &Self) -> Self {
        Self
    }
}

base::record!(WatchFilter {});
