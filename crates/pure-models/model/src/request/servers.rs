//! The members of a cluster as a list of numbered servers, which is how ZooKeeper's operators and clients see and change
//! them (docs/decisions/0077-server-list.md).

use alloc::string::String;
use alloc::vec::Vec;
use base::limits::URL_BYTES_MAX;

/// The longest [`Server::details`], in bytes.
pub const DETAILS_BYTES_MAX: usize = 288;

/// One line of the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Server {
    /// Unique in the list.
    pub number: u64,
    /// Where other nodes reach it.
    pub peer_url: String,
    /// An observer is a learner: it has no vote, and holds no shards.
    pub is_observer: bool,
    /// What else the line says. The cluster only stores it.
    pub details: String,
}

/// The list, as the metadata has it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ServerList {
    /// The index of the entry that changed it last.
    pub version: u64,
    /// Ascending by number.
    pub servers: Vec<Server>,
    /// Some server that is to leave, or to become an observer, may still be needed for a quorum.
    pub is_shrinking: bool,
    /// The numbers of the participants that have started, and have yet to get a vote or a replica.
    pub arriving: Vec<u64>,
}

impl ServerList {
    /// Whether every group has followed a change that the list has accepted. The servers that it has removed can then
    /// be stopped, and so can any minority of the others. A server that has never started counts as stopped.
    #[must_use]
    pub fn has_completed(&self, change: &Reconfiguration) -> bool {
        !self.is_shrinking && !change.joining.iter().any(|it| self.arriving.contains(&it.number))
    }
}

/// A change of the list. It takes effect completely or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconfiguration {
    /// The version that the list must have; `None` accepts any.
    pub version: Option<u64>,
    /// The servers that are added, or take the place of the line with their number.
    pub joining: Vec<Server>,
    /// The servers that leave, unless they are also joining.
    pub leaving: Leaving,
}

/// Which servers leave the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Leaving {
    /// Those with these numbers. Unknown ones are ignored.
    These(Vec<u64>),
    /// All of them.
    All,
}

impl Server {
    /// Whether the metadata can store it.
    #[must_use]
    pub const fn fits(&self) -> bool {
        self.peer_url.len() <= URL_BYTES_MAX && self.details.len() <= DETAILS_BYTES_MAX
    }

    /// The peer URL without its scheme.
    #[must_use]
    pub fn address(&self) -> &str {
        address_of(&self.peer_url)
    }
}

/// A URL without its scheme.
#[must_use]
pub fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

/// Whether a URL stands for all interfaces of a machine, and so does not tell others where that is.
#[must_use]
pub fn is_wildcard(url: &str) -> bool {
    let host = address_of(url).rsplit_once(':').map_or("", |(host, _)| host);
    host.trim_matches(['[', ']']).parse().is_ok_and(|it: core::net::IpAddr| it.is_unspecified())
}
