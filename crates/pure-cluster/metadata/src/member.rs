//! Describes the members of a cluster.

use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::{Index, NodeId};
use model::servers::Server;

/// The longest name of a zone, in bytes.
pub const ZONE_BYTES_MAX: usize = 64;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its name; empty until it has started once.
    pub name: String,
    /// Where other nodes reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it; empty until it has started once.
    pub client_urls: Vec<String>,
    /// What it replicates, and whether it votes.
    pub role: Role,
    /// Whether the cluster expects it to answer.
    pub presence: Presence,
    /// No voter has heard it for some seconds. That is reported to clients, and moves neither its vote nor its shards.
    pub is_silent: bool,
    /// Its zone and weight.
    pub site: Site,
    /// Its line in the list of servers, if it was given one.
    pub listing: Option<Listing>,
}

/// What the list of servers ([`model::servers`]) says of a member, beside its peer URL and its role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listing {
    /// [`model::servers::Server::number`].
    pub number: u64,
    /// Whether the list shows it.
    pub state: ListingState,
    /// [`model::servers::Server::details`].
    pub details: String,
}

/// How far a member has entered or left the list of servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListingState {
    /// Release 0.1 has added it as a learner by its own file. The list shows it once an operator has confirmed that.
    Unconfirmed,
    /// The list shows it with its role.
    Listed,
    /// It becomes a learner once it has no vote and no shards.
    Demoted,
    /// It is removed once it has no vote and no shards.
    Leaving,
}

base::record!(Listing { number, state, details });
base::variants! { ListingState { 1 => Unconfirmed, 2 => Listed, 3 => Demoted, 4 => Leaving } }

/// The part that a member has in the metadata group and in `default`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Role {
    /// It votes in both groups, and holds shards.
    Voter = 0,
    /// It holds shards, follows the metadata and forwards requests for `default`. The cluster gives it a vote when
    /// one is free.
    Standby = 1,
    /// It follows both groups and holds no shards, until an operator promotes it.
    Learner = 2,
}

/// Whether the cluster expects a member to answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Presence {
    /// It does.
    Up = 0,
    /// An operator has announced maintenance. It keeps its vote and its shards, however long it is silent.
    Offline = 1,
    /// It has been silent for too long. Others take its vote and its shards, unless it answers again.
    Dead = 2,
}

/// Where a member runs, and how much it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Site {
    /// Its failure domain, at most [`ZONE_BYTES_MAX`] bytes. A member without a name here fails alone.
    pub zone: String,
    /// Its share of the shards relative to other members, 1 to [`placement::place::WEIGHT_MAX`].
    pub weight: u32,
}

impl Default for Site {
    fn default() -> Self {
        Self { zone: String::new(), weight: 1 }
    }
}

impl Member {
    /// A voter that has published nothing yet.
    #[must_use]
    pub fn new(id: NodeId, name: String, peer_urls: Vec<String>) -> Self {
        Self {
            id,
            name,
            peer_urls,
            client_urls: Vec::new(),
            role: Role::Voter,
            presence: Presence::Up,
            is_silent: false,
            site: Site::default(),
            listing: None,
        }
    }

    /// Whether its listing is in this state.
    #[must_use]
    pub fn is_in(&self, state: ListingState) -> bool {
        self.listing.as_ref().is_some_and(|it| it.state == state)
    }

    /// Whether a change of the list of servers has asked it to give up its vote and its shards.
    #[must_use]
    pub fn is_vacating(&self) -> bool {
        self.is_in(ListingState::Demoted) || self.is_in(ListingState::Leaving)
    }

    /// Whether it may vote in future: it is no learner, and does not vacate.
    pub(crate) fn is_participant(&self) -> bool {
        self.role != Role::Learner && !self.is_vacating()
    }

    /// Whether it has started, or is one of the first members.
    #[must_use]
    pub const fn has_started(&self) -> bool {
        !self.name.is_empty()
    }

    /// Whether it has started, and is neither silent nor dead.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.has_started() && !self.is_silent && self.presence != Presence::Dead
    }

    /// Whether it may hold shards. A member that never started would count as a replica that does not exist.
    #[must_use]
    pub fn may_hold(&self) -> bool {
        self.role != Role::Learner && self.has_started()
    }
}

/// A change of one member that some group may not have committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transition {
    /// The entry that changed the member last. A report about an earlier change does not end the transition.
    pub since: Index,
    /// The role that clients see meanwhile.
    pub shown: Role,
    /// The member has joined by itself, and takes the place of a missing voter if there is one.
    pub is_newcomer: bool,
    /// The member, if it has been removed.
    pub removed: Option<Member>,
}

/// Why a membership change was rejected, or is not complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberError {
    /// There is no such member.
    Unknown,
    /// The id belongs to a current or former member.
    IdTaken,
    /// Another member uses one of the peer URLs.
    UrlsTaken,
    /// It is not a learner.
    NotLearner,
    /// The limit on learners is reached.
    TooManyLearners,
    /// The limit on members is reached.
    TooManyMembers,
    /// No voter would remain.
    LastVoter,
    /// Too few members run: for a quorum that counts a new one, or to do without one that asks to leave.
    TooFewStarted,
    /// A shard is on this node alone.
    LastCopy,
    /// The member still holds shards. Retry the removal after they have moved.
    HoldsShards,
    /// The others are too few to hold all copies of its shards.
    TooFewHolders,
    /// The drain that precedes the removal was cancelled.
    CalledOff,
    /// It is dead, and a shard that it holds has no majority without it.
    NoMajority,
    /// Some member has not reported that it supports the requested cluster version.
    NotUpgraded,
    /// The list of servers has another version than the change expects.
    ListChanged,
    /// An earlier change of the list of servers is not complete.
    ListChanging,
    /// Most participants of the new list of servers are not up.
    ListWithoutQuorum,
    /// Some group has not committed the change yet, or the one before it. The request can be repeated.
    UnderWay,
}

/// The member that a server becomes if the cluster does not know its number.
pub(crate) fn new_member(server: &Server, seed: u64) -> Member {
    let id = hash64([seed, server.number].map(u64::to_le_bytes).as_flattened()).max(1);
    let role = if server.is_observer { Role::Learner } else { Role::Standby };
    Member { role, ..Member::new(NodeId(id), String::new(), Vec::from([server.peer_url.clone()])) }
}
