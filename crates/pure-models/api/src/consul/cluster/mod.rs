//! The endpoints that describe the cluster: `/v1/status` and the member list.

pub(super) mod autopilot;
pub(super) mod own;

use super::call::{Call, Cluster, ClusterMember, NamedServer};
use super::input::Request;
use super::reply::{Checked, Reply};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use base::NodeId;
use consul::{Action, Liveness, Presence, Query, Read, Resource, Response, Uuid};
use serde_json::{Value as Json, json};

/// The Consul version whose API is implemented.
const VERSION: &str = "1.16.0";

/// The state of an agent as shown to operators, ordered from least to most urgent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AgentState {
    /// The agent has left or was forced to leave.
    Left,
    /// The agent's heartbeats are on time or only slightly late.
    Alive,
    /// The agent is unresponsive, but is treated as alive because most other agents are
    /// unresponsive too.
    Spared,
    /// The agent's services are critical, but its sessions are still valid.
    Unresponsive,
    /// The agent's services are critical and its sessions have ended.
    Failed,
}

impl AgentState {
    /// All states.
    pub const ALL: [Self; 5] =
        [Self::Left, Self::Alive, Self::Spared, Self::Unresponsive, Self::Failed];

    /// Returns the state of the given agent.
    #[must_use]
    pub const fn of(agent: &Presence) -> Self {
        match agent.liveness {
            Liveness::Suspect if agent.extensions > 0 => Self::Spared,
            Liveness::Alive | Liveness::Suspect => Self::Alive,
            Liveness::Unresponsive => Self::Unresponsive,
            Liveness::Failed => Self::Failed,
            Liveness::Left => Self::Left,
        }
    }

    /// Returns the name used in the `agent` tag of `/v1/agent/members`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Left => "left",
            Self::Alive => "alive",
            Self::Spared => "spared",
            Self::Unresponsive => "silent",
            Self::Failed => "failed",
        }
    }
}

/// The action that a server takes on `/v1/agent/leave`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// The server stops but remains a member, since service managers also use this endpoint to
    /// restart servers.
    Stop,
    /// The server has been replaced, and is removed from the cluster.
    Remove,
}

impl Cluster {
    /// Decides how member `me` should leave a cluster whose intended size is `kept` servers.
    ///
    /// # Errors
    /// Fails if the cluster would lose quorum.
    pub fn departure(&self, me: u64, kept: usize) -> Result<Departure, Reply> {
        let others = self.members.iter().filter(|it| it.id != me && it.is_present);
        if others.count() >= kept { Ok(Departure::Remove) } else { self.stop_if_safe(me) }
    }

    /// Allows member `me` to stop while remaining a member, if that is safe.
    ///
    /// # Errors
    /// Fails if the cluster would lose quorum.
    pub fn stop_if_safe(&self, me: u64) -> Result<Departure, Reply> {
        if self.can_stop(me, |_| true) {
            return Ok(Departure::Stop);
        }
        Err(Reply::error(
            500,
            "The other servers would have no quorum if this server left. Use `trimaran member \
             remove` to remove members permanently, or stop this server with SIGTERM",
        ))
    }

    /// Returns true if member `me` can stop without causing any group to lose quorum, assuming that
    /// only the servers for which `stays` returns true remain. A single-node cluster can always
    /// stop, as can a server whose groups have already lost quorum.
    pub fn can_stop(&self, me: u64, stays: impl Fn(u64) -> bool) -> bool {
        let is_present =
            |node: NodeId| self.members.iter().any(|it| it.id == node.0 && it.is_present);
        if self.groups.is_empty() {
            // The state of the groups is unknown, so assume that stopping is unsafe.
            return self.members.len() <= 1;
        }
        self.groups.iter().all(|group| {
            let voters = group.voters();
            let is_needed =
                voters.contains(&NodeId(me)) && voters.len() > 1 && group.has_quorum(is_present);
            !is_needed || group.survives(|node| node.0 == me || !stays(node.0))
        })
    }

    /// Returns the servers that Consul would list in its Raft configuration.
    fn peers(&self) -> impl Iterator<Item = &ClusterMember> {
        self.members.iter().filter(|it| !it.is_replaced)
    }

    fn leader_address(&self) -> String {
        let leader = self.members.iter().find(|it| Some(it.id) == self.leader);
        leader.map(ClusterMember::address).unwrap_or_default()
    }
}

impl NamedServer {
    /// Returns this server's member ID, or `None` if it is not a member.
    ///
    /// # Errors
    /// Fails if the request requires a failed server, but the server is alive.
    pub fn find(&self, cluster: &Cluster) -> Result<Option<u64>, Reply> {
        let found = cluster.members.iter().find(|it| match self {
            Self::Failed(name) => it.name.eq_ignore_ascii_case(name),
            Self::Id(id) => Uuid(it.id.into()).to_string() == *id,
            Self::Address(address) => it.address() == *address,
        });
        if matches!(self, Self::Failed(_)) && found.is_some_and(|it| it.is_present) {
            return Err(Reply::error(
                500,
                "Cannot remove a server that is still alive; stop it first, or run `consul \
                 leave` on it",
            ));
        }
        Ok(found.map(|it| it.id))
    }
}

impl ClusterMember {
    const fn has_any_vote(&self) -> bool {
        self.is_voter || self.is_drained_voter
    }

    fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// Builds a call that renders the cluster description, after checking `permission` if it is set.
fn describe(
    permission: Option<Query>,
    render: impl Fn(&Cluster) -> Json + Send + Sync + 'static,
) -> Checked<Call> {
    let render = move |cluster: &Cluster, _: &Response| Reply::json(&render(cluster));
    Ok(Call::Cluster { query: permission, render: Box::new(render) })
}

pub(super) fn datacenters(request: &Request) -> Checked<Call> {
    let datacenter = request.context.settings.datacenter.clone();
    describe(None, move |_| json!([datacenter]))
}

pub(super) fn leader(_: &Request) -> Checked<Call> {
    describe(None, |cluster| cluster.leader_address().into())
}

pub(super) fn peers(_: &Request) -> Checked<Call> {
    describe(None, |cluster| {
        cluster.members.iter().filter(|it| it.has_any_vote()).map(ClusterMember::address).collect()
    })
}

pub(super) fn configuration(request: &Request) -> Checked<Call> {
    let permission = request.query(Read::Permission(Resource::Operator, "".into()));
    describe(Some(permission), |cluster| {
        let server = |it: &ClusterMember| {
            json!({
                "ID": Uuid(it.id.into()).to_string(), "Node": it.name, "Address": it.address(),
                "Leader": Some(it.id) == cluster.leader, "Voter": it.has_any_vote(), "ProtocolVersion": "3",
            })
        };
        json!({ "Servers": cluster.peers().map(server).collect::<Json>(), "Index": 0 })
    })
}

/// A member of the gossip pool, in the form that Consul reports it.
struct GossipMember<'a> {
    name: &'a str,
    host: &'a str,
    port: u16,
    liveness: Liveness,
    role: &'a str,
    /// The state of the member's agent, if the servers track one.
    agent: Option<AgentState>,
}

impl GossipMember<'_> {
    fn json(&self, datacenter: &str) -> Json {
        let status = match self.liveness {
            Liveness::Alive | Liveness::Suspect => 1,
            Liveness::Left => 3,
            Liveness::Unresponsive | Liveness::Failed => 4,
        };
        let build = format!("{VERSION}:trimaran");
        let tags = [
            ("role", self.role),
            ("dc", datacenter),
            ("build", build.as_str()),
            ("vsn", "2"),
            ("segment", ""),
        ];
        let tags = tags.into_iter().chain(self.agent.map(|it| ("agent", it.name())));
        json!({
            "Name": self.name, "Addr": self.host, "Port": self.port, "Status": status,
            "Tags": tags.collect::<Json>(),
            "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
        })
    }
}

/// Renders the member list of a server that has not joined a cluster yet, which contains only the
/// server itself. No permission is needed, since `/v1/agent/self` later exposes the same
/// information.
#[must_use]
pub fn lone_server(name: &str, host: &str, port: u16, datacenter: &str) -> Reply {
    let member =
        GossipMember { name, host, port, liveness: Liveness::Alive, role: "consul", agent: None };
    Reply::json(&json!([member.json(datacenter)]))
}

/// Lists the servers, followed by all other agents.
pub(super) fn members(request: &Request) -> Checked<Call> {
    let datacenter = request.context.settings.datacenter.clone();
    let is_wan = request.params.has("wan");
    let may_see_filter_notice = request.may_see_filter_notice();
    let render = move |cluster: &Cluster, response: &Response| {
        let agents = || response.rows.iter().filter_map(|row| row.presence());
        let is_at =
            |agent: &Presence, it: &ClusterMember| agent.agent.node.eq_ignore_ascii_case(&it.name);
        let is_shown =
            |it: &&ClusterMember| !response.is_filtered || agents().any(|agent| is_at(agent, it));
        let servers = cluster.members.iter().filter(is_shown).map(|it| GossipMember {
            name: &it.name,
            host: &it.host,
            port: it.port,
            liveness: if it.is_present { Liveness::Alive } else { Liveness::Failed },
            role: "consul",
            agent: agents().find(|agent| is_at(agent, it)).map(AgentState::of),
        });
        let others =
            agents().filter(|agent| !is_wan && !cluster.members.iter().any(|it| is_at(agent, it)));
        let others = others.map(|it| GossipMember {
            name: &it.agent.node,
            host: &it.address,
            port: 0,
            liveness: it.liveness,
            role: "node",
            agent: Some(AgentState::of(it)),
        });
        let reply = Reply::list(servers.chain(others).map(|it| it.json(&datacenter)));
        reply.with_filter_notice(response.is_filtered && may_see_filter_notice)
    };
    Ok(Call::Cluster { query: Some(request.query(Read::Agents)), render: Box::new(render) })
}

/// Lists the agents in [`Cluster::tokenless`] whose nodes the caller is allowed to read.
pub(super) fn tokenless_agents(request: &Request) -> Checked<Call> {
    let render = |cluster: &Cluster, response: &Response| {
        let names =
            response.rows.iter().filter_map(|row| Some(row.presence()?.agent.node.as_str()));
        Reply::json(&names.filter(|it| cluster.tokenless.contains(it)).collect())
    };
    Ok(Call::Cluster { query: Some(request.query(Read::Agents)), render: Box::new(render) })
}

pub(super) fn force_leave(request: &Request) -> Checked<Call> {
    let node = request.required_name("node name")?;
    let rights = request.query(Read::OwnRights { node: node.clone(), writes: true });
    let server = NamedServer::Failed(node.clone());
    let action = Action::ForceLeave { node, prunes: request.params.has("prune") };
    Ok(Call::Remove { rights, server, command: Some(request.command(action)) })
}

pub(super) fn remove_peer(request: &Request) -> Checked<Call> {
    let server = match (request.params.get("id"), request.params.get("address")) {
        (Some(id), None) => NamedServer::Id(id.into()),
        (None, Some(address)) => NamedServer::Address(address.into()),
        _ => {
            let text = "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove";
            return Err(Reply::error(400, text));
        }
    };
    let rights =
        request.query(Read::OwnRights { node: request.context.node.clone(), writes: true });
    Ok(Call::Remove { rights, server, command: None })
}
