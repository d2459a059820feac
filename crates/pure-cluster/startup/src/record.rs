//! The startup record, which is the only state that this crate persists. See
//! docs/internals/formats.md.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::crc32c;
use base::codec::{Codec, decode};
use base::{ClusterIdentity, Incarnation, Index, NodeId};
use bytes::Bytes;
use node::event::{Peer, Progress};
use node::lane::boot::Origin;

const MAGIC: &[u8; 8] = b"TRIMSTA1";

/// The contents of the data directory when a process starts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoundDirectory {
    /// The cluster ID, member ID and incarnation that the directory belongs to, or `None` if the
    /// directory is new.
    pub origin: Option<Origin>,
    /// The startup record, or `None` if it is missing or unreadable.
    pub record: Option<StartRecord>,
    /// True if `origin` and `record` belong to a removed member whose data has been moved out of
    /// the data directory. This is unrelated to the quarantine of a damaged log.
    pub is_former: bool,
}

impl FoundDirectory {
    /// Returns the last known peer URLs at which other members connect to this directory's node.
    #[must_use]
    pub fn peer_urls(&self) -> Option<&[String]> {
        let origin = self.origin.as_ref()?;
        let recorded = self.record.as_ref().and_then(|it| it.members.get(&origin.node));
        let initial = origin.members.iter().find(|it| it.id == origin.node);
        recorded.map(KnownMember::urls).or(initial.map(|it| &it.urls[..]))
    }
}

/// The startup state that a node persists across restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartRecord {
    /// The incarnation of the data directory that this record belongs to, or `None` if the
    /// directory has no owner yet. A record that does not match its directory is ignored.
    pub incarnation: Option<Incarnation>,
    /// The durable state of the state machine.
    pub state: StartState,
    /// The cluster's random identity. It comes from the metadata or, until that is available, from
    /// the member that this node joined through or first connected to.
    pub identity: Option<ClusterIdentity>,
    /// The number of the last admitted start, and the peer URLs that were configured for it.
    pub(crate) start: u64,
    pub(crate) configured: Vec<String>,
    /// The progress of the data directory when it arrived at its current address.
    pub(crate) arrived: Progress,
    /// The number of the last start during which the log was being repaired. LSNs start over in a
    /// repaired log.
    pub(crate) repaired_at: u64,
    /// All members, including this node, as of the metadata index `applied`.
    pub(crate) members: BTreeMap<NodeId, KnownMember>,
    pub(crate) applied: Index,
}

/// The durable state of a node's startup.
///
/// ```text
/// Probing -------> Bootstrapping ----> Bootstrapped ------> Disputed
///    |                  |                   |
///    | cluster exists   | cluster exists    | 10 minutes pass, or a member joins
///    v                  |                   v
/// Joining <-------------'                 Member <-------> Moving ---> Rejected
///    |                                      ^
///    '-------------- joins -----------------'
/// ```
///
/// The diagram shows the main transitions. `Disputed` and `Rejected` are terminal: the process
/// exits, and exits again on every later start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum StartState {
    /// The node has no data, and does not know of any cluster.
    #[default]
    Probing,
    /// The node knows that its cluster exists, but is not a member yet. It will never bootstrap a
    /// cluster.
    Joining,
    /// The node is running as an initial member, but does not vote until the other initial members
    /// have confirmed that it is new.
    Bootstrapping,
    /// The node has recently bootstrapped a cluster. It stops if a member of an earlier cluster
    /// contacts it. It moves on to `Member` once a member joins, or after it has run for 10 minutes
    /// without a restart.
    Bootstrapped,
    /// The node bootstrapped a cluster, and was then contacted by a member of an earlier cluster
    /// from the given address.
    Disputed(String),
    /// The node is a member, and is running at an address that it is allowed to use.
    Member,
    /// The node has started at a new address with the given progress, and is fenced until its peers
    /// admit it.
    Moving(Progress),
    /// The data directory was found to be a copy, for the given reason.
    Rejected(String),
}

