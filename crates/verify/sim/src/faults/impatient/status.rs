//! Runs the logic behind `trimaran status` on the reports of the simulated nodes.

use super::console::{Console, Outcome};
use crate::workload::generate;
use diagnosis::cluster_status::{ClusterStatus, METADATA, ShardReport};
use diagnosis::health::{ClusterHealth, NodeHealth};
use node::event::{Body, Response};
use proto::etcdserverpb::{Member, StatusResponse};
use proto::trimaranpb::KeyspacesResponse;
use recovery::messages::{held_to_wire, member_to_wire, to_wire};

/// Returns the health that `status` would report if it could query only the `reachable` nodes. The
/// first node provides the member list. Returns `None` if that node has no metadata yet.
///
/// Unlike the real command, this omits error messages, and treats a keyspace list as current if its
/// node has a leader. Neither difference affects the reported fault tolerance.
pub(super) fn query(
    console: &mut Console<'_>,
    reachable: &[usize],
) -> Outcome<Option<ClusterHealth>> {
    let mut requests = Vec::new();
    for node in reachable {
        requests.push((*node, generate::of_cluster(Body::Status)));
        requests.push((*node, generate::of_cluster(Body::Shards { scans_sessions: false })));
    }
    let responses = console.query_all(requests)?;
    let mut members: Vec<Member> = Vec::new();
    let mut replies = Vec::new();
    for (node, responses) in reachable.iter().zip(responses.chunks(2)) {
        let host = console.world.hosts.at(*node);
        let Some(lane) = &host.lane else { continue };
        let ([Some(Response::Status(status)), Some(Response::Shards(replicas))], Some(metadata)) =
            (responses, lane.metadata())
        else {
            continue;
        };
        if members.is_empty() {
            members = metadata.members().shown().into_iter().map(member_to_wire).collect();
        }
        let mut replicas = replicas.iter().cloned().map(held_to_wire).peekable();
        let response = KeyspacesResponse {
            keyspaces: metadata.keyspaces().all().cloned().map(to_wire).collect(),
            drained: metadata.members().drained().map(|it| it.0).collect(),
            joining: status.non_voting || status.cannot_vote,
            metadata: replicas.next_if(|it| it.group == METADATA),
            held: replicas.collect(),
            ..KeyspacesResponse::default()
        };
        let status = StatusResponse {
            leader: status.leader.map_or(0, |it| it.0),
            raft_term: status.term,
            is_learner: status.learner,
            ..StatusResponse::default()
        };
        let is_current = lane.is_current(console.world.now());
        replies.push((host.id.0, status, ShardReport { is_current, response }));
    }
    let mut statuses = Vec::new();
    let mut reports = Vec::new();
    for member in &members {
        let position = replies.iter().position(|it| it.0 == member.id);
        let (status, report) = position.map(|it| replies.remove(it)).map(|it| (it.1, it.2)).unzip();
        statuses.push(status);
        reports.push(report);
    }
    let Some(cluster) = ClusterStatus::as_reported(members.clone(), reports) else {
        return Ok(None);
    };
    let mut nodes = Vec::new();
    for (mut member, status) in members.into_iter().zip(statuses) {
        member.client_urls.clone_from(&member.peer_urls);
        let liveness = cluster.liveness(&member);
        nodes.push(NodeHealth { member, status, misrouted_url: None, liveness });
    }
    let protocol = console.world.params.protocol.name();
    Ok(Some(ClusterHealth::new(nodes, protocol, Some(cluster))))
}
