//! Measures what the costliest requests of ZooKeeper's and Consul's users do to an etcd client of the same cluster.
//!
//! The etcd client sends puts and linearizable gets at a fixed rate, first alone and then beside each load in turn.

use crate::harness::cluster::{Cluster, System, mean_mib, peak_memory};
use crate::harness::setup::Setup;
use crate::load::plain::call::Call;
use crate::load::plain::closed::{Outcomes, flood, for_each_key, hold};
use crate::load::plain::{http, zookeeper};
use crate::load::plan::Plan;
use crate::load::stats::report::Report;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use xtask::Result;

/// The children of one znode, the other znodes, and Consul's keys.
const ROWS: u64 = 50_000;
/// The instances of one service on one node of Consul's catalog.
const INSTANCES: u64 = 20_000;
/// The first of the znodes and keys that get the largest values.
const FIRST_LARGE: u64 = 80_000_000;
const LARGE_KEYS: u64 = zookeeper::BATCH;
const ZNODE_BYTES_MAX: usize = 1_000_000;
const CONSUL_VALUE_BYTES_MAX: usize = 512 << 10;
/// The most that the server accepts.
const SETS_IN_MULTI: u64 = 8192;
const OPERATIONS_IN_TXN: usize = 128;
/// The sessions that watch one znode during `zk-events`.
const WATCHERS: usize = 600;

const EVENTS: &str = "zk-events";
const UNDONE: &str = "consul-undone";
const WATCHED: u64 = ROWS - 1;

/// The position of an API's listener among those of a node.
#[derive(Clone, Copy)]
enum Api {
    ZooKeeper,
    Consul,
}

struct Load {
    name: &'static str,
    api: Api,
    call: fn() -> Call,
}

const LOADS: [Load; 10] = [
    Load { name: "zk-children", api: Api::ZooKeeper, call: || zookeeper::children(ROWS) },
    Load { name: "zk-multi", api: Api::ZooKeeper, call: || zookeeper::set_many(0..SETS_IN_MULTI) },
    Load { name: EVENTS, api: Api::ZooKeeper, call: || zookeeper::set_many([WATCHED; 2000]) },
    Load { name: "zk-large-set", api: Api::ZooKeeper, call: set_large_znode },
    Load {
        name: "zk-multi-read",
        api: Api::ZooKeeper,
        call: || zookeeper::get_repeatedly(FIRST_LARGE, 30),
    },
    Load { name: "consul-txn", api: Api::Consul, call: toggle_node_check },
    Load { name: UNDONE, api: Api::Consul, call: delete_and_fail },
    Load {
        name: "consul-catalog",
        api: Api::Consul,
        call: || http::custom("GET", "/v1/health/service/web", |_| String::new()),
    },
    Load {
        name: "consul-keys",
        api: Api::Consul,
        call: || http::custom("GET", "/v1/kv/?keys", |_| String::new()),
    },
    Load {
        name: "consul-large-put",
        api: Api::Consul,
        call: || http::put(CONSUL_VALUE_BYTES_MAX).shifted(FIRST_LARGE),
    },
];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The loads to run [default: all]
    #[arg(value_parser = LOADS.map(|load| load.name))]
    loads: Vec<String>,
    /// Duration of each load
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Connections of the load, spread over the nodes
    #[arg(long, default_value_t = 12)]
    conns: usize,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let timeout = format!("--zookeeper-max-session-timeout {}", zookeeper::SESSION_TIMEOUT_MS);
    let listeners = ["--listen-zookeeper-urls=tcp", "--listen-consul-urls=http"];
    let cluster = Cluster::launch(setup, System::Trimaran, &timeout, &listeners)?;
    eprintln!("writing the data");
    fill(&cluster)?;
    let client = |seconds| {
        cluster
            .load(&format!("mixed --rate 200 --conns 1 --keys 1000 --preload --seconds {seconds}"))
    };
    let idle = client(args.seconds)?;
    let earlier_leaders = leader_events(&cluster)?;
    println!("| load | its requests/s | of which failed | p50, ms | p99, ms | p99 / idle | MiB |");
    println!("|---|---:|---:|---:|---:|---:|---:|");
    println!("| none | | | {} | |", latencies(&idle, &idle));
    let mut errors = idle.errors;
    let is_named =
        |load: &&Load| args.loads.is_empty() || args.loads.iter().any(|it| it == load.name);
    for load in LOADS.iter().filter(is_named) {
        let plan = plan(&cluster, load.api, args.conns, LARGE_KEYS)?;
        let flooded = || beside(&plan, &(load.call)(), || client(args.seconds));
        let measure =
            || if load.name == EVENTS { with_watchers(&cluster, flooded) } else { flooded() };
        let (measured, peaks) = peak_memory(&cluster.pids(), measure);
        let (report, Outcomes { served, failed }) = measured?;
        let rate = |count: u64| count as f64 / args.seconds as f64;
        println!(
            "| {} | {:.1} | {:.1} | {} | {:.0} |",
            load.name,
            rate(served + failed),
            rate(failed),
            latencies(&report, &idle),
            mean_mib(&peaks),
        );
        errors += report.errors;
        if served == 0 && load.name != UNDONE {
            return Err(format!("no request of {} was served", load.name).into());
        }
    }
    let new_leaders = leader_events(&cluster)?.difference(&earlier_leaders).count();
    println!(
        "\nfailed requests of the etcd client: {errors}\nreports of a new leader: {new_leaders}"
    );
    if errors > 0 || new_leaders > 0 {
        return Err(format!("the cluster was not steady\n{}", cluster.log_tails()).into());
    }
    Ok(())
}

