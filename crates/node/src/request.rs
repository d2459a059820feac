//! What anybody wants of a node: a client, another node, or the node itself.

use crate::keyspace::KeyspaceChange;
use crate::users::{UsersChange, UsersQuery};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, KeyspaceId, NodeId, Revision};
use bytes::Bytes;
use core::net::IpAddr;
use service::request::{Command, Envelope, Filter, Level, Query};

/// Who wants something. What a message from outside says of its sender becomes [`Caller::Anonymous`]
/// or, once that was checked, [`Caller::User`], and never anything else.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    /// A client that is not authenticated.
    Anonymous,
    /// A user.
    User {
        /// Its name.
        name: Bytes,
        /// The revision of the users ([`crate::users::UsersAnswer::Status`]) of which the proof is; the largest
        /// number if it is a certificate, which says nothing of that.
        since: u64,
    },
    /// A node of the cluster, for itself.
    Node,
}

/// A request. It keeps this shape from the API to the replica, here or at another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// Who wants it.
    pub caller: Caller,
    /// The keyspace that it is about; `default` where it is about the cluster or a node.
    pub keyspace: KeyspaceId,
    /// How fresh what is read must be.
    pub consistency: Level,
    /// The number of a write, (client, sequence): sent again under the same one, it takes effect once.
    pub number: Option<(u64, u64)>,
    /// The caller's clock in milliseconds since 1970, for people only.
    pub wall_ms: u64,
    /// Where the caller is, for people only; nothing if it is a node.
    pub from: Option<IpAddr>,
    /// The revision of the users by which the caller may have it, once that was checked. Whoever serves it
    /// makes sure that nobody lost a right since.
    pub checked: Option<u64>,
    /// The keys that were on the lease then that it ends.
    pub lease_keys: Option<u64>,
    /// What is wanted.
    pub body: Body,
}

/// What is wanted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// Change the keyspace: goes through its log.
    Write(Command),
    /// Read the state of the keyspace, or of the metadata group.
    Read(StateQuery),
    /// Change who belongs to the cluster.
    ChangeMembers(MemberChange),
    /// Make, change or delete a keyspace.
    ChangeKeyspaces(KeyspaceChange),
    /// Change users or roles.
    ChangeUsers(UsersChange),
    /// Hand the leadership over to another node. Only the leader does it.
    MoveLeader(NodeId),
    /// How this node is. Answered without asking anybody.
    Status,
    /// The shards that this node holds. Answered without asking anybody.
    Shards,
}

/// What can be read from the state machine of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StateQuery {
    /// What the service of the keyspace is asked.
    Service(Query),
    /// The whole state.
    Snapshot {
        /// If no majority is there, what this node has will do: the answer says so.
        partial: bool,
    },
    /// The members of the cluster.
    Members,
    /// The keyspaces beside `default`, and where their shards are.
    Keyspaces,
    /// Members that are to hold no shards.
    Drained,
    /// Users and roles.
    Users(UsersQuery),
}

impl From<Query> for StateQuery {
    fn from(query: Query) -> Self {
        Self::Service(query)
    }
}

/// A change of the members that somebody asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// Let a node in, under a new id. It gets a vote when it has started and has the log.
    Add {
        /// Where other nodes reach it.
        peer_urls: Vec<String>,
        /// It gets no vote until it is promoted.
        learner: bool,
    },
    /// Give a learner a vote.
    Promote(NodeId),
    /// Let a member go, for good.
    Remove(NodeId),
    /// A member is reached elsewhere.
    Update {
        /// Which member.
        node: NodeId,
        /// Where other nodes reach it from now on.
        peer_urls: Vec<String>,
    },
}

/// What is watched.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchOpen {
    /// Who watches.
    pub caller: Caller,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Which changes.
    pub filter: Filter,
    /// From which revision on; `None` is from the next one on.
    pub from: Option<Revision>,
    /// Batches of events that may be sent before more credit is given.
    pub credit: u32,
}

impl Request {
    /// A request about a keyspace, or about the cluster, in which case the keyspace counts for
    /// nothing. What it reads is linearizable.
    #[must_use]
    pub const fn new(caller: Caller, keyspace: KeyspaceId, body: Body) -> Self {
        let consistency = Level::Linearizable;
        let (number, wall_ms, from, lease_keys) = (None, 0, None, None);
        // Whatever way it takes, a node's own request needs no rights.
        let of_node = matches!(caller, Caller::Node);
        let checked = if of_node { Some(Envelope::OF_NODE) } else { None };
        Self { caller, keyspace, consistency, number, wall_ms, from, checked, lease_keys, body }
    }

    /// The same with another consistency.
    #[must_use]
    pub const fn with(mut self, consistency: Level) -> Self {
        self.consistency = consistency;
        self
    }

    /// One that a node makes for itself, about one shard.
    pub(crate) const fn of_node(group: GroupId, body: Body) -> Self {
        Self::new(Caller::Node, KeyspaceId(group.0), body)
    }

    /// Whether what the asked node has applied is fresh enough.
    pub(crate) const fn is_weak(&self) -> bool {
        matches!(self.consistency, Level::Serializable)
    }

    /// The keyspace that it is about, if it is about one.
    pub(crate) fn about(&self) -> Option<KeyspaceId> {
        use StateQuery::{Drained, Keyspaces, Members, Users};
        let of_cluster = match &self.body {
            Body::Write(_) => false,
            Body::Read(query) => matches!(query, Members | Keyspaces | Drained | Users(_)),
            _ => true,
        };
        (!of_cluster).then_some(self.keyspace)
    }

    /// The group that serves it here: a keyspace of one shard has the number of its group.
    pub(crate) fn group(&self) -> GroupId {
        match (self.about(), &self.body) {
            (Some(keyspace), _) => GroupId(keyspace.0),
            (None, Body::Status | Body::Shards | Body::MoveLeader(_)) => GroupId::DEFAULT,
            (None, _) => GroupId::METADATA,
        }
    }

    /// The same request to one shard, whose state has the number of its group as its keyspace.
    pub(crate) fn of_shard(mut self: Box<Self>, group: GroupId) -> Box<Self> {
        if self.about().is_some() {
            self.keyspace = KeyspaceId(group.0);
        }
        self
    }

    /// Whether the answer may be as large as the keyspace and comes whole. A plain range of
    /// `default` is read in parts, if it may be.
    #[must_use]
    pub fn answers_much(&self) -> bool {
        match &self.body {
            Body::Write(command) => command.answers_much(),
            Body::Read(StateQuery::Service(query)) => {
                query.answers_much(self.keyspace == KeyspaceId::DEFAULT)
            }
            _ => false,
        }
    }

    /// What stands in the log beside the command.
    pub(crate) fn envelope(&self) -> Envelope {
        let caller = match &self.caller {
            Caller::User { name, .. } => name.clone(),
            Caller::Anonymous | Caller::Node => Bytes::new(),
        };
        let auth_revision = self.checked.unwrap_or_default();
        let (keyspace, wall_ms, sequence) = (self.keyspace, self.wall_ms, self.number);
        let keys = self.lease_keys.map(|keys| Bytes::copy_from_slice(&keys.to_le_bytes()));
        let extension = keys.unwrap_or_default();
        Envelope { keyspace, caller, auth_revision, wall_ms, sequence, extension }
    }
}
