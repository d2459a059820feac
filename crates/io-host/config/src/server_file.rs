//! Represents the servers listed in a `zoo.cfg`, and determines which of them bootstrap the cluster
//! (docs/design/apis.md).

use api::zookeeper::server_line;
pub use api::zookeeper::{client_address, parse_server};
use base::limits::VOTERS_MAX;
use metadata::bootstrap::MemberSpec;
use model::servers::ServerList;
pub use model::servers::{Server as ListedServer, is_wildcard};

/// The `server.N` lines of a node's configuration file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerFile {
    /// This node's line.
    pub own: ListedServer,
    /// The peer URL as written in this node's line. It may differ from the URL in `own`, which is
    /// the address that other servers use to reach this node, if known.
    pub written_url: String,
    /// The lines for the other servers.
    pub others: Vec<ListedServer>,
}

impl ServerFile {
    /// Returns all servers, sorted by server ID.
    #[must_use]
    pub fn all(&self) -> Vec<ListedServer> {
        let mut all: Vec<_> = self.others.iter().chain([&self.own]).cloned().collect();
        all.sort_by_key(|it| it.number);
        all
    }

    /// Returns the initial members, which are the participants with the lowest IDs. The remaining
    /// servers join after the cluster has been bootstrapped.
    fn initial_members(&self) -> Vec<ListedServer> {
        self.all().into_iter().filter(|it| !it.is_observer).take(VOTERS_MAX).collect()
    }

    /// Returns true if this node is one of the initial members that bootstrap a new cluster.
    #[must_use]
    pub fn is_initial_member(&self) -> bool {
        self.initial_members().contains(&self.own)
    }

    /// Returns true if this node's line has a wildcard address, so that its real address must be
    /// learned from another server's configuration.
    #[must_use]
    pub fn needs_own_address(&self) -> bool {
        is_wildcard(&self.own.peer_url) && !self.others.iter().all(|it| is_wildcard(&it.peer_url))
    }

    /// Returns the names and peer URLs of the initial members.
    ///
    /// A node that is not an initial member gets a list that differs from every other node's. It
    /// can therefore run and respond to probes, but never bootstraps a cluster.
    #[must_use]
    pub fn initial_cluster(&self) -> Vec<MemberSpec> {
        let mut members = self.initial_members();
        if !self.is_initial_member() {
            members.truncate(VOTERS_MAX - 1);
            members.push(self.own.clone());
        }
        members.into_iter().map(member_of).collect()
    }

    /// Returns the other servers in the file that are not in `list`.
    #[must_use]
    pub fn strangers(&self, list: &ServerList) -> Vec<&ListedServer> {
        self.others.iter().filter(|it| !is_listed(it, list)).collect()
    }

    /// Returns true if a majority of the file's participants are in `list`.
    #[must_use]
    pub fn has_majority_in(&self, list: &ServerList) -> bool {
        let mut participants = self.all();
        participants.retain(|it| !it.is_observer);
        2 * participants.iter().filter(|it| is_listed(it, list)).count() > participants.len()
    }

    /// Formats `list` as the contents of a `dynamicConfigFile`. Returns `None` if this node could
    /// not start from the result. This node's line keeps its listen addresses, and the lines for
    /// servers that have not joined yet are preserved.
    #[must_use]
    pub fn lines_of(&self, list: &ServerList) -> Option<String> {
        let mut servers = list.servers.clone();
        let own = servers.iter_mut().find(|it| it.number == self.own.number)?;
        if is_wildcard(&self.written_url) || self.written_url != self.own.peer_url {
            own.peer_url.clone_from(&self.written_url);
        }
        if client_address(own).is_none() {
            own.details.clone_from(&self.own.details);
        }
        servers.extend(self.strangers(list).into_iter().cloned());
        servers.sort_by_key(|it| it.number);
        // `trimaran member add` accepts URLs that cannot be expressed as a `server.N` line.
        let is_readable = |line: &String| {
            line.split_once('=').and_then(|(_, value)| parse_server("0", value, "http")).is_some()
        };
        Some(servers.iter().map(server_line).filter(is_readable).collect())
    }
}

fn is_listed(line: &ListedServer, list: &ServerList) -> bool {
    list.servers.iter().any(|it| it.number == line.number)
}

/// Converts a `server.N` line to a member name and peer URL.
pub fn member_of(line: ListedServer) -> MemberSpec {
    MemberSpec { name: startup::server_name(line.number), peer_urls: vec![line.peer_url] }
}
