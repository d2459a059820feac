//! Who, where and how far: one type per kind of number, so that swapped
//! arguments stop compiling.

use core::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        number!($(#[$doc])* $name, |it, f| write!(f, concat!($prefix, "{}"), it));
    };
    ($(#[$doc:meta])* $name:ident, $show:expr) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);

        impl $name {
            /// The number before every number that is ever given out.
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
    /// A replica group: the copies of one shard. 0 is the directory, 1 the keyspace `default`.
    GroupId, "g"
);
number!(
    /// A position in a group's log, dense, starting at 1, never reset.
    Index, "i"
);
number!(
    /// The place of a write in a lane's log. Every write gets the next one;
    /// durability is one growing serial, never an index.
    Lsn, "s"
);
number!(
    /// A stretch of a group's log under one protocol and one set of members.
    Era, "e"
);
number!(
    /// One life of a replica's disk: a wiped disk comes back with another one.
    Incarnation, "x"
);
number!(
    /// The cluster that a file or a connection belongs to.
    ClusterId, |it, f| show_id("c", it, f)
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
    /// A request that somebody outside the node waits for; given by the caller, never reused.
    RequestId, "a"
);
number!(
    /// An open watch of this node; given by the caller, never reused.
    WatchKey, "w"
);

/// Ids of members and clusters are drawn from all numbers of 64 bits. People see them as etcd
/// and `member list` show them, so that one search finds a member everywhere. Small ones are given
/// by hand, in simulated worlds: there `n1` is a name.
fn show_id(prefix: &str, id: u64, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if id <= u64::from(u16::MAX) { write!(f, "{prefix}{id}") } else { write!(f, "{id:x}") }
}

impl GroupId {
    /// The group that replicates the directory: nodes, keyspaces, shard map, users.
    pub const METADATA: Self = Self(0);
    /// The group that replicates the keyspace `default`.
    pub const DEFAULT: Self = Self(1);
}

/// Who may decide: Raft's term, Paxos's ballot, Zab's epoch, with its owner.
///
/// Ordered by round first, so two claims of one round by different nodes differ.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ballot {
    /// Grows with every claim.
    pub round: u64,
    /// The node that claims.
    pub node: NodeId,
}

impl Ballot {
    /// Before the first claim.
    pub const ZERO: Self = Self { round: 0, node: NodeId(0) };

    /// The claim of `node` in `round`.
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

/// Some bytes, by their content: see [`crate::checksum::content_id`]. Shown as
/// 64 hexadecimal digits.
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

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn a_member_is_shown_as_etcd_shows_it() {
        let id = 0x8e9e_05c5_2164_694d;
        assert_eq!(NodeId(id).to_string(), "8e9e05c52164694d");
        assert_eq!(ClusterId(id).to_string(), "8e9e05c52164694d");
        assert_eq!(
            (NodeId(3).to_string(), GroupId(id).to_string()),
            ("n3".into(), format!("g{id}"))
        );
    }
}
