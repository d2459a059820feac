//! Names the client APIs, and what an unauthenticated client can do with the data of one.

use proto::trimaranpb::ListenerReport;
use proto::trimaranpb::listener_report::Kind;
use std::fmt;

/// A client API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Api {
    Etcd,
    ZooKeeper,
    Consul,
}

impl Api {
    /// The APIs that a listener serves.
    pub(super) fn served_at(listener: &ListenerReport) -> impl Iterator<Item = Self> {
        let kind = listener.kind();
        let etcd = (listener.serves_calls || kind == Kind::Keyspace).then_some(Self::Etcd);
        let zookeeper = (kind == Kind::Zookeeper).then_some(Self::ZooKeeper);
        let consul = (listener.serves_consul || kind == Kind::Dns).then_some(Self::Consul);
        [etcd, zookeeper, consul].into_iter().flatten()
    }
}

impl fmt::Display for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Etcd => "etcd",
            Self::ZooKeeper => "ZooKeeper",
            Self::Consul => "Consul",
        })
    }
}

/// What an unauthenticated client can do with the data of an API. Later variants expose more, or may.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DataAccess {
    /// Nothing.
    Denied,
    /// Only DNS queries.
    Lookups,
    /// The reads that Consul's anonymous token or default policy allows.
    AnonymousReads,
    /// The reads and writes that Consul's anonymous token or default policy allows.
    AnonymousWrites,
    /// What the ACL of each znode allows to anyone.
    ZnodeAcls,
    /// What the agent's default token allows.
    NodeToken,
    /// It depends on a state that no member has reported.
    Unknown,
    /// Nothing yet, but the first caller of `acl bootstrap` gets the management token.
    Bootstrap,
    /// Every read and write.
    Full,
}

impl DataAccess {
    /// Its name in output for scripts.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Denied => "none",
            Self::Lookups | Self::AnonymousReads => "read",
            Self::AnonymousWrites | Self::ZnodeAcls | Self::NodeToken => "acl",
            Self::Unknown => "unknown",
            Self::Bootstrap => "bootstrap",
            Self::Full => "full",
        }
    }
}

impl fmt::Display for DataAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Denied => "no access",
            Self::Lookups => "can look up nodes and services in DNS",
            Self::AnonymousReads => {
                "can read what the anonymous token or the default policy allows"
            }
            Self::AnonymousWrites => {
                "can read and write what the anonymous token or the default policy allows"
            }
            Self::ZnodeAcls => "can read and write every znode whose ACL allows anyone",
            Self::NodeToken => "have the rights of the agent's default token",
            Self::Unknown => "unknown",
            Self::Bootstrap => "can bootstrap the ACLs and take the management token",
            Self::Full => "can read and write everything",
        })
    }
}
