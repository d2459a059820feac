//! Types that describe the members of a cluster.

use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::{Index, NodeId};
use model::servers::Server;

/// The maximum length of a zone name, in bytes.
pub const ZONE_BYTES_MAX: usize = 64;

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The member's ID.
    pub id: NodeId,
    /// The member's name. Empty until the member has started for the first time.
    pub name: String,
    /// The URLs at which other nodes connect to the member.
    pub peer_urls: Vec<String>,
    /// The URLs at which clients connect to the member. Empty until the member has started for the
    /// first time.
    pub client_urls: Vec<String>,
    /// The member's role, which determines what it replicates and whether it votes.
    pub role: Role,
    /// Whether the member is up, in maintenance or considered dead.
    pub presence: Presence,
    /// True if no voter has heard from the member for several seconds. This is reported to clients,
    /// but does not cause its vote or its shards to be moved.
    pub is_unresponsive: bool,
    /// The member's zone and weight.
    pub site: Site,
    /// The member's entry in the ZooKeeper server list, if it has been given one.
    pub listing: Option<Listing>,
}

/// A member's entry in the ZooKeeper server list ([`model::servers`]). The peer URL and role are
/// taken from the member itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listing {
    /// The server number; see [`model::servers::Server::number`].
    pub number: u64,
    /// The state of the entry, which determines whether it appears in the list.
    pub state: ListingState,
    /// The remaining fields of the entry; see [`model::servers::Server::details`].
    pub details: String,
}

/// The state of a member's entry in the server list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListingState {
    /// The member added itself as a learner under release 0.1, based on its own `zoo.cfg`. It does
    /// not appear in the list until an operator confirms it.
    Unconfirmed,
    /// The member appears in the list with its current role.
    Listed,
    /// The member will become a learner once it has given up its vote and its shards.
    Demoted,
    /// The member will be removed once it has given up its vote and its shards.
    Leaving,
}

base::record!(Listing { number, state, details });
base::variants! { ListingState { 1 => Unconfirmed, 2 => Listed, 3 => Demoted, 4 => Leaving } }

/// A member's role in the metadata group and in the `default` keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Role {
    /// The member votes in both groups, and can hold shards.
    Voter = 0,
    /// The member can hold shards and follows the metadata log, but does not vote in either group,
    /// and forwards requests for `default`. It is promoted automatically when there is a vacancy
    /// among the voters.
    Standby = 1,
    /// The member follows both groups without voting, and holds no shards. It remains a learner
    /// until an operator promotes it.
    Learner = 2,
}

/// The availability of a member, as recorded in the metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Presence {
    /// The member is expected to be running.
    Up = 0,
    /// An operator has put the member into maintenance. It keeps its vote and its shards no matter
    /// how long it is unresponsive.
    Offline = 1,
    /// The member has been unresponsive for too long. Its vote and its shards are moved to other
    /// members, unless it comes back.
    Dead = 2,
}

/// A member's failure domain and relative capacity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Site {
    /// The name of the failure domain, at most [`ZONE_BYTES_MAX`] bytes. If it is empty, the member
    /// is assumed to fail independently of all others.
    pub zone: String,
    /// The member's share of the shards relative to other members, from 1 to
    /// [`placement::place::WEIGHT_MAX`].
    pub weight: u32,
}

impl Default for Site {
    fn default() -> Self {
        Self { zone: String::new(), weight: 1 }
    }
}

impl Member {
    /// Creates a voter that has not published its client URLs or zone yet.
    #[must_use]
    pub fn new(id: NodeId, name: String, peer_urls: Vec<String>) -> Self {
        Self {
            id,
            name,
            peer_urls,
            client_urls: Vec::new(),
            role: Role::Voter,
            presence: Presence::Up,
            is_unresponsive: false,
            site: Site::default(),
            listing: None,
        }
    }

    /// Returns true if the member has a server list entry in the given state.
    #[must_use]
    pub fn is_in(&self, state: ListingState) -> bool {
        self.listing.as_ref().is_some_and(|it| it.state == state)
    }

