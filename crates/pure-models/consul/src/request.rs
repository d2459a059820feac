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

/// A change of the state. It takes effect as a whole or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// The token whose rules apply once ACLs are enabled. `None` for a node or a user, whom the authorizer has checked.
    pub token: Option<Secret>,

    /// What to do.
    pub action: Action,
}

/// What a command does. Those from `Members` on are for nodes only.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Action {
    /// Runs the operations in order. If `wants_rows`, the response has the rows that they read or wrote.
    Txn {
        ops: Vec<Op>,
        wants_rows: bool,
    },
    CreateSession(Box<Session>),
    DestroySession(Uuid),
    Fire(Box<Event>),
    /// Enables ACLs, with this first token. It gets the management policy.
    Bootstrap {
        token: Box<Token>,
        default_policy: DefaultPolicy,
    },
    SetDefaultPolicy(DefaultPolicy),
    /// An update keeps the token's secret and times. It is refused if it gives another secret than the stored one or
    /// [`Secret::default`], or another time of expiry.
    SetToken {
        token: Box<Token>,
        is_update: bool,
    },
    /// Makes a token with the rights and the time of expiry of `original`. `token` gives its accessor, its secret, its time
    /// of creation, and its description unless that is empty.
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
    /// Puts an agent's node into the catalog, and makes it alive. It is refused while another agent has the name.
    Enroll(Box<Enrollment>),
    /// Like `Enroll`, but first makes the agent that has the name fail, if [`crate::Presence::is_replaced_by`] the heartbeat.
    Replace(Box<Enrollment>),
    /// Supersedes `Enroll` and `Replace` from cluster version 3 on. It also records the host's boot ID, and ends the
    /// sessions that depend on the agent if a different ID was recorded. It fails with [`crate::Refusal::Stale`] if it
    /// may have been sent before the change that it would undo; a live agent then repeats it.
    Heartbeat {
        enrollment: Box<Enrollment>,
        context: HeartbeatContext,
    },
    /// An update by an agent. `sequence` grows with each one of its run.
    Reconcile {
        agent: AgentRun,
        sequence: u64,
        update: Update,
    },
    /// An agent deletes its node.
    Leave(AgentRun),
    /// An operator deletes the node of an agent that is not heard. With `prunes` it is not listed as left either.
    ForceLeave {
        node: String,
        prunes: bool,
    },
    SetRole {
        role: Box<AclRole>,
        is_update: bool,
    },
    DeleteRole(Uuid),
    /// Makes these the instances of the service `consul`. Each node's address is also that of its instance.
    Members(Vec<(Node, u64)>),
    /// Gives the agents that these members embed the members' addresses. The heartbeats of such an agent would otherwise
    /// be refused as those of another host, until it had failed.
    MoveAgents(Vec<Node>),

    /// [`model::session::SessionChange::Expire`].
    Expire {
        ids: Vec<i64>,
    },
    /// [`model::session::SessionChange::Renew`].
    Renew {
        new_leader: bool,
        ids: Vec<i64>,
    },
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Op {
    /// What to do.
    pub verb: Verb,
    /// The expected `ModifyIndex`, for the verbs that compare; 0 is a missing row.
    pub index: u64,
    /// The row, and for a write its new value.
    pub target: Target,
}

/// The verbs of Consul's transactions, and one more for its other calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the words of Consul's API")]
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
    /// Like `Set`, but an existing node stays as it is.
    Register,
}

/// What an operation is about.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub enum Target {
    Pair { key: String, value: Bytes, flags: u64, session: Option<Uuid> },
    Node(Box<Node>),
    Service(Box<Service>),
    Check(Box<Check>),
}

/// A read of the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    /// As in [`Command`]. Lists lack the rows that it may not read.
    pub token: Option<Secret>,
    /// What to read.
    pub read: Read,
}

/// What a query reads. The rows of a response are in the order of their keys unless a variant says otherwise.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Read {
    Pair(String),
    /// The pairs with this prefix.
    Pairs(String),
    /// The same, without their values.
    Keys(String),
    /// A transaction that writes nothing.
    Txn(Vec<Op>),
    Session(Uuid),
    /// The sessions of a node, or all.
    Sessions(Option<String>),
    Nodes,
    /// All nodes and then all services.
    Services,
    /// All nodes and then all checks.
    Checks,
    /// For each instance of a service: its node, itself, the node's checks, and its own checks.
    Instances(String),
    /// The same, without any checks.
    InstancesWithoutChecks(String),
    /// The same, without the checks of the nodes.
    InstancesWithOwnChecks(String),
    /// A node, its services and its checks.
    Node(String),
    /// The same for the node's agent. It needs the right to write the node, and sees all its rows. The checks lack their tags.
    Agent(String),
    /// A node's agent, the node, and its check `serfHealth`, with the same right and the same index.
    Presence(String),
    /// The rows of [`Read::Presence`], followed by the host's boot ID if one is recorded. It needs cluster version 3.
    PresenceAndBoot(String),
    /// The agents of all nodes.
    Agents,
    /// The rows of [`Read::OwnToken`], or none without ACLs, for a caller at the agent of this node. A user needs the
    /// permission to read or to write the whole node.
    OwnRights {
        node: String,
        writes: bool,
    },
    /// Oldest first.
    Events,
    /// The rows of the caller's [`crate::Permit`].
    OwnToken,
    /// All policies, all roles, and then one token or all.
    Tokens(Option<Uuid>),
    Policies,
    /// All policies and then all roles.
    Roles,
    DefaultPolicy,
    /// No rows: whether the caller may read this.
    Permission(Resource, String),
    /// A session, if the caller may renew it.
    SessionToRenew(Uuid),

    /// Restarts a timer that [`Read::SessionToRenew`] or [`Read::Presence`] has shown. It is refused if the timer has ended.
    Renew(i64),

    /// [`Read::Instances`] for a caller that has kept the response with this index: no rows if it still has that index.
    /// Its index also covers the ACLs. Of the checks of a node, and of those of a service, it has only the worst.
    InstancesUnless(String, Revision),
}

impl From<Action> for Command {
    /// A command without a token.
    fn from(action: Action) -> Self {
        Self { token: None, action }
    }
}

impl From<Read> for Query {
    /// A query without a token.
    fn from(read: Read) -> Self {
        Self { token: None, read }
    }
}

impl Op {
    /// An operation that compares no index.
    #[must_use]
    pub const fn new(verb: Verb, target: Target) -> Self {
        Self { verb, index: 0, target }
    }
}

impl Update {
    /// What it stores on this node, as the operations of a transaction.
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
    /// Whether it may change a row.
    #[must_use]
    pub const fn writes(self) -> bool {
        self.stores() || matches!(self, Self::Delete | Self::DeleteTree | Self::DeleteCas)
    }

    /// Whether it stores its target.
    #[must_use]
    pub const fn stores(self) -> bool {
        matches!(self, Self::Set | Self::Cas | Self::Lock | Self::Unlock | Self::Register)
    }
}

impl Command {
    /// The same command without the secret of the token that it stores, for a cluster before version 3; `None` if it has none.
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
