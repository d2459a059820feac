//! The operations that a request can ask a node to perform, and the rule that decides when a
//! blocking query completes.
//!
//! `tokens` identifies the caller, `exchange` drives a call to completion, `evaluation` lets
//! blocking queries share a result, and `tokenless` tracks the agents that send requests without a
//! token.

pub(super) mod dns_settings;
pub(super) mod evaluation;
pub(super) mod exchange;
pub(super) mod tokenless;
pub(super) mod tokens;
pub(super) mod unsupported;

use super::reply::Reply;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;

use base::codec::Codec;
use consul::{Action, Command, DefaultPolicy, Node, Query, Read, Response, Secret, Uuid};
use core::net::IpAddr;
use core::time::Duration;
use dns_settings::DnsSettings;
use evaluation::Evaluation;
use model::Consistency;
use tokenless::TokenlessAgents;

/// The settings shared by all of a node's Consul listeners. They should be the same on every node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The datacenter name. Only a single datacenter is supported.
    pub datacenter: String,
    /// The DNS domain, without leading or trailing dots.
    pub domain: String,
    /// The settings for DNS responses.
    pub dns: DnsSettings,
    /// The minimum session TTL.
    pub session_ttl_min: Duration,
    /// The maximum size of a request body in bytes, which also limits the size of a value.
    pub value_bytes_max: usize,
    /// The interval between agent heartbeats. Only the simulator changes this.
    pub heartbeat_interval: Duration,
    /// The default policy to store when ACLs are bootstrapped, where `None` means `deny`. After the
    /// bootstrap, this only has an effect if it is `deny` (see [`crate::consul::AclSetup`]).
    pub acl_default_policy: Option<DefaultPolicy>,
}

/// The context needed to handle a request.
#[derive(Clone, Debug)]
pub struct Context {
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// The node name of the caller's agent.
    pub node: String,
    /// Whether the caller is on a different host than the one serving the request.
    pub is_remote: bool,
    /// The secret of the caller's token. It is empty for the anonymous token, and `None` for a
    /// Trimaran user.
    pub secret: Option<String>,
    /// Returns an unpredictable number, for use in IDs and secrets.
    pub random: fn() -> u128,
    /// The current Unix time in milliseconds.
    pub wall_ms: u64,
}

/// Renders the result of a call as an HTTP response.
pub type Render<T = Response> = Box<dyn Fn(&T) -> Reply + Send + Sync>;

/// Renders the cluster description and a query result as an HTTP response.
pub type ClusterRender = Box<dyn Fn(&Cluster, &Response) -> Reply + Send + Sync>;

/// The operation that a node must perform to serve a request.
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Call {
    /// Executes a read. If `blocking` is set, the read is repeated after each change until the
    /// result differs or the wait time elapses.
    Read {
        query: Query,
        level: Consistency,
        blocking: Option<Blocking>,
        render: Render,
    },
    Write {
        command: Command,
        render: Render,
    },
    /// Reads `lookup`, and renews the timer of the session or agent that it returns. If there is no
    /// timer or it has ended, writes `otherwise` if that is set. After a successful renewal the
    /// lookup's response is rendered, and otherwise the last response.
    Renew {
        lookup: Query,
        otherwise: Option<Command>,
        render: Render,
    },
    /// Fetches the cluster description, and then reads `query` if it is set. If the query is
    /// rejected, that error is the response.
    Cluster {
        query: Option<Query>,
        render: ClusterRender,
    },
    /// Reads the caller's `rights`, and removes the server if they include `operator:write`. Then
    /// writes `command` if it is set.
    Remove {
        rights: Query,
        server: NamedServer,
        command: Option<Command>,
    },
}

/// Identifies the server that a request removes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NamedServer {
    /// The server's name. The server must not be alive.
    Failed(String),
    /// The server's `ID` in the Raft configuration.
    Id(String),
    /// The server's `Address` in the Raft configuration.
    Address(String),
}

impl NamedServer {
    fn missing(&self) -> Reply {
        let text = match self {
            Self::Failed(name) => format!("agent: No node found with name '{name}'"),
            Self::Id(id) => format!("id {id:?} was not found in the Raft configuration"),
            Self::Address(at) => format!("address {at:?} was not found in the Raft configuration"),
        };
        Reply::error(500, text)
    }
}

