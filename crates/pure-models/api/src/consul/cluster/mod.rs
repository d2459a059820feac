//! The endpoints that describe the cluster: `/v1/status`, the agent itself and its members.

pub(super) mod autopilot;

use super::agent::{Description, Local};
use super::call::{Call, Cluster, ClusterMember, NamedServer};
use super::input::Request;
use super::reply::{Checked, Reply};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use base::NodeId;
use consul::{Action, Liveness, Presence, Query, Read, Resource, Response, Uuid};
use serde_json::{Value as Json, json};

/// The version of Consul whose API this is.
const VERSION: &str = "1.16.0";

/// The state of an agent as operators see it. The most urgent is the greatest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AgentState {
    /// It has left, or was forced to.
    Left,
    /// It is heard, or its heartbeat is only a little late.
    Alive,
    /// It is not heard, but counts as alive because most agents are not heard either.
    Spared,
    /// Its services are critical, and its sessions go on.
    Silent,
    /// Its sessions have ended too.
    Failed,
}

impl AgentState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Left, Self::Alive, Self::Spared, Self::Silent, Self::Failed];

    /// The state of this agent.
    #[must_use]
    pub const fn of(agent: &Presence) -> Self {
        match agent.liveness {
            Liveness::Suspect if agent.extensions > 0 => Self::Spared,
            Liveness::Alive | Liveness::Suspect => Self::Alive,
            Liveness::Silent => Self::Silent,
            Liveness::Failed => Self::Failed,
            Liveness::Left => Self::Left,
        }
    }

    /// Its name in the tag `agent` of `/v1/agent/members`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Left => "left",
            Self::Alive => "alive",
            Self::Spared => "spared",
            Self::Silent => "silent",
            Self::Failed => "failed",
        }
    }
}

/// What a server does at `/v1/agent/leave`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// It stops, and stays a member: service managers also restart a server by this call.
    Stop,
    /// It has been replaced, and is removed from the cluster.
    Remove,
}

impl Cluster {
    /// How the member `me` leaves a cluster that is meant to have `kept` servers.
    ///
    /// # Errors
    /// The cluster would lose its quorum.
    pub fn departure(&self, me: u64, kept: usize) -> Result<Departure, Reply> {
        let others = self.members.iter().filter(|it| it.id != me && it.is_present);
        if others.count() >= kept { Ok(Departure::Remove) } else { self.stop_if_safe(me) }
    }

    /// How the member `me` leaves a cluster that cannot spare it.
    ///
    /// # Errors
    /// The cluster would lose its quorum.
    pub fn stop_if_safe(&self, me: u64) -> Result<Departure, Reply> {
        if self.can_stop(me, |_| true) {
            return Ok(Departure::Stop);
        }
        Err(Reply::error(
            500,
            "The other servers would have no quorum. Remove members permanently with `trimaran member remove`, or \
             stop this server with SIGTERM",
        ))
    }

    /// Whether the member `me` can stop without taking the quorum of a group with it, if only the servers for which
    /// `stays` is true remain. A lone server may stop, and so may one whose groups have lost their quorums already.
    pub fn can_stop(&self, me: u64, stays: impl Fn(u64) -> bool) -> bool {
        let is_present =
            |node: NodeId| self.members.iter().any(|it| it.id == node.0 && it.is_present);
        if self.groups.is_empty() {
            // The state of the groups is unknown, which is no permission.
            return self.members.len() <= 1;
        }
        self.groups.iter().all(|group| {
            let voters = group.voters();
            let is_needed =
                voters.contains(&NodeId(me)) && voters.len() > 1 && group.has_quorum(is_present);
            !is_needed || group.survives(|node| node.0 == me || !stays(node.0))
        })
    }

    /// The servers that Consul would list in its Raft configuration.
    fn peers(&self) -> impl Iterator<Item = &ClusterMember> {
        self.members.iter().filter(|it| !it.is_replaced)
    }

