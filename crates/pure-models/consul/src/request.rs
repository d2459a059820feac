//! Commands and queries.

use crate::acl::{AclPolicy, AclRole, DefaultPolicy, Resource, Secret, Token};
use crate::catalog::{Check, Node, Service};
use crate::presence::{AgentRun, Enrollment, HeartbeatContext, Update};
use crate::row::{Event, Session};
use crate::uuid::Uuid;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use model::KeyRange;

/// A write request, which is applied atomically.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// The token to authorize the command with, if ACLs are enabled. `None` for commands from a
    /// node or a Trimaran user, which the authorizer has already checked.
    pub token: Option<Secret>,

    /// The action to perform.
    pub action: Action,

    /// If set, the command is denied if it would change a pair outside these ranges. Ending a
    /// session releases or deletes its pairs, which a Trimaran user may not be allowed to write.
    pub writable: Option<Vec<RowRange>>,
}

/// A range of row keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowRange {
    /// The first key.
    pub start: Bytes,
    /// The first key after the range, or `None` if it has no end.
    pub end: Option<Bytes>,
}

impl From<KeyRange> for RowRange {
    fn from(keys: KeyRange) -> Self {
        match keys {
            KeyRange::One(start) => Self { end: Some([&start[..], &[0]].concat().into()), start },
            KeyRange::From(start) => Self { start, end: None },
            KeyRange::Span { start, end } => Self { start, end: Some(end) },
        }
    }
}

impl RowRange {
    /// Returns true if the range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }
}

impl Action {
    /// Returns the ID by which the client has named a token, a policy or a role.
    #[must_use]
    pub fn acl_id(&self) -> Option<Uuid> {
        match self {
            Self::DeleteToken(id) | Self::DeletePolicy(id) | Self::DeleteRole(id) => Some(*id),
            Self::SetToken { token, .. } => Some(token.accessor),
            Self::CloneToken { original, .. } => Some(*original),
            Self::SetPolicy { policy, is_update: true } => Some(policy.id),
            Self::SetRole { role, is_update: true } => Some(role.id),
            _ => None,
        }
    }
}

/// The action performed by a command. `Members` and the variants after it can only be sent by
/// nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Action {
    /// Runs the operations in order. If `wants_rows` is true, the response includes the rows that
    /// they read or wrote.
    Txn {
        ops: Vec<Op>,
        wants_rows: bool,
    },
    CreateSession(Box<Session>),
    DestroySession(Uuid),
    Fire(Box<Event>),
    /// Enables ACLs and creates the first token, which is given the management policy.
    Bootstrap {
        token: Box<Token>,
        default_policy: DefaultPolicy,
    },
    SetDefaultPolicy(DefaultPolicy),
    /// Creates or updates a token. An update keeps the token's secret and timestamps. It is
    /// rejected if it specifies a different expiration time, or a secret other than the stored one
    /// or [`Secret::default`].
    SetToken {
        token: Box<Token>,
        is_update: bool,
    },
    /// Creates a token with the same permissions and expiration time as `original`. The accessor
    /// ID, secret and creation time are taken from `token`, as is the description unless it is
    /// empty.
    CloneToken {
        original: Uuid,
        token: Box<Token>,
    },
    DeleteToken(Uuid),
    SetPolicy {
        policy: Box<AclPolicy>,
        is_update: bool,
    },
    DeletePolicy(Uuid),
    /// Registers an agent's node in the catalog and marks the agent as alive. Rejected if another
    /// agent is using the node name.
    Enroll(Box<Enrollment>),
    /// Like `Enroll`, but first fails the agent that is using the node name if
    /// [`crate::Presence::is_replaced_by`] returns true.
    Replace(Box<Enrollment>),
    /// Supersedes `Enroll` and `Replace` starting with cluster version 3. It also records the
    /// host's boot ID, and ends the sessions that depend on the agent if that ID has changed. Fails
    /// with [`crate::Rejection::Stale`] if the heartbeat may predate a change that it would undo. A
    /// live agent then sends it again.
    Heartbeat {
        enrollment: Box<Enrollment>,
        context: HeartbeatContext,
    },
    /// Applies an update from an agent. `sequence` increases with every update sent by the same
    /// agent process.
    Reconcile {
        agent: AgentRun,
        sequence: u64,
        update: Update,
    },
    /// Deletes an agent's node at the agent's own request.
    Leave(AgentRun),
    /// Deletes the node of an unresponsive agent at an operator's request. If `prunes` is true, the
    /// agent is removed entirely instead of being listed as left.
    ForceLeave {
        node: String,
        prunes: bool,
    },
    SetRole {
        role: Box<AclRole>,
        is_update: bool,
    },
    DeleteRole(Uuid),
    /// Sets the instances of the `consul` service. Each instance uses the address of its node.
    Members(Vec<(Node, u64)>),
    /// Updates the addresses of the agents embedded in the given members. Otherwise, such an
    /// agent's heartbeats would appear to come from a different host, and would be rejected until
    /// the agent had failed.
    MoveAgents(Vec<Node>),

    /// Expires timers. See [`model::session::SessionChange::Expire`].
    Expire {
        ids: Vec<i64>,
    },
    /// Records timer renewals. See [`model::session::SessionChange::Renew`].
    Renew {
        new_leader: bool,
        ids: Vec<i64>,
    },
}

