//! Sets up keyspaces, and reads the placement of their shards and the CPU time of their nodes.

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

/// The keyspace of most rows.
pub(super) const KEYSPACE: &str = "many";

/// Often enough for times of seconds, and seldom enough to add little load.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Idle shards are quiescent after this long.
const QUIESCENCE_DELAY: Duration = Duration::from_secs(3);

pub(super) fn start(setup: &Setup, nodes: usize, flags: &str) -> Result<Cluster> {
    let mut cluster = Cluster::start_with(setup, System::Trimaran, flags)?;
    cluster.grow_to(nodes)?;
    // A member gets no shards of a new keyspace before it has published its name.
    member_ids(&cluster)?;
    Ok(cluster)
}

/// A client that sends each call to this node, once.
pub(super) fn client_of(node: &Node) -> Result<Client> {
    Ok(Client::builder([&node.endpoint]).timeout(Duration::from_secs(10)).build()?.plain())
}

pub(super) fn first_node(cluster: &Cluster) -> Result<&Node> {
    Ok(cluster.nodes.first().ok_or("the cluster has no node")?)
}

/// Creates a keyspace with ten small keys for each shard, and waits until it is quiescent under its preferred leaders.
pub(super) fn create_filled(cluster: &Cluster, shards: usize) -> Result {
    cluster.client(&format!("keyspace create {KEYSPACE} --shards {shards}"))?;
    settle(cluster)?;
    let keys = 10 * shards;
    cluster.load(&format!(
        "get --keyspace {KEYSPACE} --preload --keys {keys} --warmup 0 --seconds 1 --rate 10"
    ))?;
    settle(cluster)
}

/// Waits until no shard moves, each has its preferred leader, and all are quiescent.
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

/// The shards of all keyspaces but `default`, as the metadata assigns them.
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

/// The leader of each group that has one.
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

/// The ids of the members, in the order of `cluster.nodes`.
pub(super) fn member_ids(cluster: &Cluster) -> Result<Vec<u64>> {
    let node = first_node(cluster)?;
    // A member publishes its name some time after it has joined.
    cluster.wait("name its members", || {
        let members = block_on(async {
            Ok(client_of(node)?.send(MemberListRequest { linearizable: true }).await?)
        })
        .ok()?
        .members;
        let id = |number| Some(members.iter().find(|it| it.name == format!("n{number}"))?.id);
        (1..=cluster.nodes.len()).map(id).collect()
    })
}

/// The CPU time of each thread of some processes, in nanoseconds. The total of a process in `stat` counts in steps of
/// 10 ms, which is too coarse here.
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
                // The thread may just have ended.
                let Ok(stat) = fs::read_to_string(&path) else { continue };
                threads.insert(path, stat.split(' ').next().unwrap_or_default().parse()?);
            }
        }
        Ok(Self { pids, threads })
    }

    /// The CPU time since the start, without that of threads which have ended. Those had been idle for seconds.
    pub(super) fn elapsed(&self) -> Result<Duration> {
        let used = |(thread, now): (&PathBuf, &u64)| {
            now.saturating_sub(self.threads.get(thread).copied().unwrap_or(0))
        };
        Ok(Duration::from_nanos(Self::start(self.pids.clone())?.threads.iter().map(used).sum()))
    }
}
