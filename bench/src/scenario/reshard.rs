//! Measures how changing a keyspace's shards or protocol affects a client that keeps writing to it.
//!
//! The puts are sent on a fixed schedule, and each is timed from its scheduled start. A pause
//! therefore shows in full, even though it also holds up the puts that follow.

use crate::harness::cluster::client;
use crate::harness::dev::Dev;
use crate::harness::setup::Setup;
use base::prng::Prng;
use bytes::Bytes;
use client::Client;
use client::wire::{LeaseGrantRequest, PutRequest};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use std::time::{Duration, Instant};
use xtask::Result;

const KEYSPACE: &str = "large";
/// The changes of one round. They lead back to the initial two Raft shards.
const CHANGES: [&str; 5] =
    ["--shards=8", "--shards=2", "--protocol=zab", "--protocol=paxos", "--protocol=raft"];
const PUT_INTERVAL: Duration = Duration::from_millis(1);
const PUT_VALUE: &[u8] = &[b'x'; 256];
/// The number of distinct keys that the measured puts write, in addition to the initial ones.
const PUT_KEYS: u64 = 100_000;
/// How long the puts run unmeasured, while the cluster cleans up after the previous change.
const WARM_UP: Duration = Duration::from_secs(3);
/// How long the puts then run before each change, to get a baseline.
const BASELINE: Duration = Duration::from_secs(2);
const LEASE_TTL_SECONDS: i64 = 86_400;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of keys in the keyspace
    #[arg(long, default_value_t = 500_000)]
    keys: u64,
    /// Size of each of their values
    #[arg(long, default_value_t = 256, value_name = "BYTES")]
    val_size: usize,
    /// Number of those keys that have a lease of their own
    #[arg(long, default_value_t = 0)]
    leases: u64,
    /// Number of times to run each change
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

struct Put {
    scheduled_at: Instant,
    latency: Duration,
    has_failed: bool,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let dev = Dev::start(setup, "reshard", "--direct --with quota-backend-bytes=17179869184")?;
    let endpoints: Vec<String> = dev.nodes()?.into_iter().map(|it| it.endpoint).collect();
    let cli = |line: &str| client(&dev.trimaran, &endpoints.join(","), line);
    cli(&format!("keyspace create {KEYSPACE} --shards 2"))?;

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let _entered = runtime.enter();
    let mut clients = Vec::new();
    for endpoint in &endpoints {
        let builder = Client::builder([endpoint]).timeout(Duration::from_secs(60));
        clients.push(builder.keyspace(KEYSPACE).build()?.plain());
    }
    runtime.block_on(fill(&clients, args))?;

    println!("| change | took | p99 before | p99 during | slowest put | failed | result |");
    println!("|---|---|---|---|---|---|---|");
    for change in CHANGES.repeat(args.rounds) {
        let began_at = Instant::now() + WARM_UP + BASELINE;
        let (puts, output) = put_during(&runtime, &clients, || {
            std::thread::sleep(WARM_UP + BASELINE);
            cli(&format!("keyspace set {KEYSPACE} --yes {change}"))
        })?;
        let took = began_at.elapsed();
        let failed = puts.iter().filter(|it| it.has_failed).count();
        let (_, puts) =
            puts.split_at(puts.partition_point(|it| it.scheduled_at < began_at - BASELINE));
        let output = output.unwrap_or_else(|why| why.to_string());
        let (before, during) = puts.split_at(puts.partition_point(|it| it.scheduled_at < began_at));
        println!(
            "| `{change}` | {took:.1?} | {:.1?} | {:.1?} | {:.1?} | {failed} | {} |",
            quantile(before, 99),
            quantile(during, 99),
            quantile(during, 100),
            output.lines().last().unwrap_or_default()
        );
    }
    Ok(())
}

async fn fill(clients: &[Client], args: &Args) -> Result {
    let mut random = Prng::new(1);
    let value: Bytes = (0..args.val_size).map(|_| random.below(256) as u8).collect();
    let value = &value;
    let writers = ((16 << 20) / args.val_size.max(1)).clamp(1, 256);
    let write = async |(number, client): (u64, &Client)| -> Result {
        let mut lease = 0;
        if number < args.leases {
            lease = client.send(LeaseGrantRequest { ttl: LEASE_TTL_SECONDS, id: 0 }).await?.id;
        }
        let key = format!("data/{number:010}").into();
        client.send(PutRequest { key, value: value.clone(), lease, ..Default::default() }).await?;
        Ok(())
    };
    let writes = stream::iter((0..args.keys).zip(clients.iter().cycle()));
    writes.map(Ok).try_for_each_concurrent(writers, write).await
}

/// Sends puts for as long as `work` runs. Returns them in the order of their schedule, along with
/// the result of `work`.
fn put_during<T: Send>(
    runtime: &tokio::runtime::Runtime,
    clients: &[Client],
    work: impl FnOnce() -> T + Send,
) -> Result<(Vec<Put>, T)> {
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        let mut random = Prng::new(2);
        let mut scheduled_at = Instant::now();
        let mut tasks = Vec::new();
        for client in clients.iter().cycle().take_while(|_| !worker.is_finished()) {
            scheduled_at += PUT_INTERVAL;
            std::thread::sleep(scheduled_at.saturating_duration_since(Instant::now()));
            let key = format!("busy/{:010}", random.below(PUT_KEYS)).into();
            let request = PutRequest { key, value: PUT_VALUE.into(), ..Default::default() };
            let client = client.clone();
            tasks.push(runtime.spawn(async move {
                let has_failed = client.send(request).await.is_err();
                Put { scheduled_at, latency: scheduled_at.elapsed(), has_failed }
            }));
        }
        let puts = runtime.block_on(futures_util::future::try_join_all(tasks))?;
        Ok((puts, worker.join().map_err(|_| "the change panicked")?))
    })
}

fn quantile(puts: &[Put], percent: usize) -> Duration {
    let mut latencies: Vec<Duration> = puts.iter().map(|it| it.latency).collect();
    latencies.sort_unstable();
    latencies.get(latencies.len().saturating_sub(1) * percent / 100).copied().unwrap_or_default()
}
