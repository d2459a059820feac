//! The servers that a `zoo.cfg` lists, and who of them founds the cluster (docs/decisions/0077-server-list.md).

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
    /// The peer URL as that line has it. `own` has the one at which the others reach this node, if that is known.
    pub written_url: String,
    /// The other lines.
    pub others: Vec<ListedServer>,
}

impl ServerFile {
    /// All lines, ascending by number.
    #[must_use]
    pub fn all(&self) -> Vec<ListedServer> {
        let mut all: Vec<_> = self.others.iter().chain([&self.own]).cloned().collect();
        all.sort_by_key(|it| it.number);
        all
    }

    /// The first participants. The other servers join once these have founded the cluster.
    fn founders(&self) -> Vec<ListedServer> {
        self.all().into_iter().filter(|it| !it.is_observer).take(VOTERS_MAX).collect()
    }

    /// Whether this node is one of those that found a new cluster.
    #[must_use]
    pub fn is_founder(&self) -> bool {
        self.founders().contains(&self.own)
    }

    /// Whether this node's line has a wildcard where the others' files must have its address.
    #[must_use]
    pub fn lacks_own_address(&self) -> bool {
        is_wildcard(&self.own.peer_url) && !self.others.iter().all(|it| is_wildcard(&it.peer_url))
    }

    /// The names and peer URLs of the initial members. A node that is no founder gets a list that no other one has, so it
    /// runs and answers probes, but founds nothing.
    #[must_use]
    pub fn initial_cluster(&self) -> Vec<MemberSpec> {
        let mut members = self.founders();
        if !self.is_founder() {
            members.truncate(VOTERS_MAX - 1);
            members.push(self.own.clone());
        }
        members.into_iter().map(member_of).collect()
    }

    /// The other lines whose servers are not in the list.
    #[must_use]
    pub fn strangers(&self, list: &ServerList) -> Vec<&ListedServer> {
        self.others.iter().filter(|it| !is_listed(it, list)).collect()
    }

    /// Whether most of its participants are in the list.
    #[must_use]
    pub fn has_majority_in(&self, list: &ServerList) -> bool {
        let mut participants = self.all();
        participants.retain(|it| !it.is_observer);
        2 * participants.iter().filter(|it| is_listed(it, list)).count() > participants.len()
    }

    /// The list as the content of a `dynamicConfigFile`; `None` if this node could not start from that. Its own line keeps
    /// the addresses on which it listens, and the servers that have yet to join keep their lines.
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
        // `trimaran member add` takes URLs that no line can express.
        let is_readable = |line: &String| {
            line.split_once('=').and_then(|(_, value)| parse_server("0", value, "http")).is_some()
        };
        Some(servers.iter().map(server_line).filter(is_readable).collect())
    }
}

fn is_listed(line: &ListedServer, list: &ServerList) -> bool {
    list.servers.iter().any(|it| it.number == line.number)
}

/// The member that a `server.N` line stands for.
pub fn member_of(line: ListedServer) -> MemberSpec {
    MemberSpec { name: startup::server_name(line.number), peer_urls: vec![line.peer_url] }
}
