//! Measures how long an event takes when every watch has keys of its own, for Trimaran and etcd.
//!
//! Each workload runs on a fresh cluster of three nodes, with the writer and the watches at the leader. `relay` compares
//! watches at a member that does not hold their shard with watches at members that do.

use crate::harness::cluster::{self, Cluster, System};
use crate::harness::dev::Dev;
use crate::harness::results::{Target, median, rotated};
use crate::harness::setup::Setup;
use crate::load::run::block_on;
use crate::load::stats::cpu;
use crate::load::watchers::stream::{WatchStream, prefix};
use client::Client;
use client::wire::{PutRequest, WatchCreateRequest};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{sleep, sleep_until, timeout};
use xtask::Result;

const KEYS: usize = 100_000;
const PUTS_PER_SECOND: u64 = 100;
const PREFIXES: usize = 10_000;
const PREFIX_PUTS: usize = 1000;
/// The history of the third workload: its revisions, its keys, and how many of these are watched.
const REVISIONS: usize = 50_000;
const HISTORY_KEYS: usize = 1000;
const HISTORY_WATCHES: usize = 200;

/// The watches are spread over this many connections, with one stream each.
const STREAMS: usize = 16;
/// A run fails if no confirmation or event comes for this long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Named figures in milliseconds; lower is better.
type Figures = Vec<(&'static str, f64)>;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only this workload
    #[arg(value_enum)]
    only: Option<Workload>,
    /// Number of runs of each system
    #[arg(long, default_value_t = 5)]
    pairs: usize,
    /// Duration of the workload `keys`
    #[arg(long, default_value_t = 6)]
    seconds: u64,
}

#[derive(clap::Args)]
pub(crate) struct RelayArgs {
    /// Number of watches, each on a key of its own
    #[arg(long, default_value_t = 10_000)]
    watches: usize,
    /// Number of runs at each member
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each run
    #[arg(long, default_value_t = 6)]
    seconds: u64,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Workload {
    Keys,
    Prefixes,
    History,
}

const WORKLOADS: [(Workload, &str); 3] = [
    (Workload::Keys, "100,000 watches on different keys, 100 puts per second"),
    (Workload::Prefixes, "10,000 watched prefixes, one put at a time"),
    (Workload::History, "200 watches of one key each that start 50,000 revisions back"),
];

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    for (workload, title) in WORKLOADS {
        if args.only.is_some_and(|only| only != workload) {
            continue;
        }
        println!("{title}");
        let mut runs: BTreeMap<&str, (Vec<f64>, Vec<f64>)> = BTreeMap::new();
        for round in 0..args.pairs {
            for &system in rotated(&[System::Trimaran, System::Etcd], round) {
                let figures = measure(&Cluster::start(setup, system)?, workload, args.seconds)?;
                println!("  {} of {}, {}: {figures:.2?}", round + 1, args.pairs, system.name());
                for (name, value) in figures {
                    let (ours, etcd) = runs.entry(name).or_default();
                    let values = if system == System::Etcd { etcd } else { ours };
                    values.push(value);
                }
            }
        }
        for (name, (ours, etcd)) in runs {
            let (ours, etcd) = (median(ours), median(etcd));
            println!("  median {name}: {ours:.2} ms, etcd {etcd:.2} ms: {:.2}x", ours / etcd);
        }
    }
    Ok(())
}