/// An operation in a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Op {
    /// The type of operation.
    pub verb: Verb,
    /// The expected `ModifyIndex` for verbs that compare it. 0 means that the row must not exist.
    pub index: u64,
    /// The row to operate on, including its new value for writes.
    pub target: Target,
}

/// The verbs of Consul's transaction API, plus one that is used by other endpoints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names match the Consul API")]
pub enum Verb {
    Set,
    Cas,
    Lock,
    Unlock,
    Get,
    GetOrEmpty,
    GetTree,
    CheckIndex,
    CheckSession,
    CheckNotExists,
    Delete,
    DeleteTree,
    DeleteCas,
    /// Like `Set`, but leaves an existing node unchanged.
    Register,
}

/// The target of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub enum Target {
    Pair { key: String, value: Bytes, flags: u64, session: Option<Uuid> },
    Node(Box<Node>),
    Service(Box<Service>),
    Check(Box<Check>),
}

/// A read request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    /// The token, as in [`Command`]. Rows that it is not allowed to read are filtered out of lists.
    pub token: Option<Secret>,
    /// The data to read.
    pub read: Read,
}

/// The data read by a query. Response rows are in key order unless a variant specifies otherwise.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Read {
    Pair(String),
    /// The pairs with the given prefix.
    Pairs(String),
    /// Like `Pairs`, but without the values.
    Keys(String),
    /// A read-only transaction.
    Txn(Vec<Op>),
    Session(Uuid),
    /// The sessions of the given node, or all sessions.
    Sessions(Option<String>),
    Nodes,
    /// All nodes, followed by all services.
    Services,
    /// All nodes, followed by all checks.
    Checks,
    /// For each instance of a service: its node, the instance itself, the node's checks, and the
    /// instance's checks.
    Instances(String),
    /// Like `Instances`, but without any checks.
    InstancesWithoutChecks(String),
    /// Like `Instances`, but without the node-level checks.
    InstancesWithOwnChecks(String),
    /// A node, its services and its checks.
    Node(String),
    /// Like `Node`, but for the node's agent. Requires write permission on the node and returns all
    /// of its rows unfiltered. Service tags are omitted from the checks.
    Agent(String),
    /// A node's agent, the node itself, and its `serfHealth` check. It requires the same permission
    /// and has the same index as `Agent`.
    Presence(String),
    /// The rows of [`Read::Presence`], followed by the host's boot ID if one is recorded. Requires
    /// cluster version 3.
    PresenceAndBoot(String),
    /// The agents of all nodes.
    Agents,
    /// The rows of [`Read::OwnToken`] for a client of the given node's agent, or no rows if ACLs
    /// are disabled. A Trimaran user needs read or write permission on the entire node, depending
    /// on `writes`.
    OwnRights {
        node: String,
        writes: bool,
    },
    /// Checks that a Trimaran user may end the sessions that depend on these checks, which the
    /// node's agent would do with its own permissions. Returns no rows.
    MayFailChecks {
        node: String,
        checks: Vec<String>,
        /// See [`Command::writable`].
        writable: Option<Vec<RowRange>>,
    },
    /// Checks that a Trimaran user may control an agent process. Returns no rows.
    MayControlAgent,
    /// The user events, oldest first.
    Events,
    /// The rows of the caller's [`crate::Permit`].
    OwnToken,
    /// All policies and roles, followed by the given token or all tokens.
    Tokens(Option<Uuid>),
    Policies,
    /// All policies, followed by all roles.
    Roles,
    DefaultPolicy,
    /// Checks that the caller may read the given resource. Returns no rows.
    Permission(Resource, String),
    /// A session, provided that the caller may renew it.
    SessionToRenew(Uuid),

    /// Restarts a timer returned by [`Read::SessionToRenew`] or [`Read::Presence`]. Fails if the
    /// timer has ended.
    Renew(i64),

    /// A conditional [`Read::Instances`] for a caller that has cached the response with the given
    /// index. Returns no rows if the index is unchanged. The index also reflects ACL changes. Only
    /// the worst check is included for each node and each instance.
    InstancesUnless(String, Revision),
}

