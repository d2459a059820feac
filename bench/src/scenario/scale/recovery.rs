//! The `freeze`, `create` and `rebuild` benchmarks, which measure how long a four-node cluster
//! takes to make many shards available.

use super::SHARDS;
use super::observe::{self, CpuClock, KEYSPACE, POLL_INTERVAL};
use crate::harness::setup::Setup;
use crate::load::gap::send_signal;
use crate::load::run::block_on;
use client::Client;
use client::own::Shard;
use client::wire::{MemberListRequest, PutRequest};
use rustix::process::Signal;
use std::thread;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use xtask::Result;

const NODES: usize = 4;

/// The interval between puts during the two seconds after the signal. Puts do not wait for earlier
/// ones to complete.
const PUT_INTERVAL: Duration = Duration::from_millis(2);
const PUTS: u32 = 1000;
const ATTEMPTS_MAX: u32 = 100;

/// The number of shards for `rebuild`. With three replicas per shard, each of the four nodes holds
/// 800 replicas.
const REBUILT_SHARDS: usize = 1067;
const REPLACE_AFTER: Duration = Duration::from_secs(5);

/// Pauses a node and measures put latency. Like the etcd client, this client is not shard-aware and
/// does not use idempotent writes. It retries failed writes.
pub(super) fn freeze(setup: &Setup) -> Result {
    let cluster = observe::start(setup, NODES, "")?;
    observe::create_filled(&cluster, SHARDS)?;
    let (victim, others) = cluster.nodes.split_last().ok_or("the cluster has no nodes")?;
    let mut puts = block_on(async {
        let mut clients = Vec::new();
        for node in others {
            let client = observe::client_of(node)?.in_keyspace(KEYSPACE)?;
            client.send(MemberListRequest { linearizable: true }).await?;
            clients.push(client);
        }
        send_signal(victim.pid(), Signal::STOP)?;
        let start = Instant::now();
        let mut puts = JoinSet::new();
        for (number, client) in (0..PUTS).zip(clients.iter().cycle()) {
            let due = start + PUT_INTERVAL * number;
            tokio::time::sleep_until(due.into()).await;
            puts.spawn_local(put_until_done(client.clone(), number, due));
        }
        puts.join_all().await.into_iter().collect::<Result<Vec<_>>>()
    })?;
    puts.sort_unstable();
    let seconds = |percent: usize| {
        let at = (puts.len() * percent).div_ceil(100).saturating_sub(1);
        puts.get(at).map_or(f64::NAN, |(latency, _)| latency.as_secs_f64())
    };
    let repeated = puts.iter().filter(|(_, failures)| *failures > 0).count();
    println!(
        "freeze: {PUTS} puts, {repeated} retried after an error; p50 {:.2} s, max {:.2} s",
        seconds(50),
        seconds(100)
    );
    println!("freeze: p99 {:.2} s", seconds(99));
    Ok(())
}

/// Retries a put until it succeeds. Returns the time since `due` and the number of failed attempts.
async fn put_until_done(client: Client, number: u32, due: Instant) -> Result<(Duration, u32)> {
    let key = format!("freeze/{number}").into();
    let value = vec![b'v'; 256].into();
    let request = PutRequest { key, value, ..Default::default() };
    let mut failures = 0;
    while let Err(why) = client.send(request.clone()).await {
        failures += 1;
        if failures == ATTEMPTS_MAX {
            return Err(why.into());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok((due.elapsed(), failures))
}

/// Measures `keyspace create`, which returns once every shard has a leader.
pub(super) fn create(setup: &Setup) -> Result {
    let cluster = observe::start(setup, NODES, "")?;
    let start = Instant::now();
    let clock = CpuClock::start(cluster.pids())?;
    cluster.client(&format!("keyspace create {KEYSPACE} --shards {SHARDS}"))?;
    let seconds = start.elapsed().as_secs_f64();
    let cpu = clock.elapsed()?;
    println!("create: created {SHARDS} shards in {seconds:.2} s, using {cpu:.1?} of CPU time");
    Ok(())
}

pub(super) fn rebuild(setup: &Setup) -> Result {
    let cluster = observe::start(setup, NODES, &format!("--replace-after {REPLACE_AFTER:?}"))?;
    observe::create_filled(&cluster, REBUILT_SHARDS)?;
    let ids = observe::member_ids(&cluster)?;
    let (victim, id) = cluster.nodes.last().zip(ids.last()).ok_or("the cluster has no nodes")?;
    let is_lost = |shard: &Shard| shard.nodes.contains(id);
    let lost = observe::shards(&cluster)?.into_iter().filter(is_lost).count();
    send_signal(victim.pid(), Signal::KILL)?;
    thread::sleep(REPLACE_AFTER);
    let start = Instant::now();
    cluster.wait("restore its replicas", || {
        thread::sleep(POLL_INTERVAL);
        let shards = observe::shards(&cluster).ok()?;
        shards.iter().all(|it| !it.moving && !is_lost(it)).then_some(())
    })?;
    let seconds = start.elapsed().as_secs_f64();
    println!("rebuild: rebuilt {lost} replicas in {seconds:.2} s after --replace-after expired");
    Ok(())
}