/// The state of a blocking query, which completes when its result differs from the one that the
/// client already has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Blocking {
    /// The maximum wait time.
    wait: Duration,
    /// The index or hash of the client's result.
    known: u64,
    /// The hash of the client's result, once this node has observed it.
    content: Option<u64>,
    /// Whether `known` has been determined to be an index rather than a hash.
    is_index: bool,
}

/// A node's view of its cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Cluster {
    /// All members that have started at least once.
    pub members: Vec<ClusterMember>,
    /// The ID of the keyspace leader, if known.
    pub leader: Option<u64>,
    /// The consensus groups that the servers depend on: the keyspace's group, the metadata group
    /// and `default`. Empty if they are unknown.
    pub groups: Vec<placement::tolerance::Group>,
    /// The agents that send heartbeats to this node without a token while the default policy is
    /// `allow`.
    pub tokenless: TokenlessAgents,
}

/// A cluster member, which Consul calls a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterMember {
    /// The member ID.
    pub id: u64,
    /// The member name.
    pub name: String,
    /// The host in the member's peer URL, without brackets.
    pub host: String,
    /// The port in the member's peer URL.
    pub port: u16,
    /// The member's client URLs.
    pub client_urls: Vec<String>,
    /// Whether the member is a voter in the keyspace's group.
    pub is_voter: bool,
    /// Whether the member is reachable from the other members.
    pub is_present: bool,
    /// Whether the member is a voter in every group where it should be one.
    pub is_ready: bool,
    /// Whether the member has left the keyspace's group but is still needed as a voter in other
    /// groups. It is listed as a voter.
    pub is_drained_voter: bool,
    /// Whether the member is dead and another server has taken over its vote. Consul would have
    /// removed it from the peer list.
    pub is_replaced: bool,
}

impl Cluster {
    /// Returns the commands that register the members as instances of the `consul` service, at
    /// their current addresses. Clusters at version 1 reject the first command.
    #[must_use]
    pub fn registration(&self) -> [Action; 2] {
        let nodes = self.instances().map(|(node, _)| node).collect();
        [Action::MoveAgents(nodes), Action::Members(self.instances().collect())]
    }

    /// Returns a query for the currently registered members.
    #[must_use]
    pub fn registered() -> Read {
        Read::InstancesWithoutChecks("consul".into())
    }

    /// Returns true if the response to [`Self::registered`] is up to date, so that
    /// [`Self::registration`] would have no effect.
    #[must_use]
    pub fn is_registered(&self, response: &Response) -> bool {
        let listed: Vec<_> = response.instances().filter(|it| it.service.id == "consul").collect();
        let is_listed = |(node, port): (Node, u64)| {
            listed.iter().any(|it| {
                it.node.name.eq_ignore_ascii_case(&node.name)
                    // A different ID means that the node belongs to an agent, which manages its own
                    // address.
&& (it.node.address == node.address || it.node.id != node.id)
                    && it.service.port == port
            })
        };
        listed.len() == self.instances().count() && self.instances().all(is_listed)
    }

    fn instances(&self) -> impl Iterator<Item = (Node, u64)> {
        let present = self.members.iter().filter(|it| it.is_present);
        present.map(|it| (node_at(&it.name, &it.host), it.port.into()))
    }
}

impl Default for Settings {
    /// Returns the same defaults as Consul.
    fn default() -> Self {
        Self {
            datacenter: "dc1".into(),
            domain: "consul".into(),
            session_ttl_min: Duration::from_secs(10),
            value_bytes_max: 512 << 10,
            heartbeat_interval: Duration::from_secs(1),
            dns: DnsSettings::default(),
            acl_default_policy: None,
        }
    }
}

/// Creates a catalog node with the given address. Its ID is derived from its name, so that every
/// member generates the same one.
#[must_use]
pub fn node_at(name: &str, address: &str) -> Node {
    let id = Secret::of(name).0.first_chunk().map_or(0, |half| u128::from_be_bytes(*half));
    let tagged_addresses = ["lan", "wan"]
        .into_iter()
        .chain(tags_of(address))
        .map(|tag| (tag.into(), address.into()))
        .collect();
    Node {
        name: name.into(),
        id: Uuid(id).to_string(),
        address: address.into(),
        tagged_addresses,
        ..Node::default()
    }
}

/// Returns the tags under which an agent additionally lists an IP address. Hostnames have no such
/// tags.
pub(super) fn tags_of(address: &str) -> impl Iterator<Item = &'static str> {
    let tags =
        |it: IpAddr| if it.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
    address.parse().into_iter().flat_map(tags)
}

