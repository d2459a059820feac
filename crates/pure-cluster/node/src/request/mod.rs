//! Client requests and responses: their types, permission checks, admission control and wire
//! encoding.
//!
//! The etcd, ZooKeeper and Consul front ends all translate their calls into the same [`Request`]
//! type, and receive a [`response::Response`] in return. Any node accepts any request. Within the
//! node, the request passes through these stages, which are implemented in the `pipeline` module:
//!
//! ```text
//!   Request --> authorize --> route --> execute --> local replica ----> Response
//!                               |                                          ^
//!                               +--> forward to a node that has the shard -+
//! ```
//!
//! 1. **Authorize.** The node checks the caller's permissions against its local copy of the users
//!    and roles, and records the auth revision that it used. The shard later rejects the request if
//!    a permission has been revoked since that revision.
//! 2. **Route.** The node maps the keys to a shard. If no local replica can serve that shard, it
//!    forwards the request to another node. A read that spans several shards is split up, and the
//!    results are merged.
//! 3. **Execute.** A write is checked against the size, quota and disk limits, and then proposed to
//!    the shard's log. A read is served from the replica's state as soon as that state meets the
//!    requested consistency level.
//!
//! A request that has to wait at any stage must first be *admitted*. Admission control bounds the
//! number and total size of pending requests, and gives each one a timeout.
//!
//! Errors distinguish between a request that was rejected and one whose outcome is unknown, such as
//! a write that timed out. The latter may still take effect. To make retries safe, a client can
//! attach a client ID and sequence number to a write ([`Request::sequence`]).
//!
//! This module does not use any other module in the crate.

pub(crate) mod admission;
pub(crate) mod cost;
pub(crate) mod deferred;
pub mod export;
pub(crate) mod forwarding;
pub mod poll;
pub mod response;
pub(crate) mod rights;
pub mod snapshot;
pub mod stream;
pub(crate) mod transit;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::consistency::Positions;
use base::{GroupId, Index, KeyspaceId, NodeId, Revision, Time};
use bytes::Bytes;
use core::net::IpAddr;
use export::{ExportQuery, ExportScope, Upload};
use metadata::keyspace::KeyspaceChange;
use metadata::users::{Caller, ROOT, UsersChange, UsersQuery};
use model::contract::{Command as _, Operation, Query as _};
use model::machine::rebuild::RebuildStep;
use model::servers::Reconfiguration;

use any_model::{Command, Filter, Query, ServiceKind};
use model::{Consistency, Envelope, Version};
use poll::Poll;

/// A request to the cluster. The same type is used all the way from the API layer to the replica,
/// even if the request is forwarded to another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The identity of the caller.
    pub caller: Caller,
    /// Whether the ZooKeeper or Consul API has already authorized the call behind this request.
    /// This only applies while authentication is disabled, and only to the few administrative
    /// requests that those APIs issue. It is read by the authorizing node and is not forwarded.
    pub is_permitted_by_api: bool,
    /// The target keyspace. Requests about the cluster or a node use `default`.
    pub keyspace: KeyspaceId,
    /// Restricts the request to one shard of the keyspace. If `None`, the shard is determined by
    /// the keys.
    pub shard: Option<GroupId>,
    /// The consistency levels that a read accepts.
    pub consistency: Consistency,
    /// The log positions that the caller's session has already observed, or `None` for a new
    /// session.
    pub session: Option<Arc<Positions>>,
    /// For a forwarded weak read, the highest index of the shard that the forwarding node has
    /// exposed to its clients. The read must not return an older state.
    pub shown: Index,
    /// The client ID and sequence number of an idempotent write. Retries with the same pair take
    /// effect at most once.
    pub sequence: Option<(u64, u64)>,
    /// The caller's wall clock, as Unix time in milliseconds. This is only informational.
    pub wall_ms: u64,
    /// The caller's IP address, or `None` if the caller is a node.
    pub from: Option<IpAddr>,
    /// The auth revision at which the request was authorized, or `None` if it has not been
    /// authorized yet. The serving replica verifies that no permission has been revoked since.
    pub auth_revision: Option<u64>,
    /// Set by the authorizer for an idempotent write. See [`Envelope::user_since`].
    pub user_since: u64,
    /// Set by the authorizer for a request that ends a session. See [`Envelope::session_keys`].
    pub session_keys: Option<u64>,
    /// A fingerprint of the caller's write permissions in the keyspace. The authorizer sets it for
    /// users other than root, and only the router on the same node reads it.
    pub write_rights: Option<u64>,
    /// The time, on this node's clock, at which the caller stops waiting and receives
    /// [`model::UnknownOutcome::TimedOut`]. The node's request timeout still applies if it expires
    /// first.
    pub deadline: Time,
    /// The operation to perform.
    pub body: Body,
}

