//! The startup configuration. The etcd, ZooKeeper and Consul settings are all translated into these
//! types.

use alloc::string::String;
use alloc::vec::Vec;
use base::ClusterId;
use core::net::IpAddr;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use model::servers::{Server, address_of};
use node::lane::boot::ProtocolKind;

/// The cluster token that is used if none is configured.
pub const DEFAULT_TOKEN: &str = "etcd-cluster";

/// The settings that determine how a node starts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartConfig {
    /// The node's name.
    pub name: String,
    /// The node's name in `initial_members`, if that differs from `name`.
    pub listed_as: Option<String>,
    /// The URLs at which other nodes can reach this node. A wildcard address means that the node
    /// does not know its own address.
    pub peer_urls: Vec<String>,
    /// The node's server number, if it is configured with a `zoo.cfg`.
    pub number: Option<u64>,
    /// The `server.N` lines of the `zoo.cfg`. A member admits any server that is listed here.
    pub servers: Vec<Server>,
    /// The initial members, including this node. Empty if the configuration does not list them.
    pub initial_members: Vec<MemberSpec>,
    /// The cluster token, which distinguishes clusters that have the same initial members.
    pub token: String,
    /// The consensus protocol to use if this node bootstraps a cluster.
    pub protocol: ProtocolKind,
    /// True if this node's settings close the cluster to clients without credentials.
    pub is_closed: bool,
    /// True if the node has neither a master key nor the operator's consent to store an encrypted
    /// cluster's data in plaintext.
    pub is_plaintext_by_default: bool,
    /// True if the node accepts peers without a certificate, but only from the local machine.
    pub is_plain_peer_port_local: bool,
    /// How the node finds or bootstraps its cluster.
    pub policy: StartPolicy,
    /// This node's client URL, for use in suggested commands.
    pub endpoint: String,
    /// The path of the data directory, for use in suggested commands.
    pub data_dir: String,
}

/// Specifies where a node looks for its cluster, and what it may do if it finds none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartPolicy {
    /// All members that are listed in the configuration, including this node.
    pub listed: Vec<MemberSpec>,
    /// True if the configuration has join addresses. They are resolved into a [`Lookup`].
    pub has_seeds: bool,
    /// Whether and how the node may bootstrap a cluster.
    pub permission: BootstrapMode,
    /// True if the node should listen for an earlier cluster before bootstrapping, because such a
    /// cluster may know this address. False if neither `--listen-peer-urls` nor
    /// `--initial-advertise-peer-urls` is set, and under `trimaran dev`. For a Consul server, it is
    /// false only with `-dev`.
    pub listens_first: bool,
    /// True if the peer URLs were configured explicitly rather than derived from the listen
    /// addresses. Only explicit URLs can replace stored URLs that still work.
    pub is_advertised: bool,
    /// What the node does after it has been removed from the cluster.
    pub after_removal: Return,
    /// The peers that this member admits based on their certificate alone.
    pub admits: AdmittedPeers,
}

/// Specifies which nodes may add themselves through the peer port, as Consul servers do. This only
/// applies to clusters without users.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AdmittedPeers {
    /// No node may add itself.
    #[default]
    Nobody,
    /// Any node may add itself, because the peer port only accepts certificates with the name that
    /// is reserved for servers.
    Servers,
    /// Any node with a certificate from the CA may add itself, as long as the cluster is known to
    /// have no ACLs.
    Hosts,
}

/// Specifies whether and how a node with an empty data directory may bootstrap a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BootstrapMode {
    /// Bootstrap with the initial members in [`StartConfig::initial_members`]. This is the default
    /// with etcd-style flags, if there is no `--join` and `--initial-cluster-state` is not
    /// `existing`.
    #[default]
    Listed,
    /// Like `Listed` with this node as the only member, but fail at the point where that would
    /// bootstrap. This is the default without `--init` if other machines could join the cluster.
    Uninitialized,
    /// Like `Listed`, but only while [`Lookup::is_signalled`] is true. Selected by
    /// `--bootstrap-signal`, if `--initial-cluster` lists this node.
    OnSignal,
    /// Never bootstrap. The node can only join. Selected by `--initial-cluster-state=existing`, by
    /// `--join` without `--bootstrap-signal`, or by `--bootstrap-signal` if `--initial-cluster`
    /// does not list this node.
    Never,
    /// Bootstrap a single-node cluster. Selected by Consul's `-bootstrap` or `-dev`.
    Alone,
    /// Bootstrap once this many new servers have been discovered. Selected by Consul's
    /// `-bootstrap-expect`.
    ///
    /// There is no coordinator. Each server either adopts another server's list of initial members,
    /// if that list names it and has the expected size, or builds its own. Its own list consists of
    /// itself and its join addresses, filled up with other new servers that it has found. If there
    /// are too many join addresses for that, it waits or exits with an error.
    ///
    /// If more servers start than expected, their lists can differ. A cluster forms only once every
    /// server on its list has agreed to that list, so lists that overlap cannot both succeed. A
    /// server that is left out joins the resulting cluster. If all servers have the same join
    /// addresses, every list contains those addresses, so all lists overlap. Servers with different
    /// join addresses can build disjoint lists and form separate clusters.
    Expected(usize),
    /// Bootstrap only if another server includes this node in its list of initial members. This is
    /// the mode of a Consul server that has none of `-bootstrap`, `-dev` and `-bootstrap-expect`.
    Invited,
}

