//! The `put` and `range` benchmarks, which measure the total CPU time per request across all nodes.

use super::SHARDS;
use super::observe::{self, CpuClock, KEYSPACE};
use crate::harness::cluster::Cluster;
use crate::harness::results::{CPU, Results, median, rotated};
use crate::harness::setup::{LoadFlags, Setup};
use crate::load::run::block_on;
use client::Client;
use client::wire::RangeRequest;
use std::time::Duration;
use xtask::Result;

/// The interval between range reads. All CPU time in the interval is attributed to the read,
/// because it may wake up quiescent shards.
const RANGE_INTERVAL: Duration = Duration::from_millis(100);
const RANGES: usize = 21;

/// Compares keyspaces in the same cluster that differ only in their number of shards.
pub(super) fn put(setup: &Setup, load: &LoadFlags, rounds: usize) -> Result {
    let cluster = observe::start(setup, 3, "")?;
    let keyspaces = ["1", "64", "200"];
    for shards in keyspaces {
        cluster.client(&format!("keyspace create {shards} --shards {shards}"))?;
    }
    observe::settle(&cluster)?;
    let mut results = Results::default();
    for round in 0..rounds {
        for &keyspace in rotated(&keyspaces, round) {
            // The warm-up gives the shards from the previous run time to quiesce.
            let load = load.over(&format!("put --keyspace {keyspace} --warmup 2 --seconds 3"));
            results.add(keyspace, "put", cluster.load(&load)?);
        }
    }
    results.print("1");
    for shards in ["64", "200"] {
        let ratio = results.ratio(shards, "1", "put", CPU);
        println!("put: CPU, {shards} shards / 1 shard: {ratio:.2}");
    }
    Ok(())
}

/// Measures the CPU time of a range read. With three nodes, the receiving node hosts all shards.
/// With more, it must forward parts of the request.
pub(super) fn range(setup: &Setup, nodes: usize) -> Result {
    let cluster = observe::start(setup, nodes, "")?;
    observe::create_filled(&cluster, SHARDS)?;
    block_on(async {
        let client = observe::client_of(observe::first_node(&cluster)?)?.in_keyspace(KEYSPACE)?;
        let idle = median_cpu_ms(&cluster, async || Ok(())).await?;
        for (level, serializable) in [("serializable", true), ("linearizable", false)] {
            let ms =
                median_cpu_ms(&cluster, async || first_key(&client, serializable).await).await?;
            let net = ms - idle;
            println!(
                "range: limit 1, {SHARDS} shards, {nodes} nodes, {level}: {net:.2} ms of CPU time"
            );
        }
        Ok(())
    })
}

async fn first_key(client: &Client, serializable: bool) -> Result {
    let key = vec![0].into();
    let range_end = vec![0].into();
    let request = RangeRequest { key, range_end, limit: 1, serializable, ..Default::default() };
    let found = client.send(request).await?.kvs.len();
    if found == 1 {
        Ok(())
    } else {
        Err(format!("a range read with limit 1 returned {found} keys").into())
    }
}

/// Invokes `call` at the start of each interval, and returns the median CPU time per interval in
/// milliseconds.
async fn median_cpu_ms(cluster: &Cluster, call: impl AsyncFn() -> Result) -> Result<f64> {
    let mut all = Vec::new();
    for _ in 0..RANGES {
        let clock = CpuClock::start(cluster.pids())?;
        let end = tokio::time::sleep(RANGE_INTERVAL);
        call().await?;
        end.await;
        all.push(clock.elapsed()?.as_secs_f64() * 1e3);
    }
    Ok(median(all))
}
