//! Measures the overhead of a large, idle cluster. The cluster grows one node at a time, gets a
//! sharded keyspace, and is then left alone.

use crate::hardware::host::peer_url;
use crate::params::{Network, Params, Theme};
use crate::record::describe;
use crate::workload::generate;
use crate::world::{Capture, Observed, World};
use base::KeyspaceId;
use base::limits::VOTERS_MAX;
use base::prng::Prng;
use core::time::Duration;
use etcd::{Command, Put};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, MemberChange, Request, Response};
use node::lane::Lane;

const NAME: &str = "scale";

/// An idle period that is long enough for groups to quiesce and for the monitors of finished calls
/// to expire.
const REST: Duration = Duration::from_secs(15);
const MEASURED_SECONDS: u32 = 10;

/// The per-node overhead of an idle cluster with default timing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdleCosts {
    /// The median number of peers to which a node sends heartbeats.
    pub neighbours: usize,
    /// The highest number of peers to which a node sends heartbeats. This node is the metadata
    /// leader.
    pub neighbours_max: usize,
    /// The average number of frames that a node sends per second.
    pub frames: u64,
}

/// Grows a three-zone cluster to `nodes` members, creates a keyspace with `shards` shards, writes
/// through every member, and measures the idle overhead.
///
/// # Errors
/// Returns a description of the step that did not complete, or of the invariant that was violated.
pub fn idle_costs(nodes: usize, shards: usize) -> Result<IdleCosts, String> {
    let mut prng = Prng::new(1);
    let mut params = Params::new(&mut prng, Some(Theme::Shards), false);
    params.quiet();
    params.connect(Some(Network::Lossy), &prng);
    params.heartbeat = Duration::from_millis(100);
    params.election = Duration::from_secs(1);
    params.request_timeout = REST;
    params.segment_bytes = 4 << 20;
    params.checkpoint_bytes = 1 << 30;
    params.nodes = nodes;
    params.zones = 3;
    params.count_equally();
    let mut world = World::new(&params, prng, Capture::default());
    (0..nodes.min(VOTERS_MAX)).for_each(|node| world.start(node, None));
    for node in VOTERS_MAX..nodes {
        let add = MemberChange::Add { peer_urls: vec![peer_url(node)], learner: false };
        match call(&mut world, 0, generate::of_cluster(Body::ChangeMembers(add))) {
            Some(Response::Joined { node: id, members }) => world.join(node, id, &members),
            other => {
                return Err(format!("node {node} failed to join: {}", describe_outcome(other)));
            }
        }
    }
    rest(&mut world, REST + params.heartbeat * u32::try_from(nodes).unwrap_or(u32::MAX));
    if !world.hosts.is_whole(&world.params) {
        return Err("the membership did not stabilize after all nodes joined".into());
    }
    let name = NAME.into();
    let service = ServiceKind::Etcd;
    let partition = Partition::default();
    let new = NewKeyspace { name, service, shards, replicas: None, partition, protocol: None };
    call(&mut world, 0, generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
    for (node, keyspace) in
        (0..nodes).flat_map(|it| [(it, KeyspaceId::DEFAULT), (it, KeyspaceId::named(NAME))])
    {
        let put = Put {
            key: node.to_string().into(),
            value: Some("v".into()),
            lease: Some(0),
            want_previous: false,
        };
        match call(
            &mut world,
            node,
            generate::request(keyspace, Body::Write(Command::Put(put).into())),
        ) {
            Some(Response::Service(_)) => {}
            other => {
                return Err(format!("a write at node {node} failed: {}", describe_outcome(other)));
            }
        }
    }
    rest(&mut world, REST);
    let before = world.counts.frames;
    rest(&mut world, Duration::from_secs(MEASURED_SECONDS.into()));
    if let Some(violation) = world.violations.first() {
        return Err(violation.to_string());
    }
    let mut all: Vec<usize> =
        world.hosts.iter().filter_map(|it| it.lane.as_ref()).map(Lane::neighbours).collect();
    all.sort_unstable();
    Ok(IdleCosts {
        neighbours: all.get(nodes / 2).copied().unwrap_or_default(),
        neighbours_max: all.last().copied().unwrap_or_default(),
        frames: (world.counts.frames - before) / u64::from(MEASURED_SECONDS) / nodes.max(1) as u64,
    })
}

fn rest(world: &mut World, time: Duration) {
    let end = world.now() + time;
    while world.step(end) {
        world.observed.clear();
    }
}

fn call(world: &mut World, node: usize, request: Request) -> Option<Response> {
    let requested = world.request(node, request)?;
    let end = world.now() + REST * 2;
    while world.step(end) {
        for observed in core::mem::take(&mut world.observed) {
            if let Observed::Response { id, response, .. } = observed
                && id == requested
            {
                return Some(response);
            }
        }
    }
    None
}

fn describe_outcome(response: Option<Response>) -> String {
    response.as_ref().map_or_else(|| "no response".to_owned(), describe::response)
}
