//! Defines one type per kind of identifier or position, so that swapped arguments do not compile.

use core::fmt;
use core::net::IpAddr;

/// Identifies a caller by its IPv4 address, or by its /64 of IPv6, because one machine can usually choose any address in it.
#[must_use]
pub const fn source_of(address: IpAddr) -> u64 {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_bits() as u64,
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    }
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        number!($(#[$doc])* $name, |it, f| write!(f, concat!($prefix, "{}"), it));
    };
    ($(#[$doc:meta])* $name:ident, $show:expr) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);

        impl $name {
            /// Lower than every assigned number.
            pub const ZERO: Self = Self(0);

            /// The number that follows this one.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }

            /// The number before this one; `ZERO` stays `ZERO`.
            #[must_use]
            pub const fn prev(self) -> Self {
                Self(self.0.saturating_sub(1))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let show: fn(u64, &mut fmt::Formatter<'_>) -> fmt::Result = $show;
                show(self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

number!(
    /// A node of the cluster: one process with one data directory. Never 0 on the wire.
    NodeId, |it, f| show_id("n", it, f)
);
number!(
    /// A replica group: the replicas of one shard. 0 is the metadata group, 1 the keyspace `default`.
    GroupId, "g"
);
number!(
    /// A position in a group's log, dense, starting at 1, never reset.
    Index, "i"
);
number!(
    /// A log sequence number: the position of a write in a lane's log. Each write gets the next one. Durability is
    /// tracked as one increasing LSN, never as an index.
    Lsn, "s"
);
number!(
    /// A stretch of a group's log under one protocol and one set of members.
    Era, "e"
);
number!(
    /// The incarnation of a replica's disk. A wiped disk gets a new one.
    Incarnation, "x"
);
number!(
    /// The cluster that a file or a connection belongs to.
    ClusterId, |it, f| show_id("c", it, f)
);
number!(
    /// The random number that tells apart clusters that were founded with the same flags, and so have the same
    /// [`ClusterId`]. Never 0.
    ClusterIdentity, |it, f| write!(f, "{it:016x}")
);
number!(
    /// A named key space with its own revisions.
    KeyspaceId, "ks"
);
number!(
    /// A position in a keyspace's history as clients see it; 1 is the empty store.
    Revision, "r"
);
number!(
    /// Identifies a request from outside the node; assigned by the caller, never reused.
    RequestId, "a"
);
number!(
    /// An open watch of this node; given by the caller, never reused.
    WatchKey, "w"
);

/// Member and cluster ids span all 64 bits. They are formatted as in etcd and `member list`, so that one search finds
/// a member everywhere. Small ids are assigned by hand in simulations and shown as `n1`.
fn show_id(prefix: &str, id: u64, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if id <= u64::from(u16::MAX) { write!(f, "{prefix}{id}") } else { write!(f, "{id:x}") }
}

impl GroupId {
    /// The group that replicates cluster metadata: nodes, keyspaces, shard map, users.
    pub const METADATA: Self = Self(0);
    /// The group that replicates the keyspace `default`.
    pub const DEFAULT: Self = Self(1);
}

/// Raft's term, Paxos's ballot or Zab's epoch, together with the node that owns it.
///
/// Ordered by round, then by node, so campaigns of different nodes in one round differ.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ballot {
    /// Increases with every campaign.
    pub round: u64,
    /// The campaigning node.
    pub node: NodeId,
}

impl Ballot {
    /// The ballot before the first campaign.
    pub const ZERO: Self = Self { round: 0, node: NodeId(0) };

    /// The ballot of `node` in `round`.
    #[must_use]
    pub const fn new(round: u64, node: NodeId) -> Self {
        Self { round, node }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b{}.{:x}", self.round, self.node.0)
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The content hash of a chunk: see [`crate::checksum::content_id`]. Shown as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId(pub [u8; 32]);

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Eight bytes at a time: many files are named after chunks.
        let (parts, _) = self.0.as_chunks();
        parts.iter().try_for_each(|part| write!(f, "{:016x}", u64::from_be_bytes(*part)))
    }
}

impl fmt::Debug for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl ClusterIdentity {
    /// The inverse of its `Display`.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let number = u64::from_str_radix(core::str::from_utf8(text).ok()?, 16).ok()?;
        (number > 0).then_some(Self(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn node_and_cluster_ids_are_displayed_in_hex_like_etcd() {
        let id = 0x8e9e_05c5_2164_694d;
        assert_eq!(NodeId(id).to_string(), "8e9e05c52164694d");
        assert_eq!(ClusterId(id).to_string(), "8e9e05c52164694d");
        assert_eq!(
            (NodeId(3).to_string(), GroupId(id).to_string()),
            ("n3".into(), format!("g{id}"))
        );
    }
}