/// Four members, three of which hold the one shard. The puts go to its leader.
pub(crate) fn relay(setup: &Setup, args: &RelayArgs) -> Result {
    const KEYSPACE: &str = "watched";
    let dev = Dev::start(setup, "relay", "--direct -n 4")?;
    let nodes = dev.nodes()?;
    let any = &nodes.first().ok_or("no node runs")?.endpoint;
    cluster::client(&dev.trimaran, any, &format!("keyspace create {KEYSPACE} --shards 1"))?;
    let shards = cluster::client(&dev.trimaran, any, &format!("shard ls {KEYSPACE} -w json"))?;
    let is_in = |field: &str, name: &str| {
        let value = shards.split(&format!("\"{field}\":\"")).nth(1);
        value.and_then(|it| it.split('"').next()).is_some_and(|it| it.contains(name))
    };
    let member = |role| {
        let node =
            nodes.iter().find(|it| (is_in("nodes", &it.name), is_in("leader", &it.name)) == role);
        node.map(|it| &*it.endpoint).ok_or_else(|| format!("no such member in {shards}"))
    };
    let (leader, pids) = (member((true, true))?, nodes.iter().map(|it| it.pid).collect::<Vec<_>>());
    let members = [
        ("leader", leader),
        ("follower", member((true, false))?),
        ("relay", member((false, false))?),
    ];
    let mut runs: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    for round in 0..args.rounds {
        for &(role, endpoint) in rotated(&members, round) {
            let figures = block_on(async {
                let client = Client::new([leader])?.in_keyspace(KEYSPACE)?.plain();
                keys(&client, (endpoint, Some(KEYSPACE)), args.watches, &pids, args.seconds).await
            })?;
            println!("  {} of {}, at the {role}: {figures:.2?}", round + 1, args.rounds);
            figures
                .into_iter()
                .for_each(|(name, it)| runs.entry((name, role)).or_default().push(it));
        }
    }
    for name in ["p50", "p99"] {
        let [leader, follower, relay] =
            members.map(|(role, _)| median(runs.remove(&(name, role)).unwrap_or_default()));
        println!(
            "median {name}: leader {leader:.2} ms, follower {follower:.2} ms, relay {relay:.2} ms"
        );
        println!("  relay / leader: {}", Target::AtMost(2.0).verdict(relay / leader));
    }
    Ok(())
}

fn measure(cluster: &Cluster, workload: Workload, seconds: u64) -> Result<Figures> {
    let endpoint = &cluster.leader()?.endpoint;
    block_on(async {
        let client = Client::new([endpoint])?.plain();
        match workload {
            Workload::Keys => keys(&client, (endpoint, None), KEYS, &cluster.pids(), seconds).await,
            Workload::Prefixes => prefixes(&client, endpoint).await,
            Workload::History => history(&client, endpoint).await,
        }
    })
}

/// An open loop: a put starts on time whether or not the last event has come.
async fn keys(
    client: &Client,
    (endpoint, keyspace): (&str, Option<&str>),
    keys: usize,
    pids: &[u32],
    seconds: u64,
) -> Result<Figures> {
    let watches =
        (0..keys).map(|at| WatchCreateRequest { key: key(at).into(), ..Default::default() });
    let mut events = Events::open(endpoint, keyspace, watches.collect()).await?;
    events.confirmed(client).await?;
    let (count, before) = (seconds * PUTS_PER_SECOND, cpu::used(pids)?);
    let (begun, mut puts) = (tokio::time::Instant::now(), JoinSet::new());
    for at in 0..count {
        sleep_until(begun + Duration::from_millis(at * 1000 / PUTS_PER_SECOND)).await;
        let (client, sent) = (client.clone(), Instant::now());
        puts.spawn_local(
            async move { Ok((put(&client, key(spread(at as usize, keys))).await?, sent)) },
        );
    }
    let mut sent = puts.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    let mut received = events.take(sent.len()).await?;
    let cpu = cpu::used(pids)? - before;
    sent.sort_unstable();
    received.sort_unstable();
    if !sent.iter().map(|it| it.0).eq(received.iter().map(|it| it.0)) {
        return Err("the events are not those of the puts".into());
    }
    let times = sent.iter().zip(&received).map(|(sent, received)| millis(received.1 - sent.1));
    let mut figures = latencies(times.collect());
    figures.push(("CPU of the servers per put", millis(cpu) / count as f64));
    Ok(figures)
}

async fn prefixes(client: &Client, endpoint: &str) -> Result<Figures> {
    let watches = (0..PREFIXES).map(|at| prefix(format!("{}/", key(at)).as_bytes()));
    let mut events = Events::open(endpoint, None, watches.collect()).await?;
    events.confirmed(client).await?;
    let mut times = Vec::new();
    for at in 0..PREFIX_PUTS {
        let sent = Instant::now();
        let revision = put(client, format!("{}/leaf", key(spread(at, PREFIXES)))).await?;
        match events.take(1).await?[..] {
            [(event, received)] if event == revision => times.push(millis(received - sent)),
            _ => return Err("the event is not that of the put".into()),
        }
    }
    Ok(latencies(times))
}

