//! Identifiers and positions. Each kind has its own type, so that mixing them up is a compile
//! error.

mod name;

use core::fmt;
use core::net::IpAddr;

/// Returns a number that identifies the source of a request. This is the whole address for IPv4,
/// but only the /64 prefix for IPv6, because a single machine can usually use any address in its
/// /64.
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
            /// Zero, which is lower than every assigned value.
            pub const ZERO: Self = Self(0);

            /// Returns the next value.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }

            /// Returns the previous value, saturating at `ZERO`.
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
    /// Identifies a node, which is one process with one data directory. It is never 0 on the wire.
    NodeId,
    |it, f| show_id("n", it, f)
);
number!(
    /// Identifies a consensus group, which consists of the replicas of one shard. Group 0 is the
    /// metadata group, and group 1 stores the `default` keyspace.
    GroupId,
    "g"
);
number!(
    /// The position of an entry in a group's log. Indexes start at 1, have no gaps, and are never
    /// reset.
    Index,
    "i"
);
number!(
    /// A log sequence number, which is the position of a write in a lane's disk log. A lane is a
    /// set of groups that share one disk log. Durability is tracked by LSN and not by index,
    /// because an index can be overwritten.
    Lsn,
    "s"
);
number!(
    /// Numbers the eras of a group's log. The number is stored in log records and messages, but is
    /// currently always 1. A membership change does not start a new era.
    Era,
    "e"
);
number!(
    /// Identifies one lifetime of a replica's disk. A disk that is wiped gets a new incarnation.
    Incarnation,
    "x"
);
number!(
    /// Identifies the cluster that a file or connection belongs to.
    ClusterId,
    |it, f| show_id("c", it, f)
);
number!(
    /// A random number that distinguishes clusters that were bootstrapped with the same flags, and
    /// therefore have the same [`ClusterId`]. It is never 0.
    ClusterIdentity,
    |it, f| write!(f, "{it:016x}")
);
number!(
    /// Identifies a keyspace, which is a named set of keys with its own revisions.
    KeyspaceId,
    "ks"
);
number!(
    /// A client-visible position in a keyspace's history. Revision 1 is the empty store.
    Revision,
    "r"
);
number!(
    /// Identifies a request that a node has received. The caller assigns it, and never reuses it.
    RequestId,
    "a"
);
number!(
    /// Identifies an open watch on this node. The caller assigns it, and never reuses it.
    WatchKey,
    "w"
);

/// Formats a member or cluster ID. Real IDs use all 64 bits and are shown in hexadecimal, as in
/// etcd and `member list`, so that a single search finds a member everywhere. The small IDs that
/// simulations assign by hand are shown with a prefix, as in `n1`.
fn show_id(prefix: &str, id: u64, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if id <= u64::from(u16::MAX) { write!(f, "{prefix}{id}") } else { write!(f, "{id:x}") }
}

impl GroupId {
    /// The group that replicates the cluster metadata: members, keyspaces, the shard map and users.
    pub const METADATA: Self = Self(0);
    /// The group that replicates the `default` keyspace.
    pub const DEFAULT: Self = Self(1);
}

/// A Raft term, Paxos ballot number or Zab epoch, together with the node that owns it.
///
/// Ballots are ordered by round and then by node, so two nodes that campaign in the same round have
/// different ballots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ballot {
    /// The term, ballot number or epoch, which increases with every campaign.
    pub round: u64,
    /// The node that owns the ballot.
    pub node: NodeId,
}

impl Ballot {
    /// The initial ballot, before any campaign.
    pub const ZERO: Self = Self { round: 0, node: NodeId(0) };

    /// Creates the ballot that `node` owns in `round`.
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

/// The content hash of a chunk (see [`crate::checksum::content_id`]). It is displayed as 64
/// hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId(pub [u8; 32]);

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Format eight bytes at a time for speed, because chunk IDs are used in many file names.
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
    /// Parses the hexadecimal form that `Display` produces. Returns `None` if the text is malformed
    /// or zero.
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