/// The operation that a request performs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// Modifies the keyspace by committing a command to its log.
    Write(Command),
    /// Makes a shard reject all requests that were authorized before this auth revision. Only sent
    /// by nodes.
    Fence(u64),
    /// Applies one step of a keyspace rebuild to a shard. Only sent by nodes.
    Rebuild(Box<RebuildStep>),
    /// Distributes a page of items across the new shards of a rebuild.
    Upload(Box<Upload>),
    /// Ends the lock delay in all shards of this keyspace.
    AllowLocks(KeyspaceId),
    /// Fetches a shard's changes on behalf of the watches on another node. Only sent by nodes.
    Poll(Box<Poll>),
    /// Reads the state of the keyspace or of the metadata group.
    Read(StateQuery),
    /// Changes the cluster membership.
    ChangeMembers(MemberChange),
    /// Creates, modifies or deletes a keyspace.
    ChangeKeyspaces(KeyspaceChange),
    /// Modifies users or roles.
    ChangeUsers(UsersChange),
    /// Transfers leadership to another node. Must be sent to the current leader.
    MoveLeader(NodeId),
    /// Removes garbage from this node's checkpoints. The response is sent once the space has been
    /// freed, which may take longer than the request timeout.
    Defragment,
    /// Reports the status of this node and its replica of the keyspace. Served from local state.
    Status,
    /// Reports the health of the keyspace as seen from this node. This can take up to an election
    /// timeout if the node has no replica of one of the shards.
    KeyspaceStatus,
    /// Lists this node's replicas, including that of the metadata group. Served from local state.
    Shards {
        /// Whether to compute [`response::ShardStatus::lock_lifetime_ms`], which requires a scan of
        /// all sessions.
        scans_sessions: bool,
    },
    /// Reports the load that this node has served for each keyspace. Served from local state.
    Load,
    /// Reports the watches that this node's ordered connections have set in the keyspace. Only
    /// issued by the node itself.
    Watches {
        /// Limits the report to the watches that fit in this many bytes of memory.
        bytes_max: usize,
    },
}

impl Body {
    /// Returns true if the operation ends a session, which also deletes the session's keys.
    pub(crate) fn ends_session(&self) -> bool {
        matches!(self, Self::Write(command) if command.ended_session().is_some())
    }
}

/// A query against a group's state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateQuery {
    /// A query against the keyspace's data model.
    Service(Query),
    /// A snapshot of the entire state.
    Snapshot {
        /// Falls back to the local state if no majority is reachable. The response is then marked
        /// as partial.
        partial: bool,
    },
    /// Exports a shard's data for a rebuild. Only sent by nodes.
    Export(Box<ExportQuery>),
    /// The running rebuild, or the most recent one if none is running.
    Rebuild,
    /// The members of the cluster.
    Members,
    /// All keyspaces other than `default`, including the placement of their shards.
    Keyspaces,
    /// The Consul ACL state that is recorded in the metadata. Only sent by nodes.
    Acls,
    /// The drained members.
    Drained,
    /// The members as a list of numbered servers.
    Servers,
    /// The cluster version, and the versions that the members support.
    Versions,
    /// A query about users and roles.
    Users(UsersQuery),
}

impl<Q: Into<Query>> From<Q> for StateQuery {
    fn from(query: Q) -> Self {
        Self::Service(query.into())
    }
}

