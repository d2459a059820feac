//! Implements the [`model::contract`] traits for the Consul data model.

use crate::key;
use crate::presence::{AgentRun, Update};
use crate::request::{Action, Command, Op, Query, Read, RowRange, Target, Verb};
use crate::response::{Failure, Rejection, Response, sizes_of};
pub use crate::state::Change;
use crate::state::{Data, ROW_COST, acl, growth, read, validate};
use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::{Revision, record};
use bytes::Bytes;
use core::ops::ControlFlow;

use model::contract::{self, DataModel, Executed, NotRetained, Operation, Page};
use model::session::{SessionChange, SessionQuery, SessionStatus, Sessions};
use model::{Access, AclCoverage, KeyRange, Limits, LogSpace, Meter, Need, Summary, Version};

/// Selects the changes that may affect the result of a query. They only signal that something
/// changed, and carry no values.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchFilter {
    keys: KeyRange,
}

record!(WatchFilter { keys });

impl WatchFilter {
    /// Returns the filter for a blocking query, or `None` if the read does not support blocking.
    #[must_use]
    pub fn of(read: &Read) -> Option<Self> {
        read.source().map(|keys| Self { keys })
    }
}

/// A no-op maintenance policy. Apart from session timers, Consul keyspaces need no background
/// maintenance.
#[derive(Debug)]
pub struct Policy;

impl model::machine::Policy<Data> for Policy {
    fn new(_: Limits) -> Self {
        Self
    }
}

impl DataModel for Data {
    const SERVICE: u8 = 4;
    const HAS_ACLS: bool = true;
    const RESPONSE_BYTES_MAX: u64 = base::limits::TXN_READ_BYTES;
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
        read::respond(&self.table, query, meter)
    }

    fn rejection(&self, _: &Command) -> Option<Response> {
        None
    }

    fn stored_bytes(&self) -> u64 {
        self.table.stored_bytes()
    }

    fn growth(&self, command: &Command) -> u64 {
        growth::of_command(&self.table, command) as u64
    }

    fn no_space(&self) -> Response {
        Response::rejected(self.revision(), Rejection::NoSpace)
    }

    fn changes_since(&self, from: Revision) -> Result<impl Iterator<Item = Change>, NotRetained> {
        Ok(self.history.since(from)?.cloned())
    }

    fn changes(
        &self,
        filter: &WatchFilter,
        from: Revision,
        most: usize,
    ) -> Result<Page<Arc<[Change]>>, NotRetained> {
        self.history.page(from..self.revision().next(), most, |it| filter.keys.contains(&it.key))
    }

    fn revision(&self) -> Revision {
        self.table.revision()
    }

    fn protection(&self) -> AclCoverage {
        acl::protection(&self.table)
    }

    fn summary(&self) -> Summary {
        self.table.summary()
    }

    fn builtin_keys(&self) -> u64 {
        self.table.server_count()
    }

    fn hash(&self) -> u64 {
        self.table.digest()
    }

    fn raise(&mut self, by: u64) {
        self.skip(by);
    }

    fn validate(&self) {
        validate::validate(&self.table);
    }

    fn sessions(&self) -> Option<&Sessions> {
        Some(self.table.timers())
    }

    fn sessions_mut(&mut self) -> Option<&mut Sessions> {
        Some(self.table.timers_mut())
    }

    fn opened_session(response: &Response) -> Option<i64> {
        Some(response.rows.first()?.session()?.timer)
    }

    fn session_command(change: SessionChange) -> Option<Command> {
        Some(Command::from(match change {
            SessionChange::Expire { ids } => Action::Expire { ids },
            SessionChange::Renew { new_leader, ids } => Action::Renew { new_leader, ids },
        }))
    }
}

/// Virtual key prefixes for the catalog and ACLs. Trimaran user permissions apply to them in the
/// same way as to keys, and they also appear in the audit log.
const CATALOG: &str = "catalog/";
const ACL: &str = "acl/";

fn one(name: Bytes, access: Access) -> Need<'static> {
    Need::Keys(Cow::Owned(KeyRange::One(name)), access)
}

fn below(start: impl Into<Bytes>, access: Access) -> Need<'static> {
    let start = start.into();
    Need::Keys(Cow::Owned(KeyRange::Span { end: key::end_of(&start), start }), access)
}

/// Returns the virtual key for a service or check. Node names are case-insensitive in the catalog,
/// so they are normalized before permissions are checked.
fn on_node(node: &str, id: &str) -> Bytes {
    key::of(CATALOG, format_args!("{}/{id}", node.to_ascii_lowercase()))
}

