//! The client APIs, and the levels of data access that an unauthenticated client can have.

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
    /// Returns the APIs that a listener serves.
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

/// An unauthenticated client's access to the data of an API, ordered from least to most potential
/// exposure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DataAccess {
    /// No access.
    Denied,
    /// DNS queries only.
    Lookups,
    /// Read access, as permitted by the Consul anonymous token or default policy.
    AnonymousReads,
    /// Read and write access, as permitted by the Consul anonymous token or default policy.
    AnonymousWrites,
    /// The access that each znode's ACL grants to everyone.
    ZnodeAcls,
    /// The access granted by the agent's default token.
    NodeToken,
    /// The access depends on state that no member has reported.
    Unknown,
    /// No access yet, but the first client to call `acl bootstrap` gets the management token.
    Bootstrap,
    /// Full read and write access.
    Full,
}

impl DataAccess {
    /// Returns the name used in JSON output.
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
                "can read anything allowed by the anonymous token or the default policy"
            }
            Self::AnonymousWrites => {
                "can read and write anything allowed by the anonymous token or the default policy"
            }
            Self::ZnodeAcls => "can read and write any znode with an open ACL",
            Self::NodeToken => "have the permissions of the agent's default token",
            Self::Unknown => "unknown",
            Self::Bootstrap => "can bootstrap the ACLs and obtain the management token",
            Self::Full => "can read and write everything",
        })
    }
}