/// Runs `client` while another thread floods the cluster.
fn beside(
    plan: &Plan,
    call: &Call,
    client: impl FnOnce() -> Result<Report>,
) -> Result<(Report, Outcomes)> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let load = scope.spawn(|| flood(plan, call, &is_over).map_err(|error| error.to_string()));
        let report = client();
        is_over.store(true, Ordering::Relaxed);
        Ok((report?, load.join().map_err(|_| "the load has panicked")??))
    })
}

/// Runs `work` while many sessions have a persistent watch on one znode that they may not read. Each change is checked for
/// each of them, but they get no event, and so are not closed for being slow.
fn with_watchers<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T> + Send) -> Result<T>
where
    T: Send,
{
    for_each_key(&plan(cluster, Api::ZooKeeper, 1, 1)?, &zookeeper::forbid_reading(WATCHED))?;
    let watchers = plan(cluster, Api::ZooKeeper, WATCHERS, WATCHERS as u64)?;
    // `work` needs a runtime of its own, and so another thread.
    hold(&watchers, &zookeeper::add_watch(WATCHED), || {
        let work = || work().map_err(|error| error.to_string());
        Ok(thread::scope(|scope| scope.spawn(work).join())
            .map_err(|_| "the load has panicked")??)
    })
}

fn latencies(report: &Report, idle: &Report) -> String {
    let latency = report.latency_us;
    let ratio = latency.p99 / idle.latency_us.p99;
    format!("{:.1} | {:.1} | {ratio:.1}", latency.p50 / 1e3, latency.p99 / 1e3)
}

/// What the members have reported about new leaders of any group.
fn leader_events(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let events = cluster.client("events --code leader --limit 0 -w json")?;
    let events: BTreeSet<_> = events.lines().map(String::from).collect();
    Ok(Some(events).filter(|it| !it.is_empty()).ok_or("the members report no leader")?)
}

fn plan(cluster: &Cluster, api: Api, conns: usize, keys: u64) -> Result<Plan> {
    let mut plan =
        Plan::from_args(&format!("put --clients {conns} --conns {conns} --keys {keys}"))?;
    plan.endpoints = cluster.nodes.iter().map(|node| node.address(api as usize)).collect();
    Ok(plan)
}

fn fill(cluster: &Cluster) -> Result {
    let send = |api, count, call| for_each_key(&plan(cluster, api, 12, count)?, &call);
    cluster.wait("serve ZooKeeper", || send(Api::ZooKeeper, 12, zookeeper::sync()).ok())?;
    cluster.wait("serve Consul", || send(Api::Consul, 12, http::put(8)).ok())?;
    let batches = ROWS / zookeeper::BATCH;
    send(Api::ZooKeeper, batches, zookeeper::create_batch("", 8))?;
    send(Api::ZooKeeper, batches, zookeeper::create_batch(zookeeper::PARENT, 8))?;
    send(
        Api::ZooKeeper,
        1,
        zookeeper::create_batch("", 8).shifted(FIRST_LARGE / zookeeper::BATCH),
    )?;
    send(Api::ZooKeeper, 1, set_large_znode())?;
    send(Api::Consul, ROWS / http::BATCH, http::put_batch(8))?;
    let instance = |number| {
        let service = json!({ "ID": format!("web-{number}"), "Service": "web", "Port": 8080 });
        json!({ "Node": "host", "Address": "10.0.0.1", "Service": service }).to_string()
    };
    send(Api::Consul, INSTANCES, http::custom("PUT", "/v1/catalog/register", instance))
}

fn set_large_znode() -> Call {
    zookeeper::set(ZNODE_BYTES_MAX).shifted(FIRST_LARGE)
}

/// A transaction that keeps changing a check of the node that has all instances.
fn toggle_node_check() -> Call {
    let set = |status| {
        let check = json!({ "Node": "host", "CheckID": "disk", "Name": "disk", "Status": status });
        json!({ "Check": { "Verb": "set", "Check": check } })
    };
    let statuses = ["passing", "critical"].into_iter().cycle().take(OPERATIONS_IN_TXN);
    let body = Value::from_iter(statuses.map(set)).to_string();
    http::custom("PUT", "/v1/txn", move |_| body.clone())
}

/// A transaction that deletes all keys, and is then undone.
fn delete_and_fail() -> Call {
    let op = |verb, key| json!({ "KV": { "Verb": verb, "Key": key } });
    let body = json!([op("delete-tree", "bench/"), op("get", "missing")]).to_string();
    http::custom("PUT", "/v1/txn", move |_| body.clone())
}