impl From<Action> for Command {
    /// Creates a command without a token.
    fn from(action: Action) -> Self {
        Self { token: None, action, writable: None }
    }
}

impl From<Read> for Query {
    /// Creates a query without a token.
    fn from(read: Read) -> Self {
        Self { token: None, read }
    }
}

impl Op {
    /// Creates an operation without an expected index.
    #[must_use]
    pub const fn new(verb: Verb, target: Target) -> Self {
        Self { verb, index: 0, target }
    }
}

impl Update {
    /// Returns the transaction operations that store this update's definitions on the given node.
    pub(crate) fn definitions(&self, node: &str) -> Vec<Op> {
        let Self::Define { service, checks } = self else { return Vec::new() };
        let service = service.iter().map(|it| Service { node: node.into(), ..Service::clone(it) });
        let checks = checks.iter().map(|it| Check { node: node.into(), ..it.clone() });
        let targets = service.map(|it| Target::Service(it.into()));
        let targets = targets.chain(checks.map(|it| Target::Check(it.into())));
        targets.map(|it| Op::new(Verb::Set, it)).collect()
    }
}

impl Verb {
    /// Returns true if this verb may modify a row.
    #[must_use]
    pub const fn writes(self) -> bool {
        self.stores() || matches!(self, Self::Delete | Self::DeleteTree | Self::DeleteCas)
    }

    /// Returns true if this verb stores its target.
    #[must_use]
    pub const fn stores(self) -> bool {
        matches!(self, Self::Set | Self::Cas | Self::Lock | Self::Unlock | Self::Register)
    }
}

impl Command {
    /// Returns a copy of this command without the plaintext token secret, for clusters below
    /// version 3. Returns `None` if the command does not contain a secret.
    #[must_use]
    pub fn without_secret_text(&self) -> Option<Self> {
        let (Action::Bootstrap { .. } | Action::CloneToken { .. } | Action::SetToken { .. }) =
            self.action
        else {
            return None;
        };
        let mut command = self.clone();
        if let Action::Bootstrap { token, .. }
        | Action::CloneToken { token, .. }
        | Action::SetToken { token, .. } = &mut command.action
        {
            token.secret_text.take()?;
        }
        Some(command)
    }
}