/// A requested membership change.
///
/// A promotion, removal, drain or reconfiguration succeeds only after every affected group has
/// committed it. If the deadline expires first, the response is
/// [`metadata::member::MemberError::UnderWay`], or [`response::Response::Blocked`] if a specific
/// member is holding up the change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// Adds a member with a new ID. Once it has started and caught up, it becomes a voter unless
    /// the cluster already has the maximum number of voters.
    Add {
        /// The URLs at which other nodes can reach the member.
        peer_urls: Vec<String>,
        /// If true, the member does not vote until it is promoted.
        learner: bool,
    },
    /// Like [`Self::Add`] without `learner`, but with etcd's strict reconfiguration check. If the
    /// new member would become a voter, the request is rejected unless the running members form a
    /// quorum of the enlarged cluster on their own.
    AddIfHealthy {
        /// The URLs at which other nodes can reach the member.
        peer_urls: Vec<String>,
    },
    /// Adds a running node at its own request. If a voter is missing, the new member replaces it.
    Join {
        /// The URLs at which other nodes can reach the member.
        peer_urls: Vec<String>,
    },
    /// Moves a member's shards to other members, and its vote to a standby if one is available.
    Drain(NodeId),
    /// Promotes a learner, so that it can hold shards and become a voter.
    Promote(NodeId),
    /// Permanently removes a member.
    Remove(NodeId),
    /// Removes a dead member whose name or address is needed by a new server. Unlike
    /// [`Self::Remove`], this never removes a member that is responding. The response is sent as
    /// soon as the removal is recorded.
    Evict(NodeId),
    /// Starts removing a member, provided that enough voters remain. This is meant for a node that
    /// removes itself. The response is sent as soon as the removal is recorded, unless another
    /// member blocks it. When the removal completes, the node stops with
    /// [`crate::event::Halt::Removed`].
    Retire {
        /// The member to remove.
        node: NodeId,
        /// The minimum number of running voters that must remain.
        kept: u64,
    },
    /// Adds a previously removed member back under a new ID. The request is made on behalf of a
    /// peer that has proved that it owns these URLs. Only an administrator can readmit a member,
    /// unless the member retired voluntarily.
    Readmit {
        /// The ID that the member had when it was removed.
        former: NodeId,
        /// The member's peer URLs, which must be the same as when it was removed.
        peer_urls: Vec<String>,
    },
    /// Changes a member's peer URLs.
    Update {
        /// The member to update.
        node: NodeId,
        /// The new URLs at which other nodes can reach the member.
        peer_urls: Vec<String>,
    },
    /// Raises the cluster version. From then on, every member must support the new version.
    RaiseVersion(Version),
    /// Changes the server list.
    Reconfigure(Reconfiguration),
    /// Adds a server that is listed in a member's configuration file. Only sent by nodes, on behalf
    /// of a peer that has proved that it owns the listed address.
    Admit(model::servers::Server),
}

/// The parameters of a new watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchOpen {
    /// The identity of the caller.
    pub caller: Caller,
    /// The keyspace to watch.
    pub keyspace: KeyspaceId,
    /// Restricts the watch to one shard of the keyspace. If `None`, the shard is determined by the
    /// keys.
    pub shard: Option<GroupId>,
    /// Selects the changes to report.
    pub filter: Filter,
    /// The first revision to report. If `None`, the watch starts after the current revision.
    pub from: Option<Revision>,
    /// The initial flow control credit: the number of event batches that may be sent before the
    /// client grants more.
    pub credit: u32,
}

impl Request {
    /// Creates a linearizable request with no deadline other than the node's request timeout.
    /// Requests about the cluster ignore `keyspace`.
    #[must_use]
    pub const fn new(caller: Caller, keyspace: KeyspaceId, body: Body) -> Self {
        Self {
            // Internal requests need no authorization, regardless of where they are routed.
            auth_revision: if matches!(caller, Caller::Node) {
                Some(Envelope::OF_NODE)
            } else {
                None
            },
            caller,
            is_permitted_by_api: false,
            keyspace,
            shard: None,
            consistency: Consistency::LINEARIZABLE,
            session: None,
            shown: Index::ZERO,
            sequence: None,
            wall_ms: 0,
            from: None,
            user_since: 0,
            session_keys: None,
            write_rights: None,
            deadline: Time(u64::MAX),
            body,
        }
    }

