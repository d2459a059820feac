//! Delivers the requests of a starting node: its discovery queries to peers, and its calls to the
//! client addresses of seed nodes.

use super::checks;
use super::fleet::{Call, Fleet, Pending, Phase};
use super::process::{input, poll};
use super::routes::Reach;
use super::sockets::{send, send_after};
use crate::record::describe;
use crate::workload::generate::of_cluster;
use base::{NodeId, RequestId, Time};
use core::time::Duration;
use node::event::{Body, Member, MemberChange, Response, StateQuery};
use startup::{
    AclProof, ClusterListing, Lookup, QUERY_TIMEOUT, QueryOutcome, Question, SeedOutcome,
};

/// How long a joining node waits for an unresponsive seed node.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Handles the arrival of a call or its result.
pub(super) fn on_call(fleet: &mut Fleet<'_>, from: Phase, call: Call) {
    let node = from.node;
    match call {
        Call::Query { url, requested, question } => {
            return query(fleet, from, url, requested, &question);
        }
        _ if !fleet.runs(from) => return,
        Call::Seed { url, adds } => return call_seed(fleet, from, url, adds),
        Call::Resolve => {
            let seeds = fleet.process(node).map(|it| it.settings.seeds.clone()).unwrap_or_default();
            // Assume the worst case, in which the bootstrap signal was never removed from DNS.
            let lookup = Lookup { seeds, unresolved: None, is_signalled: true };
            input(fleet, node, |it, now| it.on_lookup(now, lookup));
        }
        Call::QueryResponse { url, requested, outcome, source } => {
            if matches!(&outcome, QueryOutcome::Responded { response, .. } if response.has_begun && response.id != 0)
            {
                checks::on_cluster_discovered(fleet, node, source, None);
            }
            input(fleet, node, |it, now| it.on_outcome(now, &url, requested, &outcome, &|_| true));
        }
        Call::SeedReply { url, adds, outcome, source } => {
            checks::on_cluster_discovered(fleet, node, source, None);
            input(fleet, node, |it, now| {
                if adds { it.on_added(now, url, outcome) } else { it.on_seed(now, url, outcome) }
            });
        }
    }
    poll(fleet, node);
}

fn query(fleet: &mut Fleet<'_>, from: Phase, url: String, requested: Time, question: &Question) {
    let to = match fleet.routes.reach(from.node, &url) {
        Reach::Process(to) => to,
        Reach::Refused => {
            return send(
                fleet,
                from,
                Call::QueryResponse { url, requested, outcome: QueryOutcome::Vacant, source: None },
            );
        }
        Reach::Unresponsive => {
            let outcome = QueryOutcome::Unresponsive("no answer".into());
            return send_after(
                fleet,
                QUERY_TIMEOUT,
                from,
                Call::QueryResponse { url, requested, outcome, source: None },
            );
        }
    };
    // An initial member with a running lane also gets queries from the cluster that it is
    // bootstrapping, so a query does not prove to it that an earlier cluster exists.
    if fleet.runs(from) && fleet.lane(to).is_none() {
        let cluster = fleet.world.hosts.at(from.node).cluster;
        checks::on_cluster_discovered(fleet, to, fleet.identity(from.node), Some(cluster));
    }
    let now = fleet.clock(to);
    let process = fleet.process(to).expect("a reachable process is running");
    let (response, change) = process.startup.respond(now, question, &|_| true, AclProof::Missing);
    let outcome =
        QueryOutcome::Responded { hello: process.hello(NodeId::ZERO), response: response.into() };
    // The caller learns the result from its next query.
    if let Some(change) = change {
        request_as_node(fleet, to, change);
    }
    send(fleet, from, Call::QueryResponse { url, requested, outcome, source: fleet.identity(to) });
    poll(fleet, to);
}

/// Sends a membership change to a lane with node privileges, and ignores the response.
pub(super) fn request_as_node(fleet: &mut Fleet<'_>, node: usize, change: MemberChange) {
    let mut request = of_cluster(Body::ChangeMembers(change));
    request.caller = node::event::Caller::Node;
    fleet.world.request(node, request);
}

fn call_seed(fleet: &mut Fleet<'_>, from: Phase, url: String, adds: bool) {
    let reach = fleet.routes.reach(from.node, &url);
    if let Reach::Process(to) = reach
        && let Some(metadata) = fleet.lane(to).and_then(|it| it.metadata())
    {
        let mut known = ClusterListing {
            cluster: fleet.world.hosts.at(to).cluster,
            identity: metadata.identity(),
            protocol: fleet.world.params.protocol,
            version: metadata.version(),
            members: metadata.members().shown(),
        };
        let source = metadata
            .identity()
            .filter(|_| known.members.iter().any(|it| !it.client_urls.is_empty()));
        // Fall back to the initial members, as the lane does until it has applied its first entry.
        if known.members.is_empty() {
            let initial_members = fleet.origin(to).into_iter().flat_map(|it| it.members);
            known.members =
                initial_members.map(|it| Member::new(it.id, it.name, it.urls)).collect();
        }
        let peer_urls = vec![fleet.at(from.node).url.clone()];
        let body = if adds {
            Body::ChangeMembers(MemberChange::Join { peer_urls })
        } else {
            Body::Read(StateQuery::Members)
        };
        let id = fleet.world.request(to, of_cluster(body)).expect("the seed's lane is running");
        let seed = fleet.phase(to).expect("a reachable process is running");
        fleet.pending.insert(id, Pending { from, seed, url, adds, known, source });
        return;
    }
    let time = if reach == Reach::Unresponsive { PROBE_TIMEOUT } else { fleet.latency() };
    let outcome = SeedOutcome::Unreachable("no connection".into());
    send_after(fleet, time, from, Call::SeedReply { url, adds, outcome, source: None });
}

/// Completes the call that was waiting for this request. `response` is `None` if the seed node has
/// stopped.
pub(super) fn finish(fleet: &mut Fleet<'_>, id: RequestId, response: Option<Response>) {
    let Some(Pending { from, seed, url, adds, known, source }) = fleet.pending.remove(&id) else {
        return;
    };
    let outcome = match response.filter(|_| !fleet.routes.is_cut(from.node, seed.node)) {
        Some(Response::Members(members) | Response::Joined { members, .. }) => {
            SeedOutcome::Listed(ClusterListing { members, ..known })
        }
        other => SeedOutcome::Unavailable {
            why: other.as_ref().map_or_else(|| "no response".to_owned(), describe::response),
            members: (!adds).then_some(known.members),
        },
    };
    send(fleet, from, Call::SeedReply { url, adds, outcome, source });
}

/// Fails the calls whose seed nodes have stopped.
pub(super) fn on_tick(fleet: &mut Fleet<'_>) {
    let broken = fleet.pending.iter().filter(|(_, it)| !fleet.runs(it.seed));
    for id in Vec::from_iter(broken.map(|(id, _)| *id)) {
        finish(fleet, id, None);
    }
}
