//! The input to the cluster checks.

use super::metrics::MemberMetrics;
use crate::address::{address_of, is_loopback, joining};
use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA};
use crate::health::{ClusterHealth, NodeHealth};
use proto::etcdserverpb::{HashKvResponse, StatusResponse};
use std::collections::BTreeMap;

/// The data collected from all members. Members that did not respond are absent from the maps.
pub struct ClusterFacts {
    /// The cluster health, as shown by `status`.
    pub health: ClusterHealth,
    /// Each member's metrics, by member ID.
    pub metrics: BTreeMap<u64, MemberMetrics>,
    /// Each member's hash of the `default` keyspace at a common revision, by member ID.
    pub hashes: BTreeMap<u64, HashKvResponse>,
    /// The users that have no role, or `None` if the caller is not allowed to list users.
    pub without_roles: Option<Vec<String>>,
    /// Days until the client's trusted CA expires, if one is configured.
    pub authority: Option<i64>,
    /// The reason why an unresponsive member cannot be reached from this machine, if known, by
    /// member ID.
    pub obstacles: BTreeMap<u64, Obstacle>,
    /// Host and session information from the Consul API.
    pub discovery: Discovery,
}

/// The Consul hosts and sessions that need attention. The default value means that the catalog was
/// not read.
#[derive(Default)]
pub struct Discovery {
    /// The heartbeat status of the agents.
    pub agents: Agents,
    /// The nodes that have a passing `serfHealth` check but no agent.
    pub agentless: Listing,
    /// The sessions that neither have a TTL nor depend on `serfHealth`.
    pub sessions: Listing,
    /// The agents that send heartbeats without a token while the default policy is `allow`.
    pub tokenless: Listing,
    /// The stored policies whose text is invalid, or means something other than what they grant.
    pub policies: Listing,
}

/// The heartbeat status of the agents, as seen by the servers.
#[derive(Default)]
pub struct Agents {
    /// The number of agents that are sending heartbeats.
    pub alive: usize,
    /// The number of unresponsive agents that are still treated as alive because most agents are
    /// unresponsive.
    pub spared: usize,
    /// The hosts whose agents are unresponsive or have failed.
    pub failed: Listing,
}

/// A possibly incomplete list of names.
#[derive(Default)]
pub struct Listing {
    /// The names. They are chosen by clients and must be escaped before display.
    pub names: Vec<String>,
    /// True if the whole list could be read.
    pub is_complete: bool,
}

/// The reason why a connection to a member failed, even though the member may be running.
pub enum Obstacle {
    /// The member's host name does not resolve.
    Dns(String),
    /// The TLS handshake failed.
    Tls(String),
}

impl ClusterFacts {
    /// Returns the members that responded, each with its status.
    pub(super) fn responding(&self) -> impl Iterator<Item = (&NodeHealth, &StatusResponse)> {
        self.health.nodes.iter().filter_map(|node| Some((node, node.status.as_ref()?)))
    }