/// The information that a node persists about each member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KnownMember {
    pub(crate) name: String,
    pub(crate) is_voter: bool,
    pub(crate) incarnation: Option<Incarnation>,
    /// The member's peer URLs according to the metadata.
    pub(crate) recorded: Vec<String>,
    /// The URLs that the member has moved to, if the metadata does not have them yet. Empty
    /// otherwise.
    pub(crate) moved_to: Vec<String>,
    /// The start number at which the member last moved.
    pub(crate) since: u64,
    /// The progress that the member last reported.
    pub(crate) progress: Progress,
    pub(crate) is_linked: bool,
}

base::record! {
    StartRecord { incarnation, state, identity, start, configured, arrived, repaired_at, members, applied }
}
base::record! {
    KnownMember { name, is_voter, incarnation, recorded, moved_to, since, progress, is_linked }
}
base::variants! { StartState {
    1 => Probing, 2 => Joining, 3 => Bootstrapping, 4 => Bootstrapped, 5 => Disputed(caller), 6 => Member,
    7 => Moving(progress), 8 => Rejected(why),
} }

impl KnownMember {
    /// Returns the URLs at which to connect to the member.
    pub(crate) fn urls(&self) -> &[String] {
        if self.moved_to.is_empty() { &self.recorded } else { &self.moved_to }
    }

    /// Returns true if `incarnation` is the member's registered incarnation, or if it has none yet.
    pub(crate) fn has_disk(&self, incarnation: Incarnation) -> bool {
        self.incarnation.is_none_or(|it| it == incarnation)
    }
}

impl StartRecord {
    /// Encodes the record, with a magic number and a checksum.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        self.put(&mut bytes);
        bytes.extend(crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// Decodes a record. Returns `None` if the file is damaged.
    #[must_use]
    pub fn decode(file: &[u8]) -> Option<Self> {
        let (bytes, crc) = file.split_last_chunk()?;
        let fields =
            bytes.strip_prefix(MAGIC).filter(|_| crc32c(bytes) == u32::from_le_bytes(*crc))?;
        decode(&Bytes::copy_from_slice(fields)).ok()
    }

    /// Returns all members except `me`, or `None` if the record has never been updated from the
    /// metadata.
    pub(crate) fn peers(&self, me: NodeId) -> Option<Vec<Peer>> {
        let others = self.members.iter().filter(|(id, _)| **id != me);
        let peers = others.map(|(id, it)| Peer::new(*id, it.name.clone(), it.urls().to_vec()));
        (self.applied > Index::ZERO).then(|| peers.collect())
    }

    pub(crate) fn voters(&self) -> Vec<NodeId> {
        self.members.iter().filter(|(_, it)| it.is_voter).map(|(id, _)| *id).collect()
    }
}

impl StartState {
    /// Returns true if the transition from `before` to this state is allowed.
    ///
    /// Only a new data directory can be in `Probing` or enter `Bootstrapping`, so a node that knows
    /// that its cluster exists never bootstraps another.
    pub(crate) const fn may_follow(&self, before: &Self) -> bool {
        match self {
            Self::Probing | Self::Bootstrapping => false,
            Self::Joining => matches!(before, Self::Probing | Self::Bootstrapping),
            Self::Bootstrapped => matches!(before, Self::Bootstrapping | Self::Joining),
            Self::Disputed(_) => {
                matches!(before, Self::Bootstrapping | Self::Joining | Self::Bootstrapped)
            }
            Self::Member => matches!(before, Self::Bootstrapped | Self::Moving(_)),
            Self::Moving(_) | Self::Rejected(_) => before.has_cluster(),
        }
    }

    /// Returns true if the node has bootstrapped or joined a cluster.
    pub(crate) const fn has_cluster(&self) -> bool {
        !matches!(self, Self::Probing | Self::Joining | Self::Bootstrapping)
    }

    /// Returns true if the lane must have no peer connections and serve only its status.
    pub(crate) const fn is_fenced(&self) -> bool {
        matches!(self, Self::Moving(_) | Self::Rejected(_) | Self::Disputed(_))
    }
}
