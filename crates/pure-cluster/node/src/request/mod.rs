//! Requests and responses: their types, the rights that they need, their admission and their encoding between nodes.
//! This folder uses no other one of the crate.

pub(crate) mod admission;
pub(crate) mod deferred;
pub mod export;
pub(crate) mod forwarding;
pub mod poll;
pub mod response;
pub(crate) mod rights;
pub mod snapshot;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::consistency::Positions;
use base::{GroupId, Index, KeyspaceId, NodeId, Revision, Time};
use bytes::Bytes;
use core::net::IpAddr;
use export::{ExportQuery, Upload};
use metadata::keyspace::KeyspaceChange;
use metadata::users::{Caller, ROOT, UsersChange, UsersQuery};
use model::contract::{Command as _, Operation, Query as _};
use model::machine::rebuild::RebuildStep;
use model::servers::Reconfiguration;

use any_model::{Command, Filter, Query, ServiceKind};
use model::{Consistency, Envelope, Version};
use poll::Poll;

/// A request. It keeps this shape from the API to the replica, here or at another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The caller.
    pub caller: Caller,
    /// ZooKeeper's or Consul's API has permitted the call that needs this request. That counts only without users, and
    /// only for the few requests that those APIs need. Only the node that authorizes the request reads it.
    pub is_permitted_by_api: bool,
    /// The target keyspace; `default` for requests about the cluster or a node.
    pub keyspace: KeyspaceId,
    /// The shard of that keyspace to which the caller restricts the request; `None` leaves the choice to its keys.
    pub shard: Option<GroupId>,
    /// The consistency levels that a read accepts.
    pub consistency: Consistency,
    /// What the caller's session has seen; `None` is a new session.
    pub session: Option<Arc<Positions>>,
    /// For a weak read that another node has forwarded: the highest index of the shard that its clients have seen.
    pub shown: Index,
    /// The (client, sequence) pair of a write. Retries with the same pair take effect once.
    pub sequence: Option<(u64, u64)>,
    /// The caller's Unix time in milliseconds. Informational only.
    pub wall_ms: u64,
    /// The caller's address; `None` for a node. Informational only.
    pub from: Option<IpAddr>,
    /// The auth revision at which the request was authorized. The serving replica verifies that no permission was
    /// revoked since.
    pub auth_revision: Option<u64>,
    /// What the authorizer adds for a numbered write: [`Envelope::user_since`].
    pub user_since: u64,
    /// What the authorizer adds for the end of a session: [`Envelope::session_keys`].
    pub session_keys: Option<u64>,
    /// What the authorizer adds for a user other than root: the fingerprint of its permissions to write in the keyspace. Only
    /// the router of the same node reads it.
    pub write_rights: Option<u64>,
    /// The node time at which the caller stops waiting, and gets [`model::UnknownOutcome::TimedOut`]. It can only shorten
    /// the node's request timeout, which bounds every request.
    pub deadline: Time,
    /// The operation.
    pub body: Body,
}

/// The operation of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// Change the keyspace: goes through its log.
    Write(Command),
    /// Make a shard reject all requests that were authorized before this auth revision. Only nodes send it.
    Fence(u64),
    /// Take a shard one step further in the rebuild of its keyspace. Only nodes send it.
    Rebuild(Box<RebuildStep>),
    /// Divide items among the new shards of a rebuild.
    Upload(Box<Upload>),
    /// End the delay of locks in all shards of this keyspace.
    AllowLocks(KeyspaceId),
    /// Get the changes of a shard for the watches of another node. Only nodes send it.
    Poll(Box<Poll>),
    /// Read the state of the keyspace, or of the metadata group.
    Read(StateQuery),
    /// Change the cluster membership.
    ChangeMembers(MemberChange),
    /// Make, change or delete a keyspace.
    ChangeKeyspaces(KeyspaceChange),
    /// Change users or roles.
    ChangeUsers(UsersChange),
    /// Hand the leadership over to another node. Only the leader does it.
    MoveLeader(NodeId),
    /// Remove the garbage from this node's checkpoints. The response comes when the space is free, which may take longer than
    /// the request timeout.
    Defragment,
    /// Report the status of this node and its replica of the keyspace, from local state.
    Status,
    /// Report the health of the keyspace, as this node knows it. That may take an election timeout if the node has no
    /// replica of some shard.
    KeyspaceStatus,
    /// List this node's replicas of the metadata and of shards, from local state.
    Shards {
        /// Whether to find [`response::ShardStatus::lock_lifetime_ms`].
        scans_sessions: bool,
    },
    /// Report what this node has served of each keyspace, from local state.
    Load,
    /// Report the watches of this node's ordered connections to the keyspace. Only the node asks.
    Watches {
        /// It lists those that take the first so many bytes of memory.
        bytes_max: usize,
    },
}

impl Body {
    /// Whether it ends a session, together with that session's keys.
    pub(crate) fn ends_session(&self) -> bool {
        matches!(self, Self::Write(command) if command.ended_session().is_some())
    }
}

/// What can be read from the state machine of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateQuery {
    /// A query for the keyspace's service.
    Service(Query),
    /// The whole state.
    Snapshot {
        /// Accept the local state if no majority is reachable. The response is then marked as partial.
        partial: bool,
    },
    /// The data of a shard, for a rebuild. Only nodes ask.
    Export(Box<ExportQuery>),
    /// The rebuild that runs, or else the last one.
    Rebuild,
    /// The members of the cluster.
    Members,
    /// The keyspaces other than `default`, and where their shards are.
    Keyspaces,
    /// What the metadata remembers of Consul's ACLs. Only nodes ask.
    Acls,
    /// The drained members.
    Drained,
    /// The members as a list of numbered servers.
    Servers,
    /// The cluster version, and the versions that the members support.
    Versions,
    /// Users and roles.
    Users(UsersQuery),
}