async fn history(client: &Client, endpoint: &str) -> Result<Figures> {
    const WRITERS: usize = 100;
    let start_revision = put(client, "start".into()).await? + 1;
    let mut writers = JoinSet::new();
    for first in 0..WRITERS {
        let client = client.clone();
        writers.spawn_local(async move {
            for at in (first..REVISIONS).step_by(WRITERS) {
                put(&client, key(at % HISTORY_KEYS)).await?;
            }
            Ok(())
        });
    }
    writers.join_all().await.into_iter().collect::<Result>()?;
    sleep(Duration::from_secs(1)).await;
    let watch =
        |at| WatchCreateRequest { key: key(at).into(), start_revision, ..Default::default() };
    let begun = Instant::now();
    let mut events =
        Events::open(endpoint, None, (0..HISTORY_WATCHES).map(watch).collect()).await?;
    events.take(HISTORY_WATCHES * REVISIONS / HISTORY_KEYS).await?;
    Ok(vec![("time until the last event", millis(begun.elapsed()))])
}

/// The responses of all watch streams.
struct Events {
    watches: usize,
    created: mpsc::UnboundedReceiver<()>,
    /// The revision of each event, and when it came.
    received: mpsc::UnboundedReceiver<(i64, Instant)>,
}

impl Events {
    async fn open(
        endpoint: &str,
        keyspace: Option<&str>,
        watches: Vec<WatchCreateRequest>,
    ) -> Result<Self> {
        let (on_created, created) = mpsc::unbounded_channel();
        let (on_event, received) = mpsc::unbounded_channel();
        for share in watches.chunks(watches.len().div_ceil(STREAMS)) {
            let mut stream = WatchStream::create(endpoint, keyspace, share.to_vec()).await?;
            let (on_created, on_event) = (on_created.clone(), on_event.clone());
            spawn_local(async move {
                while let Some(response) = stream.next().await.ok().filter(|it| !it.canceled) {
                    let now = Instant::now();
                    if response.created {
                        let _ = on_created.send(());
                    }
                    for kv in response.events.into_iter().filter_map(|event| event.kv) {
                        let _ = on_event.send((kv.mod_revision, now));
                    }
                }
            });
        }
        Ok(Self { watches: watches.len(), created, received })
    }

    /// Waits until all watches are confirmed, the writer is connected and the servers have settled.
    async fn confirmed(&mut self, client: &Client) -> Result {
        take(&mut self.created, self.watches).await?;
        put(client, "start".into()).await?;
        sleep(Duration::from_secs(2)).await;
        Ok(())
    }

    async fn take(&mut self, count: usize) -> Result<Vec<(i64, Instant)>> {
        take(&mut self.received, count).await
    }
}

async fn take<T>(from: &mut mpsc::UnboundedReceiver<T>, count: usize) -> Result<Vec<T>> {
    let mut all = Vec::new();
    while all.len() < count {
        let next = timeout(TIMEOUT, from.recv()).await.ok().flatten();
        all.push(next.ok_or_else(|| format!("only {} of {count} responses came", all.len()))?);
    }
    Ok(all)
}

/// Writes 256 bytes and returns the revision.
async fn put(client: &Client, key: String) -> Result<i64> {
    let put = PutRequest { key: key.into(), value: vec![b'v'; 256].into(), ..Default::default() };
    Ok(client.send_put(put).await?.header.unwrap_or_default().revision)
}

fn key(number: usize) -> String {
    format!("/bench/watched/{number:06}")
}

/// Spreads successive numbers over `0..count`.
const fn spread(number: usize, count: usize) -> usize {
    number * 7919 % count
}

fn latencies(mut times: Vec<f64>) -> Figures {
    vec![("p50", percentile(&mut times, 50)), ("p99", percentile(&mut times, 99))]
}

fn percentile(values: &mut [f64], percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() * percent / 100).copied().unwrap_or(f64::NAN)
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
