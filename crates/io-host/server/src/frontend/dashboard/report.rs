//! Builds the report that this node provides to the dashboard of any member, and collects the
//! samples for it.

use crate::auth::probe::Probe;
use crate::frontend::admin::keyspaces;
use crate::frontend::etcd::maintenance::{hash_in, status_to_wire};
use crate::os::clock;
use crate::peer::report::Reporter;
use base::Revision;
use dashboard::report::{EVENTS_MAX, MemberReport};
use futures_util::future::{BoxFuture, FutureExt};
use std::time::Duration;
use tokio::time::sleep;

/// Prefixes of metrics lines that are omitted from the report. They make up most of the output, and
/// `doctor` does not use them.
const UNUSED_METRICS: [&str; 4] = ["#", "grpc_", "etcd_network_", "trimaran_peer_queue"];

/// How often the total size of all replicas is computed, in seconds. It is more expensive than the
/// rest of a sample.
const SIZE_EVERY: u64 = 5;

impl Reporter for Probe {
    fn report(&self, hash_revision: u64) -> BoxFuture<'_, Option<MemberReport>> {
        report(self, hash_revision).boxed()
    }
}

pub(super) async fn report(probe: &Probe, hash_revision: u64) -> Option<MemberReport> {
    let dispatcher = &probe.dispatcher;
    let status = probe.node_status().await.ok()?;
    let header = dispatcher.header_in(status.term).at(status.state.revision);
    let keyspaces = keyspaces::own_report(dispatcher, probe.replicas().await).await;
    let has_revision = (1..=status.state.revision.0).contains(&hash_revision);
    let hash = if has_revision { probe.hash(Revision(hash_revision)).await } else { None };
    let hash = hash.and_then(|response| hash_in(response, header).ok());
    let metrics = probe.metrics(&[]).await?;
    let is_used = |line: &&str| !UNUSED_METRICS.iter().any(|start| line.starts_with(start));
    let view = dispatcher.node_view();
    let round_trips = dispatcher.metrics().counted.last_round_trips().clone();
    Some(MemberReport {
        now_ms: clock::wall_ms(),
        status: status_to_wire(dispatcher, &status, header),
        protocol: status.protocol.name().into(),
        keyspaces,
        metrics: metrics.split_inclusive('\n').filter(is_used).collect(),
        hash: hash.map(|(hash, header)| api::etcd::maintenance::hashed_kv(hash, header)),
        events: view.events.newest(EVENTS_MAX),
        failovers: view.failovers.all(),
        samples: dispatcher.metrics().recent.samples(),
        round_trips_us: round_trips
            .into_iter()
            .map(|(peer, took)| (peer.0, took.as_micros() as u64))
            .collect(),
    })
}

/// Records a sample at every full wall-clock second, for as long as the node runs.
pub(crate) async fn keep_sampling(probe: Probe) {
    let mut bytes = None;
    loop {
        sleep(Duration::from_millis(1_001 - clock::wall_ms() % 1_000)).await;
        let second = clock::wall_ms() / 1_000;
        if bytes.is_none() || second.is_multiple_of(SIZE_EVERY) {
            let replicas = probe.replicas().await;
            let shards = replicas.iter().filter(|it| it.group != base::GroupId::METADATA);
            bytes = Some(shards.map(|it| it.bytes).sum());
        }
        probe.dispatcher.metrics().recent.end_second(second, bytes.unwrap_or_default());
    }
}