impl BootstrapMode {
    /// Returns true if the flags describe a new cluster and name no other one to join.
    #[must_use]
    pub const fn is_listed(self) -> bool {
        matches!(self, Self::Listed | Self::Uninitialized)
    }
}

impl BootstrapMode {
    /// Returns true if the initial members are discovered at runtime instead of being listed in the
    /// configuration. Such a node waits for its cluster indefinitely.
    pub(crate) const fn discovers_members(self) -> bool {
        matches!(self, Self::Alone | Self::Expected(_) | Self::Invited)
    }
}

/// Specifies whether a removed node rejoins as a new member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Return {
    /// The node exits and keeps its data directory.
    #[default]
    Never,
    /// The node waits until it is added again, like a ZooKeeper server.
    WhenAdded,
    /// The node adds itself again the next time it starts, like a Consul server.
    AtStart,
}

/// The result of resolving the host names in the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lookup {
    /// The servers to join through. This node may be one of them.
    pub seeds: Vec<Seed>,
    /// A host name that could not be resolved, if any.
    pub unresolved: Option<String>,
    /// True if the host name given in `--bootstrap-signal` resolves to an address.
    pub is_signalled: bool,
}

/// A server from the join addresses, through which a node can join the cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Seed {
    /// The server's client address, or `None` if the server is this node.
    pub endpoint: Option<String>,
    /// The server's peer URL, assuming that it uses the same scheme and port as this node.
    pub peer_url: String,
}

impl StartConfig {
    pub(crate) fn has_name(&self, name: &str) -> bool {
        // A discovered initial member is listed under its address until it has published its name.
        // This also applies if it has been wiped since.
        let is_address = self.policy.permission.discovers_members()
            && self.peer_urls.iter().any(|url| address_of(url) == name);
        is_address || self.name == name || self.listed_as.as_deref() == Some(name)
    }

    /// Returns true if any peer without a certificate must be a process on this machine.
    ///
    /// This is the case if the listeners are local, regardless of the advertised URLs. It is also
    /// the case if the advertised URLs are loopback addresses, because no other machine would
    /// connect to those.
    pub(crate) fn has_only_local_callers(&self) -> bool {
        self.is_plain_peer_port_local || are_local(&self.peer_urls)
    }

    /// Returns the ID of the cluster that these initial members would bootstrap.
    pub(crate) fn cluster_of(&self, initial_members: &[MemberSpec]) -> Option<ClusterId> {
        Some(Bootstrap::new(&self.token, self.protocol, initial_members).ok()?.cluster())
    }
}

/// Returns true if the two lists have a URL in common.
pub(crate) fn overlap(one: &[String], other: &[String]) -> bool {
    one.iter().any(|url| other.contains(url))
}

fn host_of(url: &str) -> &str {
    address_of(url).rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']'])
}

/// Returns true if none of the URLs can be reached from another machine.
pub(crate) fn are_local(urls: &[String]) -> bool {
    urls.iter().all(|url| {
        let host = host_of(url);
        url.starts_with("unix")
            || host == "localhost"
            || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    })
}

/// Returns true if the URLs are not all local, and at least one uses a host name instead of an IP
/// address.
pub(crate) fn have_host_name(urls: &[String]) -> bool {
    !are_local(urls) && urls.iter().any(|url| host_of(url).parse::<IpAddr>().is_err())
}

/// Returns the member name for a server number in a `zoo.cfg`.
#[must_use]
pub fn server_name(number: u64) -> String {
    alloc::format!("zk{number}")
}