    fn leader_address(&self) -> String {
        let leader = self.members.iter().find(|it| Some(it.id) == self.leader);
        leader.map(ClusterMember::address).unwrap_or_default()
    }
}

impl NamedServer {
    /// The id of this server, if it is a member.
    ///
    /// # Errors
    /// It must have failed, and is alive.
    pub fn find(&self, cluster: &Cluster) -> Result<Option<u64>, Reply> {
        let found = cluster.members.iter().find(|it| match self {
            Self::Failed(name) => it.name.eq_ignore_ascii_case(name),
            Self::Id(id) => Uuid(it.id.into()).to_string() == *id,
            Self::Address(address) => it.address() == *address,
        });
        if matches!(self, Self::Failed(_)) && found.is_some_and(|it| it.is_present) {
            return Err(Reply::error(
                500,
                "The server is alive, and stays a member; stop it, or use `consul leave` there",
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

/// A call that needs only the cluster, and the `permission` if there is one.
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

/// An entry of Consul's gossip pool.
struct GossipMember<'a> {
    name: &'a str,
    host: &'a str,
    port: u16,
    liveness: Liveness,
    role: &'a str,
    /// What the servers know of its agent.
    agent: Option<AgentState>,
}

impl GossipMember<'_> {
    fn json(&self, datacenter: &str) -> Json {
        let status = match self.liveness {
            Liveness::Alive | Liveness::Suspect => 1,
            Liveness::Left => 3,
            Liveness::Silent | Liveness::Failed => 4,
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

/// The members that a server knows before it has a cluster: itself. `/v1/agent/self` later shows as much without a right.
#[must_use]
pub fn lone_server(name: &str, host: &str, port: u16, datacenter: &str) -> Reply {
    let member =
        GossipMember { name, host, port, liveness: Liveness::Alive, role: "consul", agent: None };
    Reply::json(&json!([member.json(datacenter)]))
}

/// The servers, and then the other agents.
pub(super) fn members(request: &Request) -> Checked<Call> {
    let datacenter = request.context.settings.datacenter.clone();
    let is_wan = request.params.has("wan");
    let may_know_of_more = request.may_know_of_more();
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
        reply.with_filter_notice(response.is_filtered && may_know_of_more)
    };
    Ok(Call::Cluster { query: Some(request.query(Read::Agents)), render: Box::new(render) })
}

/// The names in [`Cluster::tokenless`] whose nodes the caller may read.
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

/// The caller's own agent. It shows nothing that needs a right.
pub(super) fn own(request: &Request) -> Checked<Local> {
    let settings = request.context.settings.clone();
    let describe = move |Description { node, cluster }: &Description| {
        let datacenter = &settings.datacenter;
        let is_server = cluster.is_some();
        let cluster = cluster.clone().unwrap_or_default();
        let member = GossipMember {
            name: &node.name,
            host: &node.address,
            port: 0,
            liveness: Liveness::Alive,
            role: if is_server { "consul" } else { "node" },
            agent: None,
        };
        json!({
            "Config": {
                "Datacenter": datacenter, "PrimaryDatacenter": datacenter, "NodeName": node.name, "NodeID": node.id,
                "Server": is_server, "Revision": "trimaran", "Version": VERSION,
                "SessionTTLMin": settings.session_ttl_min.as_nanos() as u64,
            },
            "DebugConfig": {
                "Datacenter": datacenter, "NodeName": node.name, "DNSDomain": format!("{}.", settings.domain),
                "AdvertiseAddrLAN": node.address, "SessionTTLMin": format!("{:?}", settings.session_ttl_min),
            },
            "Member": member.json(datacenter),
            "Stats": {
                "build": { "version": VERSION, "revision": "trimaran" },
                "consul": { "server": is_server.to_string(), "leader_addr": cluster.leader_address() },
            },
            "Meta": node.meta,
        })
    };
    Ok(Local::Describe(Box::new(move |it| Reply::json(&describe(it)))))
}
