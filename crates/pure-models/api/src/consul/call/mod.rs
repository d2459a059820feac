//! What a request asks the node to do, and the rule by which a blocking query ends. `tokens` finds out who calls, and
//! `exchange` leads from a call to its reply. `tokenless` remembers the agents that call without a token.

pub(super) mod dns_settings;
pub(super) mod exchange;
pub(super) mod tokenless;
pub(super) mod tokens;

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
use model::Consistency;
use tokenless::TokenlessAgents;

/// What all of a node's listeners for Consul's clients share. It should be the same on every node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The name of the only datacenter.
    pub datacenter: String,
    /// The DNS domain, without dots at its ends.
    pub domain: String,
    /// What shapes DNS answers.
    pub dns: DnsSettings,
    /// The shortest TTL that a session may have.
    pub session_ttl_min: Duration,
    /// The limit on the body of a request, and so on a value.
    pub value_bytes_max: usize,
    /// The time between the heartbeats of an agent. Only the simulator changes it.
    pub heartbeat_interval: Duration,
    /// The default policy that the bootstrap of ACLs stores; `None` stores `deny`. Later only `deny` has an effect: see
    /// [`crate::consul::AclSetup`].
    pub acl_default_policy: Option<DefaultPolicy>,
}

/// What a request does not say by itself.
#[derive(Clone, Debug)]
pub struct Context {
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// The name of the node of the caller's agent.
    pub node: String,
    /// Whether the caller is on another host than the one that serves the request.
    pub is_remote: bool,
    /// The secret of the caller's token, which is empty for the anonymous one. `None` for a user of Trimaran.
    pub secret: Option<String>,
    /// Returns an unpredictable number, for an id or a secret.
    pub random: fn() -> u128,
    /// The Unix time in milliseconds.
    pub wall_ms: u64,
}

/// Makes the reply from the result of a call.
pub type Render<T = Response> = Box<dyn Fn(&T) -> Reply + Send + Sync>;

/// Makes the reply from the cluster and from the result of a query.
pub type ClusterRender = Box<dyn Fn(&Cluster, &Response) -> Reply + Send + Sync>;

/// What the node must do for a request.
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Call {
    /// Read, and if `blocking` says so again after each change, until it is over or its time has passed.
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
    /// Read `lookup`, and renew the timer of the session or the agent in the response. If it has none, or the timer has
    /// ended, write `otherwise` if there is one. Render the last response, but in place of a renewal's that of `lookup`.
    Renew {
        lookup: Query,
        otherwise: Option<Command>,
        render: Render,
    },
    /// Describe the cluster, and then read `query` if there is one. Its refusal is the reply.
    Cluster {
        query: Option<Query>,
        render: ClusterRender,
    },
    /// Read the caller's `rights`, and remove the server if they have `operator:write`. Then write `command` if there is one.
    Remove {
        rights: Query,
        server: NamedServer,
        command: Option<Command>,
    },
}

/// How a request names the server that it removes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NamedServer {
    /// By its name. It must not be alive.
    Failed(String),
    /// By its `ID` in the Raft configuration.
    Id(String),
    /// By its `Address` there.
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

/// A blocking query. It ends when its result differs from the one that its client has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Blocking {
    /// How long it may be held.
    wait: Duration,
    /// The index or the hash of the client's result.
    known: u64,
    /// The hash of that result, once this node has seen it.
    content: Option<u64>,
    /// Whether `known` has turned out to be an index.
    is_index: bool,
}

/// What a node knows of its cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Cluster {
    /// All members that have started once.
    pub members: Vec<ClusterMember>,
    /// The id of the keyspace's leader, if one is known.
    pub leader: Option<u64>,
    /// The replication groups that the servers need: that of the keyspace, the metadata group and `default`. Empty if
    /// they are unknown.
    pub groups: Vec<placement::tolerance::Group>,
    /// The agents that this node hears without a token, under the default policy `allow`.
    pub tokenless: TokenlessAgents,
}

/// A member, which Consul calls a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterMember {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// The host of its peer URL, without brackets.
    pub host: String,
    /// The port of its peer URL.
    pub port: u16,
    /// Its URLs for clients.
    pub client_urls: Vec<String>,
    /// Whether it votes in the group of the keyspace.
    pub is_voter: bool,
    /// Whether the other members hear it.
    pub is_present: bool,
    /// Whether it votes in every group in which it should.
    pub is_ready: bool,
    /// Whether it has left the group of the keyspace, and other groups still need its vote. It is listed as a voter.
    pub is_drained_voter: bool,
    /// Whether it is dead, and another server has its vote. Consul would have removed it from its peers.
    pub is_replaced: bool,
}