fn whole_node(name: &str, access: Access) -> Need<'static> {
    below(on_node(name, ""), access)
}

fn row_ranges(ranges: Vec<KeyRange>) -> Vec<RowRange> {
    ranges.into_iter().map(RowRange::from).collect()
}

impl Op {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        need(self.need());
        // A check affects the health of its service. A node-level check affects all services on the
        // node.
        if let (Target::Check(check), true) = (&self.target, self.verb.stores()) {
            need(match check.service_id.as_str() {
                "" => whole_node(&check.node, Access::WRITE),
                id => one(on_node(&check.node, id), Access::WRITE),
            });
        }
    }

    fn need(&self) -> Need<'static> {
        let access = if self.verb.writes() { Access::WRITE } else { Access::READ };
        match &self.target {
            Target::Pair { key, .. } if matches!(self.verb, Verb::GetTree | Verb::DeleteTree) => {
                below(key::pair(key), access)
            }
            Target::Pair { key, .. } => one(key::pair(key), access),
            Target::Node(node) => whole_node(&node.name, access),
            Target::Service(service) => one(on_node(&service.node, &service.id), access),
            Target::Check(check) => one(on_node(&check.node, &check.id), access),
        }
    }
}

impl Operation for Command {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        let write = |table, id| one(key::of(table, id), Access::WRITE);
        match &self.action {
            Action::Txn { ops, .. } => ops.iter().for_each(|op| op.each_need(need)),
            Action::Reconcile { agent, update: update @ Update::Define { .. }, .. } => {
                update.definitions(&agent.node).iter().for_each(|op| op.each_need(need));
            }
            Action::Enroll(it) | Action::Replace(it) | Action::Heartbeat { enrollment: it, .. } => {
                need(whole_node(&it.node.name, Access::WRITE))
            }
            Action::Reconcile { agent: AgentRun { node, .. }, .. }
            | Action::Leave(AgentRun { node, .. })
            | Action::ForceLeave { node, .. } => need(whole_node(node, Access::WRITE)),
            // Anyone who knows a session's ID controls its locks, so keep the ID out of the audit
            // log.
            Action::CreateSession(_) | Action::DestroySession(_) => {
                need(below(key::SESSIONS, Access::WRITE))
            }
            Action::Fire(event) => need(one(key::of(key::EVENTS, &event.name), Access::WRITE)),
            Action::Bootstrap { .. } => need(Need::Root),
            Action::SetDefaultPolicy(_) => need(below(ACL, Access::WRITE)),
            Action::CloneToken { original, token } => {
                need(write(ACL, token.accessor));
                need(one(key::of(ACL, original), Access::READ));
            }
            Action::SetRole { role, .. } => need(write(ACL, role.id)),
            Action::SetToken { token, .. } => need(write(ACL, token.accessor)),
            Action::SetPolicy { policy, .. } => need(write(ACL, policy.id)),
            Action::DeleteToken(id) | Action::DeletePolicy(id) | Action::DeleteRole(id) => {
                need(write(ACL, *id))
            }
            _ => need(Need::Node),
        }
    }

    fn has_large_response(&self, _: bool) -> bool {
        matches!(self.action, Action::Txn { wants_rows: true, .. })
    }
}

impl Command {
    /// Returns true if this command modifies ACLs.
    #[must_use]
    pub const fn changes_acl(&self) -> bool {
        matches!(
            self.action,
            Action::Bootstrap { .. }
                | Action::SetDefaultPolicy(_)
                | Action::SetToken { .. }
                | Action::CloneToken { .. }
                | Action::DeleteToken(_)
                | Action::SetPolicy { .. }
                | Action::DeletePolicy(_)
                | Action::SetRole { .. }
                | Action::DeleteRole(_)
        )
    }
}

impl contract::Command for Command {
    fn has_bounded_work(&self) -> bool {
        let Action::Txn { ops, .. } = &self.action else {
            return matches!(self.action, Action::Renew { new_leader: false, .. });
        };
        // Deletions are unbounded, because any of them may trigger the removal of thousands of old
        // tombstones.
        ops.iter().all(|op| {
            let deletes = op.verb.writes() && !op.verb.stores();
            matches!(op.target, Target::Pair { .. }) && op.verb != Verb::GetTree && !deletes
        })
    }

