//! Represents the cluster membership as a list of numbered servers, which is how ZooKeeper
//! operators and clients view and change it (docs/design/apis.md).

use alloc::string::String;
use alloc::vec::Vec;
use base::limits::URL_BYTES_MAX;

/// The maximum length of [`Server::details`] in bytes.
pub const DETAILS_BYTES_MAX: usize = 288;

/// An entry in the server list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Server {
    /// The server number, which is unique within the list.
    pub number: u64,
    /// The URL at which other nodes connect to this server.
    pub peer_url: String,
    /// Whether the server is an observer. Observers are learners: they do not vote and do not hold
    /// shards.
    pub is_observer: bool,
    /// The remainder of the server's configuration line. The cluster stores it without interpreting
    /// it.
    pub details: String,
}

/// The server list as stored in the metadata group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ServerList {
    /// The index of the log entry that last changed the list.
    pub version: u64,
    /// The servers, sorted by number.
    pub servers: Vec<Server>,
    /// Whether a server that is being removed or demoted to observer may still be needed for a
    /// quorum.
    pub is_shrinking: bool,
    /// The numbers of the participants that have started but are still waiting for a vote or a
    /// replica.
    pub arriving: Vec<u64>,
}

impl ServerList {
    /// Returns true once an accepted change has taken effect in every group. At that point it is
    /// safe to stop the removed servers, as well as any minority of the remaining ones. A server
    /// that has never started counts as stopped.
    #[must_use]
    pub fn has_completed(&self, change: &Reconfiguration) -> bool {
        !self.is_shrinking && !change.joining.iter().any(|it| self.arriving.contains(&it.number))
    }
}

/// An atomic change to the server list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconfiguration {
    /// The expected version of the list, or `None` to accept any version.
    pub version: Option<u64>,
    /// The servers to add. Each replaces any existing entry with the same number.
    pub joining: Vec<Server>,
    /// The servers to remove, unless they are also in `joining`.
    pub leaving: Leaving,
}

/// The servers to remove from the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Leaving {
    /// The servers with the given numbers. Unknown numbers are ignored.
    These(Vec<u64>),
    /// All servers.
    All,
}

impl Server {
    /// Returns true if this entry is within the size limits of the metadata group.
    #[must_use]
    pub const fn fits(&self) -> bool {
        self.peer_url.len() <= URL_BYTES_MAX && self.details.len() <= DETAILS_BYTES_MAX
    }

    /// Returns the peer URL without its scheme.
    #[must_use]
    pub fn address(&self) -> &str {
        address_of(&self.peer_url)
    }
}

/// Strips the scheme from a URL.
#[must_use]
pub fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

/// Returns true if the URL has a wildcard address such as `0.0.0.0`, which other nodes cannot
/// connect to.
#[must_use]
pub fn is_wildcard(url: &str) -> bool {
    let host = address_of(url).rsplit_once(':').map_or("", |(host, _)| host);
    host.trim_matches(['[', ']']).parse().is_ok_and(|it: core::net::IpAddr| it.is_unspecified())
}
