//! The `nodes` and `join` benchmarks, which measure per-node costs as a cluster grows. The number
//! of replicas per node is the same at every cluster size.

use super::observe::{self, CpuClock, KEYSPACE, POLL_INTERVAL};
use crate::harness::cluster::{Cluster, Node, memory};
use crate::harness::setup::{LoadFlags, Setup};
use crate::load::run::block_on;
use client::own::RecentEventsRequest;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{fs, thread};
use xtask::Result;

const SHARDS_PER_NODE: usize = 10;
const IDLE_TIME: Duration = Duration::from_secs(5);

/// Rebalancing is considered complete once no shard has moved for this long.
const CALM_TIME: Duration = Duration::from_secs(3);

/// Runs the `nodes` benchmark if `costs` is true, and the `join` benchmark if `joins` is true.
pub(super) fn run(
    setup: &Setup,
    load: &LoadFlags,
    sizes: &[usize],
    costs: bool,
    joins: bool,
) -> Result {
    let mut cluster = observe::start(setup, 3, "")?;
    let mut leader = None;
    let mut idle = Vec::new();
    let skipped = if costs { 0 } else { sizes.len().saturating_sub(1) };
    for (round, &size) in sizes.iter().skip(skipped).enumerate() {
        if round > 0 {
            cluster.client(&format!("keyspace remove {KEYSPACE} --yes"))?;
        }
        cluster.grow_to(size)?;
        leader = metadata_leader(&cluster)?.or(leader);
        observe::create_filled(&cluster, SHARDS_PER_NODE * size)?;
        if costs {
            leader = metadata_leader(&cluster)?.or(leader);
            idle.push((size, idle_costs(&cluster, leader.ok_or("no metadata leader found")?)?));
            // Use a fixed rate that is low enough for thirty nodes on two cores.
            let puts = load.over(&format!("put --keyspace {KEYSPACE} --rate 500 --seconds 3"));
            let cpu = cluster.load(&puts)?.server_cpu_us;
            println!("nodes: {size}: total CPU time per put at 500 puts/s: {cpu:.0} µs");
        }
    }
    if let [(few, least), .., (many, most)] = idle.as_slice() {
        let ratio = most / least;
        println!("nodes: idle CPU per node, {many} nodes / {few} nodes: {ratio:.2}");
    }
    if joins { join(&mut cluster) } else { Ok(()) }
}

/// Returns the index of the metadata leader in `cluster.nodes`, or `None` if the first node's
/// recent events do not mention one.
fn metadata_leader(cluster: &Cluster) -> Result<Option<usize>> {
    let node = observe::first_node(cluster)?;
    let events = block_on(async {
        Ok(observe::client_of(node)?.send(RecentEventsRequest {}).await?.events)
    })?;
    let newest = events.iter().rev().find_map(|event| event.text.split_once(" leads g0 "));
    let id = newest.and_then(|(id, _)| u64::from_str_radix(id, 16).ok());
    Ok(observe::member_ids(cluster)?.into_iter().position(|it| Some(it) == id))
}

/// Prints the resource usage of idle nodes, and returns their mean CPU usage as a percentage of one
/// core.
fn idle_costs(cluster: &Cluster, leader: usize) -> Result<f64> {
    let each = |value: &dyn Fn(&Node) -> Result<f64>| -> Result<Vec<f64>> {
        cluster.nodes.iter().map(value).collect()
    };
    let sent = || each(&|node| node.metric("etcd_network_peer_sent_bytes_total"));
    // Scrape metrics outside the CPU measurement, so that scraping is not counted.
    let sent_before = sent()?;
    let sent_start = Instant::now();
    let clocks = cluster.pids().into_iter().map(|pid| CpuClock::start(vec![pid]));
    let clocks = clocks.collect::<Result<Vec<_>>>()?;
    let start = Instant::now();
    thread::sleep(IDLE_TIME);
    let percent = |it: &CpuClock| Ok(it.elapsed()?.div_duration_f64(start.elapsed()) * 100.0);
    let cpu = clocks.iter().map(percent).collect::<Result<Vec<_>>>()?;
    let sent = rates(&sent_before, &sent()?, sent_start);
    let resident = each(&|node| Ok(memory(node.pid()) as f64 / f64::from(1 << 20)))?;
    let sockets = each(&|node| Ok(sockets(node.pid())? as f64))?;
    let mean = |all: &[f64]| all.iter().sum::<f64>() / all.len() as f64;
    for (what, all) in [
        ("idle CPU, % of a core", &cpu),
        ("resident memory, MiB", &resident),
        ("open sockets", &sockets),
        ("bytes sent to peers per second", &sent),
    ] {
        let size = all.len();
        let of_leader = all.get(leader).unwrap_or(&f64::NAN);
        println!("nodes: {size}: {what}: mean {:.2}, metadata leader {of_leader:.2}", mean(all));
    }
    Ok(mean(&cpu))
}

/// Returns the per-second rate of increase of each counter.
fn rates(before: &[f64], after: &[f64], start: Instant) -> Vec<f64> {
    let seconds = start.elapsed().as_secs_f64();
    before.iter().zip(after).map(|(before, after)| (after - before) / seconds).collect()
}

/// Returns the number of open sockets in a process, including its few listeners.
fn sockets(pid: u32) -> Result<usize> {
    let files = fs::read_dir(format!("/proc/{pid}/fd"))?;
    let targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    Ok(targets.filter(|it| it.to_string_lossy().starts_with("socket:")).count())
}

/// Adds a node and counts the replicas that move. Every new replica assignment is counted, even if
/// the replica later moves again.
fn join(cluster: &mut Cluster) -> Result {
    observe::settle(cluster)?;
    let replicas = |shards: &[client::own::Shard]| -> BTreeSet<(u64, u64)> {
        shards.iter().flat_map(|it| it.nodes.iter().map(|node| (it.group, *node))).collect()
    };
    let before = replicas(&observe::shards(cluster)?);
    let size = cluster.nodes.len() + 1;
    cluster.grow_to(size)?;
    let mut seen = before.clone();
    let mut changed = Instant::now();
    cluster.wait("rebalance", || {
        thread::sleep(POLL_INTERVAL);
        let shards = observe::shards(cluster).ok()?;
        let known = seen.len();
        seen.extend(replicas(&shards));
        if seen.len() > known || seen == before || shards.iter().any(|it| it.moving) {
            changed = Instant::now();
        }
        (changed.elapsed() >= CALM_TIME).then_some(())
    })?;
    let moved = seen.len() - before.len();
    let share = before.len() as f64 / size as f64;
    let ratio = moved as f64 / share;
    println!("join: node {size}: {moved} replicas moved / fair share of {share:.1}: {ratio:.2}");
    Ok(())
}