    fn name(&self) -> &'static str {
        match &self.action {
            Action::Txn { wants_rows: true, .. } => "Txn",
            Action::Txn { ops, .. } => match ops.last().map(|op| (&op.target, op.verb)) {
                Some((Target::Pair { .. }, verb)) if verb.stores() => "KVPut",
                Some((Target::Pair { .. }, _)) => "KVDelete",

                _ if ops.iter().any(|op| op.verb.stores()) => "Register",
                _ => "Deregister",
            },
            Action::Reconcile { update: Update::Define { .. }, .. } => "Register",
            Action::Reconcile { update: Update::Report(_), .. } => "CheckUpdate",
            Action::Reconcile { update: Update::Remove { .. }, .. } => "Deregister",
            Action::Enroll(_) | Action::Replace(_) | Action::Heartbeat { .. } => "AgentJoin",
            Action::Leave(_) | Action::ForceLeave { .. } => "AgentLeave",
            Action::CreateSession(_) => "SessionCreate",
            Action::DestroySession(_) => "SessionDestroy",
            Action::Fire(_) => "EventFire",
            Action::Bootstrap { .. } => "ACLBootstrap",
            Action::SetDefaultPolicy(_) => "DefaultPolicySet",
            Action::CloneToken { .. } => "TokenClone",
            Action::SetRole { .. } => "RoleSet",
            Action::DeleteRole(_) => "RoleDelete",
            Action::SetToken { .. } => "TokenSet",
            Action::DeleteToken(_) => "TokenDelete",
            Action::SetPolicy { .. } => "PolicySet",
            Action::DeletePolicy(_) => "PolicyDelete",
            _ => "housekeeping",
        }
    }

    fn confine(&mut self, writable: &mut dyn FnMut() -> Vec<KeyRange>) {
        let affects_sessions = match &self.action {
            Action::Txn { ops, .. } => ops.iter().any(|op| {
                op.verb == Verb::Lock
                    || op.verb.writes() && !matches!(op.target, Target::Pair { .. })
            }),
            Action::DestroySession(_)
            | Action::Enroll(_)
            | Action::Replace(_)
            | Action::Heartbeat { .. }
            | Action::Reconcile { .. }
            | Action::Leave(_)
            | Action::ForceLeave { .. } => true,
            _ => false,
        };
        self.writable = affects_sessions.then(|| row_ranges(writable()));
    }

    fn since(&self) -> Version {
        match &self.action {
            _ if self.writable.is_some() => Version::V4,
            Action::Bootstrap { token, .. }
            | Action::CloneToken { token, .. }
            | Action::SetToken { token, .. }
                if token.secret_text.is_some() =>
            {
                Version::V3
            }
            Action::Txn { .. }
            | Action::CreateSession(_)
            | Action::DestroySession(_)
            | Action::Fire(_)
            | Action::Bootstrap { .. }
            | Action::SetDefaultPolicy(_)
            | Action::CloneToken { .. }
            | Action::SetRole { .. }
            | Action::DeleteRole(_)
            | Action::SetToken { .. }
            | Action::DeleteToken(_)
            | Action::SetPolicy { .. }
            | Action::DeletePolicy(_)
            | Action::Members(_)
            | Action::Enroll(_)
            | Action::Reconcile { .. }
            | Action::Leave(_)
            | Action::ForceLeave { .. }
            | Action::Expire { .. }
            | Action::Renew { .. } => Version::V1,
            Action::MoveAgents(_) | Action::Replace(_) => Version::V2,
            Action::Heartbeat { .. } => Version::V3,
        }
    }

    /// Even when disks are full, a keyspace must still update health checks and release locks.
    fn needed_space(&self) -> LogSpace {
        let adds_nothing = |op: &Op| match &op.target {
            Target::Pair { value, .. } if op.verb == Verb::Unlock => value.is_empty(),
            _ => !op.verb.stores(),
        };
        let stores_nothing = match &self.action {
            Action::Txn { ops, .. } => ops.iter().all(adds_nothing),
            Action::Reconcile { update, .. } => update.needs_no_space(),
            Action::CreateSession(_)
            | Action::Fire(_)
            | Action::Bootstrap { .. }
            | Action::CloneToken { .. } => false,
            Action::SetToken { is_update, .. }
            | Action::SetPolicy { is_update, .. }
            | Action::SetRole { is_update, .. } => *is_update,
            Action::DestroySession(_)
            | Action::SetDefaultPolicy(_)
            | Action::DeleteRole(_)
            | Action::DeleteToken(_)
            | Action::DeletePolicy(_)
            | Action::Members(_)
            | Action::Enroll(_)
            | Action::Replace(_)
            | Action::Heartbeat { .. }
            | Action::Leave(_)
            | Action::ForceLeave { .. }
            | Action::MoveAgents(_)
            | Action::Expire { .. }
            | Action::Renew { .. } => true,
        };
        match &self.action {
            _ if !stores_nothing => LogSpace::Writes,
            Action::Txn { ops, .. } if ops.iter().any(|op| op.verb == Verb::DeleteTree) => {
                LogSpace::BulkDeletions
            }
            _ => LogSpace::Deletions,
        }
    }

    fn may_take_lock(&self) -> bool {
        matches!(&self.action, Action::Txn { ops, .. } if ops.iter().any(|op| op.verb == Verb::Lock))
    }

    fn copied_bytes(&self) -> usize {
        if let Action::Txn { ops, .. } = &self.action { ops.len() * ROW_COST } else { ROW_COST }
    }
}

