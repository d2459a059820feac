//! The one durable record of a start. See docs/internals/formats.md.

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

/// What a start finds on the disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoundDirectory {
    /// Its node, if it has one.
    pub origin: Option<Origin>,
    /// Its record, if that can be read.
    pub record: Option<StartRecord>,
    /// Whether both are those of a removed member, whose data was set aside.
    pub is_former: bool,
}

impl FoundDirectory {
    /// The peer URLs at which the other members dial this directory's node, as far as it knows.
    #[must_use]
    pub fn peer_urls(&self) -> Option<&[String]> {
        let origin = self.origin.as_ref()?;
        let recorded = self.record.as_ref().and_then(|it| it.members.get(&origin.node));
        let initial = origin.members.iter().find(|it| it.id == origin.node);
        recorded.map(KnownMember::urls).or(initial.map(|it| &it.urls[..]))
    }
}

/// What a node remembers from one start to the next.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartRecord {
    /// The disk that it belongs to; `None` before the directory has a node.
    pub incarnation: Option<Incarnation>,
    /// The state of the machine.
    pub state: StartState,
    /// The identity of its cluster, from its metadata, or before that from the member that it has joined through or first linked to.
    pub identity: Option<ClusterIdentity>,
    /// The number of the last admitted start, and its configured peer URLs.
    pub(crate) start: u64,
    pub(crate) configured: Vec<String>,
    /// The progress with which the directory came to its present address.
    pub(crate) arrived: Progress,
    /// The number of the last start during which its log was repaired. The positions of that log began again.
    pub(crate) repaired_at: u64,
    /// The members, with this node, and an index of the metadata at which they were so.
    pub(crate) members: BTreeMap<NodeId, KnownMember>,
    pub(crate) applied: Index,
}

/// The state of a node's start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum StartState {
    /// It has no data, and knows of no cluster.
    #[default]
    Probing,
    /// It has heard of its cluster, and is no member yet. It never founds one.
    Joining,
    /// It runs without a vote until all founders have said that they are new.
    Founding,
    /// It has founded a cluster lately, and stops if an earlier one calls.
    Founded,
    /// That has happened, from this address.
    Disputed(String),
    /// It is a member, at an address that it may use.
    Member,
    /// It has come to a new address with this progress, and is fenced.
    Moving(Progress),
    /// Its directory is a copy, for this reason.
    Refused(String),
}

/// What a node remembers of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KnownMember {
    pub(crate) name: String,
    pub(crate) is_voter: bool,
    pub(crate) incarnation: Option<Incarnation>,
    /// Its peer URLs in the metadata.
    pub(crate) recorded: Vec<String>,
    /// The URLs to which it has moved, until the metadata has them. Otherwise empty.
    pub(crate) moved_to: Vec<String>,
    /// The number of the start at which it has last moved.
    pub(crate) since: u64,
    /// What it has last said of itself.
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
    1 => Probing, 2 => Joining, 3 => Founding, 4 => Founded, 5 => Disputed(caller), 6 => Member,
    7 => Moving(progress), 8 => Refused(why),
} }

impl KnownMember {
    /// Where it is dialled.
    pub(crate) fn urls(&self) -> &[String] {
        if self.moved_to.is_empty() { &self.recorded } else { &self.moved_to }
    }

    /// Whether this is its disk, as far as that is known.
    pub(crate) fn has_disk(&self, incarnation: Incarnation) -> bool {
        self.incarnation.is_none_or(|it| it == incarnation)
    }
}

impl StartRecord {
    /// The bytes of its file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        self.put(&mut bytes);
        bytes.extend(crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// `None` if the file is damaged.
    #[must_use]
    pub fn decode(file: &[u8]) -> Option<Self> {
        let (bytes, crc) = file.split_last_chunk()?;
        let fields =
            bytes.strip_prefix(MAGIC).filter(|_| crc32c(bytes) == u32::from_le_bytes(*crc))?;
        decode(&Bytes::copy_from_slice(fields)).ok()
    }

    /// The members other than `me`; `None` if the record has never seen the metadata.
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
    /// Whether a node can enter this state from a different one. Only a new disk returns to `Probing` or `Founding`, so a
    /// node that has heard of its cluster never bootstraps another.
    pub(crate) const fn may_follow(&self, before: &Self) -> bool {
        match self {
            Self::Probing | Self::Founding => false,
            Self::Joining => matches!(before, Self::Probing | Self::Founding),
            Self::Founded => matches!(before, Self::Founding | Self::Joining),
            Self::Disputed(_) => matches!(before, Self::Founding | Self::Joining | Self::Founded),
            Self::Member => matches!(before, Self::Founded | Self::Moving(_)),
            Self::Moving(_) | Self::Refused(_) => before.has_cluster(),
        }
    }

    /// Whether the node has bootstrapped or joined a cluster.
    pub(crate) const fn has_cluster(&self) -> bool {
        !matches!(self, Self::Probing | Self::Joining | Self::Founding)
    }

    /// Whether a lane must have no links, and serve only its status.
    pub(crate) const fn is_fenced(&self) -> bool {
        matches!(self, Self::Moving(_) | Self::Refused(_) | Self::Disputed(_))
    }
}
