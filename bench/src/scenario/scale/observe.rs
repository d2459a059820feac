//! Helpers for creating keyspaces and for observing shard placement and CPU time.

use crate::harness::cluster::{Cluster, Node, System};
use crate::harness::setup::Setup;
use crate::load::run::block_on;
use client::Client;
use client::own::{ListKeyspacesRequest, Shard};
use client::wire::MemberListRequest;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};
use xtask::Result;

/// The keyspace that most of the benchmarks use.
pub(super) const KEYSPACE: &str = "many";

/// The polling interval. It is short enough to measure durations of a few seconds, but long enough
/// to add little load.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time after which idle shards become quiescent.
const QUIESCENCE_DELAY: Duration = Duration::from_secs(3);

pub(super) fn start(setup: &Setup, nodes: usize, flags: &str) -> Result<Cluster> {
    let mut cluster = Cluster::start_with(setup, System::Trimaran, flags)?;
    cluster.grow_to(nodes)?;
    // Wait for all members to publish their names. Until then, a member is not assigned any shards
    // of a new keyspace.
    member_ids(&cluster)?;
    Ok(cluster)
}

/// Returns a client that sends all requests to the given node, without retries.
pub(super) fn client_of(node: &Node) -> Result<Client> {
    Ok(Client::builder([&node.endpoint]).timeout(Duration::from_secs(10)).build()?.plain())
}

pub(super) fn first_node(cluster: &Cluster) -> Result<&Node> {
    Ok(cluster.nodes.first().ok_or("the cluster has no nodes")?)
}

/// Creates a keyspace with ten small keys per shard, and waits until all shards are quiescent and
/// on their preferred leaders.
pub(super) fn create_filled(cluster: &Cluster, shards: usize) -> Result {
    cluster.client(&format!("keyspace create {KEYSPACE} --shards {shards}"))?;
    settle(cluster)?;
    let keys = 10 * shards;
    cluster.load(&format!(
        "get --keyspace {KEYSPACE} --preload --keys {keys} --warmup 0 --seconds 1 --rate 10"
    ))?;
    settle(cluster)
}

/// Waits until no shard is moving, and all shards are quiescent and on their preferred leaders.
pub(super) fn settle(cluster: &Cluster) -> Result {
    cluster.wait("settle", || {
        thread::sleep(POLL_INTERVAL);
        let shards = shards(cluster).ok()?;
        let leaders = leaders(cluster).ok()?;
        let is_settled = |it: &Shard| !it.moving && leaders.get(&it.group) == Some(&it.leader);
        shards.iter().all(is_settled).then_some(())
    })?;
    thread::sleep(QUIESCENCE_DELAY);
    Ok(())
}

/// Returns the shard assignments from the metadata, for all keyspaces except `default`.
pub(super) fn shards(cluster: &Cluster) -> Result<Vec<Shard>> {
    let node = first_node(cluster)?;
    let all = block_on(async {
        Ok(client_of(node)?
            .send(ListKeyspacesRequest { serializable: false, lock_lifetimes: false })
            .await?)
    })?
    .keyspaces;
    Ok(all.into_iter().filter(|it| it.name != "default").flat_map(|it| it.shards).collect())
}

/// Returns the leader of each group that has one.
fn leaders(cluster: &Cluster) -> Result<BTreeMap<u64, u64>> {
    block_on(async {
        let mut leaders = BTreeMap::new();
        for node in &cluster.nodes {
            let held = client_of(node)?
                .send(ListKeyspacesRequest { serializable: true, lock_lifetimes: false })
                .await?
                .held;
            leaders.extend(held.iter().filter(|it| it.leader != 0).map(|it| (it.group, it.leader)));
        }
        Ok(leaders)
    })
}

/// Returns the member IDs, in the same order as `cluster.nodes`.
pub(super) fn member_ids(cluster: &Cluster) -> Result<Vec<u64>> {
    let node = first_node(cluster)?;
    // A member only publishes its name some time after it joins.
    cluster.wait("publish all member names", || {
        let members = block_on(async {
            Ok(client_of(node)?.send(MemberListRequest { linearizable: true }).await?)
        })
        .ok()?
        .members;
        let id = |number| Some(members.iter().find(|it| it.name == format!("n{number}"))?.id);
        (1..=cluster.nodes.len()).map(id).collect()
    })
}

/// A snapshot of the per-thread CPU time of a set of processes, in nanoseconds. The per-process
/// total in `/proc/<pid>/stat` has a resolution of 10 ms, which is too coarse for these benchmarks.
pub(super) struct CpuClock {
    pids: Vec<u32>,
    threads: BTreeMap<PathBuf, u64>,
}

impl CpuClock {
    pub(super) fn start(pids: Vec<u32>) -> Result<Self> {
        let mut threads = BTreeMap::new();
        for pid in &pids {
            for task in fs::read_dir(format!("/proc/{pid}/task"))? {
                let path = task?.path().join("schedstat");
                // The thread may have just exited.
                let Ok(stat) = fs::read_to_string(&path) else { continue };
                threads.insert(path, stat.split(' ').next().unwrap_or_default().parse()?);
            }
        }
        Ok(Self { pids, threads })
    }

    /// Returns the CPU time used since the clock was started. Threads that have exited are not
    /// counted, but they had been idle for seconds before exiting.
    pub(super) fn elapsed(&self) -> Result<Duration> {
        let used = |(thread, now): (&PathBuf, &u64)| {
            now.saturating_sub(self.threads.get(thread).copied().unwrap_or(0))
        };
        Ok(Duration::from_nanos(Self::start(self.pids.clone())?.threads.iter().map(used).sum()))
    }
}