    /// Sets the consistency level.
    #[must_use]
    pub const fn with(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Creates an internal request from this node to a single shard.
    pub(crate) const fn of_node(group: GroupId, body: Body) -> Self {
        Self::new(Caller::Node, KeyspaceId(group.0), body)
    }

    /// Returns the index that the target shard's replica must have applied to provide session
    /// consistency, or `None` if only a linearizable read can provide it.
    pub(crate) fn session_floor(&self) -> Option<Index> {
        let group = GroupId(self.keyspace.0);
        self.session.as_ref().map_or(Some(Index::ZERO), |seen| seen.floor(group))
    }

    /// Returns the service that the command or query belongs to.
    pub(crate) const fn service(&self) -> Option<ServiceKind> {
        match &self.body {
            Body::Write(command) => Some(command.service()),
            Body::Read(StateQuery::Service(query)) => Some(query.service()),
            _ => None,
        }
    }

    /// Returns the cluster version that introduced the command or query.
    pub(crate) fn since(&self) -> Version {
        match &self.body {
            Body::ChangeMembers(MemberChange::Retire { .. }) => Version::V2,
            Body::ChangeKeyspaces(KeyspaceChange::RememberAcls(_)) => Version::V2,
            Body::ChangeUsers(UsersChange::Open | UsersChange::Close) => Version::V2,
            Body::Write(command) => command.since(),
            Body::Rebuild(step) => step.since(),
            Body::Read(StateQuery::Export(query))
                if matches!(query.scope, ExportScope::Changed(_)) =>
            {
                Version::V3
            }
            Body::Read(StateQuery::Service(query)) => query.since(),
            _ => Version::V1,
        }
    }

    /// Returns the request to forward instead of this one, if other nodes may be unable to decode
    /// it at this cluster version.
    pub(crate) fn downgrade(&self, version: Version) -> Option<Self> {
        let Body::Read(StateQuery::Service(query)) = &self.body else { return None };
        let body = Body::Read(query.downgrade(version)?.into());
        Some(Self { body, ..self.clone() })
    }

    /// Returns the target keyspace, or `None` for requests about the cluster.
    pub(crate) fn target_keyspace(&self) -> Option<KeyspaceId> {
        use StateQuery::{
            Acls, Drained, Export, Keyspaces, Members, Rebuild, Servers, Service, Snapshot, Users,
            Versions,
        };
        let of_cluster = match &self.body {
            Body::Write(_) | Body::Fence(_) | Body::Rebuild(_) | Body::Poll(_) => false,
            Body::Read(query) => match query {
                Service(_) | Snapshot { .. } | Export(_) => false,
                Acls | Members | Rebuild | Keyspaces | Drained | Servers | Versions | Users(_) => {
                    true
                }
            },
            _ => true,
        };
        (!of_cluster).then_some(self.keyspace)
    }

    /// Returns the group that serves the request locally. Once a request is addressed to a single
    /// shard, its keyspace ID equals that shard's group ID.
    pub(crate) fn group(&self) -> GroupId {
        match (self.target_keyspace(), &self.body) {
            (Some(keyspace), _) => GroupId(keyspace.0),
            (
                None,
                Body::Status
                | Body::KeyspaceStatus
                | Body::Shards { .. }
                | Body::Load
                | Body::Watches { .. },
            )
            | (None, Body::MoveLeader(_)) => GroupId::DEFAULT,
            (None, _) => GroupId::METADATA,
        }
    }

    /// Returns the node that must serve the request, if it is pinned to one.
    pub(crate) fn only_node(&self) -> Option<NodeId> {
        if let Body::Read(StateQuery::Export(query)) = &self.body { query.survivor } else { None }
    }

    /// Addresses the request to one shard. A shard's state uses its group ID as its keyspace ID.
    pub(crate) fn of_shard(mut self: Box<Self>, group: GroupId) -> Box<Self> {
        if self.target_keyspace().is_some() {
            self.keyspace = KeyspaceId(group.0);
        }
        self
    }

    /// Returns true if the response is built in one piece and could be as large as the entire
    /// keyspace. Plain range reads on the `default` keyspace are paginated where possible.
    #[must_use]
    pub fn has_large_response(&self) -> bool {
        match &self.body {
            Body::Write(command) => command.has_large_response(false),
            Body::Read(StateQuery::Service(query)) => {
                query.has_large_response(self.keyspace == KeyspaceId::DEFAULT)
            }
            _ => false,
        }
    }

    /// Returns the envelope that is written to the log along with the command.
    pub(crate) fn envelope(&self) -> Envelope {
        let caller = match &self.caller {
            Caller::User { name, .. } | Caller::Token { name } => name.clone(),
            Caller::Administrator => Bytes::from_static(ROOT),
            Caller::Anonymous | Caller::Node => Bytes::new(),
        };
        let auth_revision = self.auth_revision.unwrap_or_default();
        let Self { keyspace, wall_ms, sequence, user_since, session_keys, .. } = *self;
        Envelope { keyspace, caller, auth_revision, wall_ms, sequence, user_since, session_keys }
    }
}