    pub(super) fn unreachable(&self) -> impl Iterator<Item = &NodeHealth> {
        self.health.nodes.iter().filter(|node| node.status.is_none())
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &NodeHealth> {
        self.health.nodes.iter().filter(|node| !node.member.is_learner && !node.member.is_standby)
    }

    /// Returns true if the metadata group and `default` would keep their quorums after losing the
    /// given members, assuming that all other members are healthy.
    pub(super) fn voters_survive(&self, is_lost: impl Fn(u64) -> bool) -> bool {
        let listed: Vec<u64> = self.voters().map(|node| node.member.id).collect();
        let unreported = ClusterStatus::default();
        let status = self.health.cluster_status.as_ref().unwrap_or(&unreported);
        let survives = |group| status.configuration(group, &listed).survives(|it| is_lost(it.0));
        survives(METADATA) && survives(DEFAULT)
    }

    /// Returns the members that reported metrics.
    pub(super) fn with_metrics(&self) -> impl Iterator<Item = (&NodeHealth, &MemberMetrics)> {
        let nodes = self.health.nodes.iter();
        nodes.filter_map(|node| Some((node, self.metrics.get(&node.member.id)?)))
    }

    /// Returns the display name of a member.
    pub(super) fn name(&self, id: u64) -> String {
        let node = self.health.nodes.iter().find(|node| node.member.id == id);
        node.map_or_else(|| format!("{id:x}"), NodeHealth::name)
    }

    /// Returns the address of a responding member, in the format accepted by `--join`.
    pub(super) fn endpoint(&self) -> String {
        let url = self.responding().find_map(|(node, _)| node.member.client_urls.first());
        let url = url.map_or("HOST:2379", String::as_str);
        url.trim_start_matches("http://").to_owned()
    }

    /// Returns instructions for adding a member.
    pub(super) fn join(&self) -> String {
        let command = joining(&self.endpoint());
        if self.is_for_development() {
            return command;
        }
        if self.health.has_users == Some(true) || self.health.exposure().is_closed() != Some(true) {
            return format!("on another machine, run: {command}");
        }
        // In a closed cluster, new nodes cannot add themselves, and the client ports may be bound
        // to loopback.
        "run `trimaran member add NAME --peer-urls URL` on an existing member's machine, then \
         start `trimaran server` on the new machine with the same settings as the other members"
            .into()
    }

    /// Returns the highest revision of `default` reported by any member.
    pub(super) fn revision(&self) -> i64 {
        let revisions =
            self.responding().filter_map(|(_, status)| Some(status.header.as_ref()?.revision));
        revisions.max().unwrap_or_default()
    }

    /// Returns true if all peer URLs are loopback addresses, which means that the members
    /// intentionally share a machine.
    pub(super) fn is_for_development(&self) -> bool {
        let local =
            |node: &NodeHealth| node.member.peer_urls.first().is_some_and(|url| is_loopback(url));
        self.health.nodes.iter().all(local)
    }
}

/// Returns the host of the member's first peer URL.
pub(super) fn host(node: &NodeHealth) -> Option<&str> {
    let address = address_of(node.member.peer_urls.first()?);
    Some(address.rsplit_once(':').map_or(address, |(host, _)| host))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::cluster_status::{ClusterStatus, Liveness};
    use crate::upgrade::Upgrade;
    use proto::etcdserverpb::{Member, ResponseHeader};
    use proto::trimaranpb::{Held, Keyspace, Shard};

    /// Returns `count` healthy members on separate machines. The first member is the leader.
    pub(in crate::doctor) fn nodes(count: u64) -> Vec<NodeHealth> {
        let node = |id: u64| NodeHealth {
            member: Member {
                id,
                name: format!("n{id}"),
                peer_urls: vec![format!("http://10.0.0.{id}:2380")],
                client_urls: vec![format!("http://10.0.0.{id}:2379")],
                ..Member::default()
            },
            status: Some(StatusResponse {
                header: Some(ResponseHeader { revision: 500, ..ResponseHeader::default() }),
                leader: 1,
                raft_index: 50_000,
                raft_applied_index: 50_000,
                db_size: 100,
                db_size_quota: 1000,
                ..StatusResponse::default()
            }),
            misrouted_url: None,
            liveness: Liveness::Unresponsive,
        };
        (1..=count).map(node).collect()
    }

    /// Returns a status with a single keyspace, `orders`. Each shard is given as (leader,
    /// replicas).
    pub(in crate::doctor) fn cluster_status(
        nodes: &[NodeHealth],
        shards: &[(u64, &[u64])],
    ) -> ClusterStatus {
        let shard = |(at, (leader, holders)): (usize, &(u64, &[u64]))| Shard {
            group: at as u64 + 2,
            nodes: holders.to_vec(),
            leader: *leader,
            moving: false,
        };
        let all: Vec<Shard> = shards.iter().enumerate().map(shard).collect();
        let replicas = all.first().map_or(0, |it| it.nodes.len() as u32);
        let keyspace = Keyspace {
            name: "orders".into(),
            replicas,
            shards: all.clone(),
            ..Keyspace::default()
        };
        let members = nodes.iter().map(|node| node.member.clone()).collect();
        let mut cluster_status = ClusterStatus::new(vec![keyspace], members, Vec::new());
        for node in nodes.iter().filter(|node| node.status.is_some()) {
            let id = node.member.id;
            let held = all.iter().filter(|shard| shard.nodes.contains(&id));
            let held =
                held.map(|it| Held { group: it.group, leader: it.leader, ..Held::default() });
            cluster_status.add(held.collect(), Some(id));
        }
        cluster_status
    }

    /// Returns the facts for a cluster of these members, with one shard on the first three.
    pub(in crate::doctor) fn cluster(nodes: Vec<NodeHealth>) -> ClusterFacts {
        let ids = |is: fn(&NodeHealth) -> bool| {
            Vec::from_iter(nodes.iter().filter(|it| is(it)).map(|it| it.member.id))
        };
        let voters =
            ids(|it| !it.member.is_learner && !it.member.is_standby && !it.member.name.is_empty());
        let mut cluster_status = cluster_status(&nodes, &[(1, &[1, 2, 3])]);
        let responding = ids(|it| it.status.is_some());
        // Fill in the remaining reports as if the cluster were available.
        if responding.len() + 1 >= nodes.len() && !nodes.iter().all(NodeHealth::has_no_leader) {
            cluster_status = cluster_status.with_remaining_reports(&voters, &responding);
        }
        holding(nodes, cluster_status)
    }

    pub(in crate::doctor) fn holding(
        nodes: Vec<NodeHealth>,
        cluster_status: ClusterStatus,
    ) -> ClusterFacts {
        let responding = nodes.iter().filter(|node| node.status.is_some());
        let metrics = responding.map(|node| (node.member.id, MemberMetrics::default())).collect();
        let mut health = ClusterHealth::new(nodes, "raft", Some(cluster_status));
        health.upgrade = Some(Upgrade { current: 3, target: 3, awaited: Vec::new() });
        ClusterFacts {
            health,
            metrics,
            hashes: Default::default(),
            without_roles: Default::default(),
            authority: Default::default(),
            obstacles: Default::default(),
            discovery: Default::default(),
        }
    }

    #[test]
    fn a_machine_is_identified_by_its_peer_url() {
        let at = |url: &str| NodeHealth {
            member: Member { peer_urls: vec![url.into()], ..Member::default() },
            status: None,
            misrouted_url: None,
            liveness: Liveness::Unresponsive,
        };
        for (url, expected) in [
            ("http://10.0.0.1:2380", "10.0.0.1"),
            ("http://[::1]:2380/", "[::1]"),
            ("http://db-1.example", "db-1.example"),
        ] {
            assert_eq!(host(&at(url)), Some(expected));
        }
        assert!(!cluster(nodes(3)).is_for_development());
        let local = (1..=3).map(|port| at(&format!("http://127.0.0.1:{port}"))).collect();
        assert!(cluster(local).is_for_development());
    }
}
