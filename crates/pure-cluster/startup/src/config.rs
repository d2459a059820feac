//! What every dialect of configuration is translated into: addresses, and the permission to found a cluster.

use alloc::string::String;
use alloc::vec::Vec;
use base::ClusterId;
use core::net::IpAddr;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use model::servers::{Server, address_of};
use node::lane::boot::ProtocolKind;

/// The token of a node whose flags give none.
pub const DEFAULT_TOKEN: &str = "etcd-cluster";

/// The configuration of a start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartConfig {
    /// The node's name.
    pub name: String,
    /// Its name among the founders, if that is another one.
    pub listed_as: Option<String>,
    /// Where other nodes reach it. A wildcard means that the node cannot tell.
    pub peer_urls: Vec<String>,
    /// Its number in a `zoo.cfg`.
    pub number: Option<u64>,
    /// The lines of that file. A member admits the servers that they name.
    pub servers: Vec<Server>,
    /// The initial members, with this node, if they are listed.
    pub founders: Vec<MemberSpec>,
    /// Distinguishes clusters with the same founders.
    pub token: String,
    /// The protocol of a cluster that it founds.
    pub protocol: ProtocolKind,
    /// Whether it closes the cluster to callers without credentials.
    pub is_closed: bool,
    /// Whether it accepts peers without a certificate, but only from its own machine.
    pub is_plain_peer_port_local: bool,
    /// How it finds or founds its cluster.
    pub policy: StartPolicy,
    /// The client URL of this node, for the commands in remedies.
    pub endpoint: String,
    /// Its data directory, for the same purpose.
    pub data_dir: String,
}

/// Where a node looks for its cluster, and what it may do if there is none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartPolicy {
    /// All members that the configuration names, with this node.
    pub listed: Vec<MemberSpec>,
    /// Whether it names client addresses of members, which [`Lookup`] gives.
    pub has_seeds: bool,
    /// Whether the node may found a cluster.
    pub permission: MayFound,
    /// Whether an earlier cluster may know this address, so that the node listens before it founds one.
    pub listens_first: bool,
    /// Whether its peer URLs are given as such, and not taken from its listeners. Only those replace URLs that still work.
    pub is_advertised: bool,
    /// What the node does after its removal.
    pub after_removal: Return,
    /// Whom a member admits for a certificate alone.
    pub admits: AdmittedPeers,
}

/// Which callers of the peer port may add themselves to a cluster without users, as Consul's servers do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AdmittedPeers {
    /// No caller may add itself.
    #[default]
    Nobody,
    /// Every caller, because the port accepts only certificates with the name that is reserved for servers.
    Servers,
    /// Every host of the CA, while the cluster is known to have no ACLs.
    Hosts,
}

/// Which cluster a node without data may found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MayFound {
    /// That of [`StartConfig::founders`].
    #[default]
    Listed,
    /// The same, while [`Lookup::is_signalled`].
    OnSignal,
    /// The node founds no cluster.
    Never,
    /// One of its own: Consul's `-bootstrap`.
    Alone,
    /// One of so many new servers: Consul's `-bootstrap-expect`.
    Expected(usize),
    /// Only one whose founders another server has collected.
    Invited,
}

impl MayFound {
    /// Whether the founders are collected, and not listed. Such a node waits for its cluster without a limit.
    pub(crate) const fn collects(self) -> bool {
        matches!(self, Self::Alone | Self::Expected(_) | Self::Invited)
    }
}

/// Whether a removed node comes back as a new member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Return {
    /// It ends, and keeps its directory.
    #[default]
    Never,
    /// It waits until it is added again, as a server of ZooKeeper does.
    WhenAdded,
    /// It adds itself at its next start, as a server of Consul does.
    AtStart,
}

/// What the names in the configuration stand for now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lookup {
    /// The servers to join through. This node may be among them.
    pub seeds: Vec<Seed>,
    /// A name without an address.
    pub unresolved: Option<String>,
    /// Whether the name of `--bootstrap-signal` has an address.
    pub is_signalled: bool,
}

/// A server to join through.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Seed {
    /// Its client address; `None` if it is this node.
    pub endpoint: Option<String>,
    /// Its peer URL, if it has the scheme and the port of this node's.
    pub peer_url: String,
}

impl StartConfig {
    pub(crate) fn is_called(&self, name: &str) -> bool {
        // A collected founder is listed under its address until it has told its name, also one that was emptied since.
        let is_address = self.policy.permission.collects()
            && self.peer_urls.iter().any(|url| address_of(url) == name);
        is_address || self.name == name || self.listed_as.as_deref() == Some(name)
    }

    /// Whether a peer without a certificate can only be a process on this machine. The listeners decide that, whatever
    /// the node advertises. No other machine dials an advertised loopback address either.
    pub(crate) fn has_only_local_callers(&self) -> bool {
        self.is_plain_peer_port_local || are_local(&self.peer_urls)
    }

    /// The id that a cluster with majorities gets from these founders.
    pub(crate) fn cluster_of(&self, founders: &[MemberSpec]) -> Option<ClusterId> {
        Some(Bootstrap::new(&self.token, self.protocol, founders).ok()?.cluster())
    }
}

/// Whether two lists have a URL in common.
pub(crate) fn overlap(one: &[String], other: &[String]) -> bool {
    one.iter().any(|url| other.contains(url))
}

fn host_of(url: &str) -> &str {
    address_of(url).rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']'])
}

/// Whether no other machine can use any of these URLs.
pub(crate) fn are_local(urls: &[String]) -> bool {
    urls.iter().all(|url| {
        let host = host_of(url);
        url.starts_with("unix")
            || host == "localhost"
            || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    })
}

/// Whether other machines look one of these URLs up by a name.
pub(crate) fn have_host_name(urls: &[String]) -> bool {
    !are_local(urls) && urls.iter().any(|url| host_of(url).parse::<IpAddr>().is_err())
}

/// The name of the member with this number in a `zoo.cfg`.
#[must_use]
pub fn server_name(number: u64) -> String {
    alloc::format!("zk{number}")
}