    /// Returns true if a change to the server list requires the member to give up its vote and its
    /// shards.
    #[must_use]
    pub fn is_vacating(&self) -> bool {
        self.is_in(ListingState::Demoted) || self.is_in(ListingState::Leaving)
    }

    /// Returns true if the member is eligible to vote in the future, meaning that it is neither a
    /// learner nor vacating.
    pub(crate) fn is_participant(&self) -> bool {
        self.role != Role::Learner && !self.is_vacating()
    }

    /// Returns true if the member has started at least once, or is an initial member.
    #[must_use]
    pub const fn has_started(&self) -> bool {
        !self.name.is_empty()
    }

    /// Returns true if the member has started, and is neither unresponsive nor dead.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.has_started() && !self.is_unresponsive && self.presence != Presence::Dead
    }

    /// Returns true if shards can be placed on the member. A member that has never started is
    /// excluded, because it would count as a replica that does not exist.
    #[must_use]
    pub fn may_hold(&self) -> bool {
        self.role != Role::Learner && self.has_started()
    }
}

/// A membership change that is recorded in the metadata, but that some groups may not have
/// committed yet.
///
/// Operators and scripts treat the member list as permission to shut down a machine. If a removed
/// member disappeared from the list while a group still counted it towards its quorum, stopping it
/// could make that group unavailable. Clients therefore keep seeing the member as it was until the
/// transition ends:
///
/// ```text
/// change                 actual role   shown to clients
///                        voter         voter
/// Remove { node: 3 }     removed       voter
/// (each group removes node 3 from its own membership)
/// Followed { node: 3 }   removed       not listed
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transition {
    /// The index of the entry that last changed the member. Only a confirmation of this entry ends
    /// the transition.
    pub since: Index,
    /// The role that clients see during the transition.
    pub shown: Role,
    /// True if the member joined on its own initiative. It then replaces a missing voter, if there
    /// is one.
    pub is_newcomer: bool,
    /// The member's last record, if the change was a removal.
    pub removed: Option<Member>,
}

/// The reason why a membership change was rejected or has not completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberError {
    /// The member does not exist.
    Unknown,
    /// The ID belongs to a current or former member.
    IdTaken,
    /// Another member uses one of the peer URLs.
    UrlsTaken,
    /// The member is not a learner.
    NotLearner,
    /// The cluster has the maximum number of learners.
    TooManyLearners,
    /// The cluster has the maximum number of members.
    TooManyMembers,
    /// No voter would remain.
    LastVoter,
    /// Too few members are running, either to form a quorum that includes the new member or to let
    /// a member leave.
    TooFewStarted,
    /// The member has the only replica of a shard.
    LastCopy,
    /// The member still holds shards. Retry the removal after they have moved.
    HoldsShards,
    /// Too few members would remain to hold all replicas of the member's shards.
    TooFewHolders,
    /// The drain that precedes the removal was cancelled.
    DrainCancelled,
    /// The member is dead, and one of its shards would have no majority without it.
    NoMajority,
    /// At least one member has not reported support for the requested cluster version.
    NotUpgraded,
    /// The server list does not have the version that the change expects.
    ListChanged,
    /// An earlier change to the server list is still in progress.
    ListChanging,
    /// A majority of the participants in the new server list is not running.
    ListWithoutQuorum,
    /// Some group has not yet committed this change or the previous one. The request can be
    /// retried.
    UnderWay,
}

/// Creates the member for a server whose number is not in the cluster yet.
pub(crate) fn new_member(server: &Server, seed: u64) -> Member {
    let id = hash64([seed, server.number].map(u64::to_le_bytes).as_flattened()).max(1);
    let role = if server.is_observer { Role::Learner } else { Role::Standby };
    Member { role, ..Member::new(NodeId(id), String::new(), Vec::from([server.peer_url.clone()])) }
}
