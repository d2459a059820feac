//! Describes the members of a cluster.

use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;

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
    /// It receives the log but does not vote.
    pub learner: bool,
}

impl Member {
    /// Whether it may hold shards: it is a voter and has started. A member that never started would count as a
    /// replica that does not exist.
    #[must_use]
    pub const fn may_hold(&self) -> bool {
        !self.learner && !self.name.is_empty()
    }
}

/// Why a membership change was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberError {
    /// There is no such member.
    Unknown,
    /// The id belongs to a current or former member.
    IdTaken,
    /// Another member uses one of the peer URLs.
    UrlsTaken,
    /// It has a vote already.
    NotLearner,
    /// The limit on learners is reached.
    TooManyLearners,
    /// The limit on voters is reached.
    TooManyVoters,
    /// No voter would remain.
    LastVoter,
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
}