impl Cluster {
    /// The commands that make the members the instances of the service `consul`, at their present addresses. A cluster
    /// at version 1 refuses the first.
    #[must_use]
    pub fn registration(&self) -> [Action; 2] {
        let nodes = self.instances().map(|(node, _)| node).collect();
        [Action::MoveAgents(nodes), Action::Members(self.instances().collect())]
    }

    /// Reads the members that are registered.
    #[must_use]
    pub fn registered() -> Read {
        Read::InstancesWithoutChecks("consul".into())
    }

    /// Whether the response to [`Self::registered`] shows that [`Self::registration`] would change nothing.
    #[must_use]
    pub fn is_registered(&self, response: &Response) -> bool {
        let listed: Vec<_> = response.instances().filter(|it| it.service.id == "consul").collect();
        let is_listed = |(node, port): (Node, u64)| {
            listed.iter().any(|it| {
                it.node.name.eq_ignore_ascii_case(&node.name)
                    // Another id is that of an agent, which keeps its own address.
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
    /// Consul's defaults.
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

/// A node with this address. Its id follows from its name, so that every member makes the same.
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

/// The tags under which an agent also lists an address. A host name has none.
pub(super) fn tags_of(address: &str) -> impl Iterator<Item = &'static str> {
    let tags =
        |it: IpAddr| if it.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
    address.parse().into_iter().flat_map(tags)
}

/// A node serves the heartbeats of agents so many times in their interval.
const HEARTBEAT_BATCHES: u32 = 20;

impl Call {
    /// The node of the agent, if this is a heartbeat that has no token while the default policy is `allow`.
    #[must_use]
    pub fn tokenless_agent(&self, policy: Option<DefaultPolicy>) -> Option<&str> {
        let Self::Renew { lookup: Query { token, read }, .. } = self else { return None };
        let (Read::Presence(node) | Read::PresenceAndBoot(node)) = read else { return None };
        (policy == Some(DefaultPolicy::Allow) && *token == Some(Secret::of("")))
            .then_some(node.as_str())
    }

    /// The node of the session that this call creates, if that session would end when the node's host fails or reboots.
    /// The agent of that node must have enrolled first: see [`agent::Agent::has_enrolled`].
    #[must_use]
    pub fn node_of_new_session(&self) -> Option<&str> {
        let Self::Write { command, .. } = self else { return None };
        let consul::Action::CreateSession(session) = &command.action else { return None };
        session.checks().any(|id| id == consul::NODE_CHECK).then_some(session.node.as_str())
    }

    /// How long a driver may hold this call back. Heartbeats wait for a common moment, so that they share the turns of the node
    /// and its messages to the leader. With thousands of agents that halves their cost.
    #[must_use]
    pub fn delay(&self, settings: &Settings, now: base::Time) -> Option<Duration> {
        let Self::Renew { otherwise: Some(_), .. } = self else { return None };
        let period = settings.heartbeat_interval / HEARTBEAT_BATCHES;
        let elapsed = now.since(base::Time::ZERO).as_nanos().checked_rem(period.as_nanos())?;
        Some(period.saturating_sub(Duration::from_nanos(elapsed.try_into().ok()?)))
    }

    /// About the bytes of memory that its command and query take.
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

/// Makes the JSON of a reply indented.
pub(super) fn indent<T: 'static>(render: &mut Render<T>) {
    let plain = core::mem::replace(render, Box::new(|_| Reply::done()));
    *render = Box::new(move |it| plain(it).pretty());
}

impl Blocking {
    pub(super) const fn new(known: u64, wait: Duration) -> Self {
        Self { wait, known, content: None, is_index: false }
    }

    /// Whether to send this reply now. Pass it the result of every read, and read again after every later change.
    fn is_over(&mut self, response: &Response, reply: &Reply) -> bool {
        if !matches!(reply.status, 200 | 404) {
            return true;
        }
        if let Some(tag) = reply.tag {
            return tag != self.known;
        }
        self.is_index = true;
        let content = Some(reply.fingerprint());
        // The index also stays or falls if the caller's rights have changed the result.
        if response.index.0 > self.known
            || self.content.is_some() && !self.is_ahead_of(response.revision)
        {
            return self.content != content;
        }
        // A replica that is behind the client has not seen the client's result yet.
        self.content = content.filter(|_| !self.is_ahead_of(response.revision));
        false
    }

    /// Whether the client has seen a later state than this one.
    const fn is_ahead_of(&self, revision: Revision) -> bool {
        self.is_index && self.known > revision.0
    }
}