/// The number of batches in which a node processes agent heartbeats during each heartbeat interval.
const HEARTBEAT_BATCHES: u32 = 20;

impl Call {
    /// Returns the agent's node name if this call is a heartbeat without a token and the default
    /// policy is `allow`.
    #[must_use]
    pub fn tokenless_agent(&self, policy: Option<DefaultPolicy>) -> Option<&str> {
        let Self::Renew { lookup: Query { token, read }, .. } = self else { return None };
        let (Read::Presence(node) | Read::PresenceAndBoot(node)) = read else { return None };
        (policy == Some(DefaultPolicy::Allow) && *token == Some(Secret::of("")))
            .then_some(node.as_str())
    }

    /// If this call creates a session that ends when its node's host fails or reboots, returns that
    /// node's name. The node's agent must have enrolled first (see [`agent::Agent::has_enrolled`]).
    #[must_use]
    pub fn node_of_new_session(&self) -> Option<&str> {
        let Self::Write { command, .. } = self else { return None };
        let consul::Action::CreateSession(session) = &command.action else { return None };
        session.checks().any(|id| id == consul::NODE_CHECK).then_some(session.node.as_str())
    }

    /// Returns how long a driver may delay this call. Heartbeats are aligned to common points in
    /// time, so that they share event loop turns and messages to the leader. With thousands of
    /// agents, this halves their cost.
    #[must_use]
    pub fn delay(&self, settings: &Settings, now: base::Time) -> Option<Duration> {
        let Self::Renew { otherwise: Some(_), .. } = self else { return None };
        let period = settings.heartbeat_interval / HEARTBEAT_BATCHES;
        let elapsed = now.since(base::Time::ZERO).as_nanos().checked_rem(period.as_nanos())?;
        Some(period.saturating_sub(Duration::from_nanos(elapsed.try_into().ok()?)))
    }

    /// Returns the approximate memory used by this call's command and query, in bytes.
    #[must_use]
    pub fn footprint(&self) -> usize {
        match self {
            Self::Read { query, .. } => query.footprint(),
            Self::Write { command, .. } => command.footprint(),
            Self::Renew { lookup, otherwise, .. } => lookup.footprint() + otherwise.footprint(),
            Self::Remove { rights, command, .. } => rights.footprint() + command.footprint(),
            Self::Cluster { query, .. } => query.footprint(),
        }
    }

    pub(super) fn pretty(mut self) -> Self {
        match &mut self {
            Self::Read { render, .. } | Self::Write { render, .. } | Self::Renew { render, .. } => {
                indent(render);
            }
            Self::Remove { .. } => {}
            Self::Cluster { render, .. } => {
                let plain = core::mem::replace(render, Box::new(|_, _| Reply::done()));
                *render = Box::new(move |cluster, response| plain(cluster, response).pretty());
            }
        }
        self
    }
}

/// Wraps a renderer to pretty-print its JSON output.
pub(super) fn indent<T: 'static>(render: &mut Render<T>) {
    let plain = core::mem::replace(render, Box::new(|_| Reply::done()));
    *render = Box::new(move |it| plain(it).pretty());
}

impl Blocking {
    pub(super) const fn new(known: u64, wait: Duration) -> Self {
        Self { wait, known, content: None, is_index: false }
    }

    /// Returns true if the query is complete and the reply should be sent. The caller must pass in
    /// the result of every read, and read again after every subsequent change.
    fn is_over(&mut self, result: &Evaluation) -> bool {
        let reply = &result.reply;
        if !matches!(reply.status, 200 | 404) {
            return true;
        }
        if let Some(tag) = reply.tag {
            return tag != self.known;
        }
        self.is_index = true;
        let content = Some(result.fingerprint);
        // Compare the content too, since a change in the caller's permissions can alter the result
        // without raising the index.
        if result.index.0 > self.known
            || self.content.is_some() && !self.is_ahead_of(result.revision)
        {
            return self.content != content;
        }
        // A replica that is behind the client does not have the client's result yet.
        self.content = content.filter(|_| !self.is_ahead_of(result.revision));
        false
    }

    /// Returns true if the client has seen a state newer than `revision`.
    const fn is_ahead_of(&self, revision: Revision) -> bool {
        self.is_index && self.known > revision.0
    }
}