impl<Q: Into<Query>> From<Q> for StateQuery {
    fn from(query: Q) -> Self {
        Self::Service(query.into())
    }
}

/// A requested membership change.
///
/// A promotion, removal, drain or reconfiguration succeeds when every affected group has committed it. If the deadline
/// comes first, the response is [`metadata::member::MemberError::UnderWay`], or
/// [`response::Response::Blocked`] if the change waits for a particular member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// Add a node under a new id. Once it has started and caught up, it gets a vote if one is free.
    Add {
        /// Where other nodes reach it.
        peer_urls: Vec<String>,
        /// It gets no vote until it is promoted.
        learner: bool,
    },
    /// Like [`Self::Add`] without `learner`, but refused if a vote is free and the members that run would be no quorum with
    /// the new one counted as down.
    AddIfHealthy {
        /// Where other nodes reach it.
        peer_urls: Vec<String>,
    },
    /// Add a running node that asks for that itself. If a voter is missing, it takes that one's place.
    Join {
        /// Where other nodes reach it.
        peer_urls: Vec<String>,
    },
    /// Move a member's shards to others, and its vote to a standby if there is one.
    Drain(NodeId),
    /// Let a learner hold shards, and vote if a vote is free.
    Promote(NodeId),
    /// Remove a member permanently.
    Remove(NodeId),
    /// Remove a dead member whose name or address a new server needs. Unlike [`Self::Remove`], it never affects a member that
    /// responds. The response comes when the removal is recorded.
    Evict(NodeId),
    /// Begin the removal of a member, if enough others stay. The response comes when that is recorded, unless another
    /// member blocks it. It is for a node that
    /// removes itself: that node learns of the end by [`crate::event::Halt::Removed`].
    Retire {
        /// Which member.
        node: NodeId,
        /// How many running voters must stay.
        kept: u64,
    },
    /// Add a removed member again, under a new id. It is asked for a peer that has proved these URLs to be its own.
    /// A node's rights suffice only if that member has retired.
    Readmit {
        /// The id under which it was removed.
        former: NodeId,
        /// They must be those that it had then.
        peer_urls: Vec<String>,
    },
    /// Change a member's peer URLs.
    Update {
        /// Which member.
        node: NodeId,
        /// Where other nodes reach it from now on.
        peer_urls: Vec<String>,
    },
    /// Raise the cluster version. From then on every member must support it.
    RaiseVersion(Version),
    /// Change the list of servers.
    Reconfigure(Reconfiguration),
    /// Add the server of this line in a member's configuration file. Only a node asks, for a peer that has proved that address.
    Admit(model::servers::Server),
}

/// The parameters of a new watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchOpen {
    /// The caller.
    pub caller: Caller,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The shard of that keyspace to which the caller restricts the watch; `None` leaves the choice to its keys.
    pub shard: Option<GroupId>,
    /// Which changes.
    pub filter: Filter,
    /// The start revision; `None` starts at the next one.
    pub from: Option<Revision>,
    /// Batches of events that may be sent before more credit is given.
    pub credit: u32,
}

impl Request {
    /// Creates a linearizable request without a deadline of its own. Requests about the cluster ignore `keyspace`.
    #[must_use]
    pub const fn new(caller: Caller, keyspace: KeyspaceId, body: Body) -> Self {
        Self {
            // A node's own request needs no authorization, however it is routed.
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

    /// A node's own request to one shard.
    pub(crate) const fn of_node(group: GroupId, body: Body) -> Self {
        Self::new(Caller::Node, KeyspaceId(group.0), body)
    }

    /// The index that the replica of a request to one shard must have applied for its session; `None` if only a
    /// linearizable read will do.
    pub(crate) fn session_floor(&self) -> Option<Index> {
        let group = GroupId(self.keyspace.0);
        self.session.as_ref().map_or(Some(Index::ZERO), |seen| seen.floor(group))
    }

    /// The service whose command or query it is.
    pub(crate) const fn service(&self) -> Option<ServiceKind> {
        match &self.body {
            Body::Write(command) => Some(command.service()),
            Body::Read(StateQuery::Service(query)) => Some(query.service()),
            _ => None,
        }
    }

    /// The version that introduced its command or query.
    pub(crate) fn since(&self) -> Version {
        match &self.body {
            Body::ChangeMembers(MemberChange::Retire { .. }) => Version::V2,
            Body::ChangeKeyspaces(KeyspaceChange::RememberAcls(_)) => Version::V2,
            Body::ChangeUsers(UsersChange::Open | UsersChange::Close) => Version::V2,
            Body::Write(command) => command.since(),
            Body::Rebuild(step) => step.since(),
            Body::Read(StateQuery::Service(query)) => query.since(),
            _ => Version::V1,
        }
    }

    /// The target keyspace; `None` for requests about the cluster.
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

    /// The group that serves it here: a keyspace of one shard has the number of its group.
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

    /// The only node that can serve it, if there is one.
    pub(crate) fn only_node(&self) -> Option<NodeId> {
        if let Body::Read(StateQuery::Export(query)) = &self.body { query.survivor } else { None }
    }

    /// Addresses the request to one shard. A shard's state uses its group id as its keyspace id.
    pub(crate) fn of_shard(mut self: Box<Self>, group: GroupId) -> Box<Self> {
        if self.target_keyspace().is_some() {
            self.keyspace = KeyspaceId(group.0);
        }
        self
    }

    /// Whether the response is built in one piece and may be as large as the keyspace. A plain range of `default` is
    /// read in pages where possible.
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

    /// The envelope that is logged with the command.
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