impl Operation for Query {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        let last = match &self.read {
            Read::Pair(key) => one(key::pair(key), Access::READ),
            Read::Pairs(prefix) | Read::Keys(prefix) => below(key::pair(prefix), Access::READ),
            Read::Txn(ops) => {
                ops.iter().for_each(|op| need(op.need()));
                Need::User
            }
            Read::Session(_) | Read::Sessions(_) => below(key::SESSIONS, Access::READ),
            Read::SessionToRenew(_) => below(key::SESSIONS, Access::WRITE),
            Read::Nodes
            | Read::Agents
            | Read::Services
            | Read::Checks
            | Read::Instances(_)
            | Read::InstancesWithoutChecks(_)
            | Read::InstancesWithOwnChecks(_)
            | Read::InstancesUnless(..) => below(CATALOG, Access::READ),
            Read::Node(node) | Read::OwnRights { node, writes: false } => {
                whole_node(node, Access::READ)
            }
            Read::Agent(node)
            | Read::Presence(node)
            | Read::PresenceAndBoot(node)
            | Read::MayFailChecks { node, .. }
            | Read::OwnRights { node, writes: true } => whole_node(node, Access::WRITE),
            // An agent can be made to leave, or to send its tokens elsewhere.
            Read::MayControlAgent => Need::Root,
            Read::Events => below(key::EVENTS, Access::READ),
            Read::Tokens(_) | Read::Policies | Read::Roles | Read::DefaultPolicy => {
                below(ACL, Access::READ)
            }
            Read::OwnToken | Read::Permission(..) | Read::Renew(_) => Need::User,
        };
        need(last);
    }

    /// Responses share their rows with the state, and the frontend accounts for their JSON
    /// encoding.
    fn has_large_response(&self, _: bool) -> bool {
        false
    }
}

impl contract::Query for Query {
    type Response = Response;

    fn since(&self) -> Version {
        match self.read {
            Read::MayFailChecks { .. } | Read::MayControlAgent => Version::V4,
            Read::PresenceAndBoot(_) => Version::V3,
            _ => Version::V1,
        }
    }

    fn confine(&mut self, ranges: &mut dyn FnMut() -> Vec<KeyRange>) {
        if let Read::MayFailChecks { writable, .. } = &mut self.read {
            *writable = Some(row_ranges(ranges()));
        }
    }

    fn session(&self) -> Option<SessionQuery> {
        if let Read::Renew(id) = self.read { Some(SessionQuery { id, renew: true }) } else { None }
    }

    fn with_session(&self, status: SessionStatus, at: Revision) -> ControlFlow<Response, Self> {
        ControlFlow::Break(if status.ttl_ms > 0 {
            Response { revision: at, index: at, ..Response::default() }
        } else {
            Response::rejected(at, Rejection::Missing)
        })
    }
}

impl contract::Response for Response {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn is_ok(&self) -> bool {
        self.failures.is_empty()
    }

    fn bytes(&self) -> u64 {
        let failure = |it: &Failure| match &it.why {
            Rejection::Conflict(text) => ROW_COST + text.len(),
            _ => ROW_COST,
        };
        let failures: usize = self.failures.iter().map(failure).sum();
        (ROW_COST + failures) as u64 + sizes_of(&self.rows).sum::<u64>()
    }
}

impl contract::Filter for WatchFilter {
    type Change = Change;
    type Events = Arc<[Change]>;

    /// No permissions are needed, because clients never see the changes. They only receive the
    /// query result, which is authorized separately.
    fn each_need(&self, _: &mut dyn FnMut(Need)) {}

    fn keys(&self) -> KeyRange {
        self.keys.clone()
    }

    fn select<'a>(&self, changes: impl Iterator<Item = &'a Change>) -> Arc<[Change]> {
        changes.filter(|it| self.keys.contains(&it.key)).cloned().collect()
    }

    fn changes(events: &Arc<[Change]>) -> Vec<Change> {
        events.to_vec()
    }

    fn cover(&self, other: &Self) -> Self {
        Self { keys: self.keys.cover(&other.keys) }
    }
}
