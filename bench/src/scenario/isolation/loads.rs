//! Defines the most expensive ZooKeeper and Consul requests, and loads the data they operate on.

use crate::harness::cluster::Cluster;
use crate::load::plain::call::Call;
use crate::load::plain::closed::{for_each_key, hold};
use crate::load::plain::{http, zookeeper};
use crate::load::plan::Plan;
use serde_json::{Value, json};
use std::thread;
use xtask::Result;

/// The size of each data set: the children of one znode, the top-level znodes, and the Consul keys.
pub(super) const ROWS: u64 = 50_000;
/// The number of service instances registered on a single node in the Consul catalog.
const INSTANCES: u64 = 20_000;
/// The first key number for the znodes and keys that hold maximum-size values.
const FIRST_LARGE: u64 = 80_000_000;
pub(super) const LARGE_KEYS: u64 = zookeeper::BATCH;
const ZNODE_BYTES_MAX: usize = 1_000_000;
const CONSUL_VALUE_BYTES_MAX: usize = 512 << 10;
/// The maximum number of operations that the server accepts in one request.
const SETS_IN_MULTI: u64 = 8192;
const OPERATIONS_IN_TXN: usize = 128;
/// The number of sessions that watch the same znode during `zk-events`.
const WATCHERS: usize = 600;

pub(super) const EVENTS: &str = "zk-events";
pub(super) const UNDONE: &str = "consul-undone";
const WATCHED: u64 = ROWS - 1;

/// An API, numbered by the index of its listener on each node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    ZooKeeper,
    Consul,
}

pub(super) struct Load {
    pub(super) name: &'static str,
    pub(super) api: Api,
    pub(super) call: fn() -> Call,
}

pub(super) const LOADS: [Load; 10] = [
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

/// Runs `work` while many sessions hold a persistent watch on a znode that they are not allowed to
/// read. The server must check permissions for every session on every change. No events are
/// delivered, so the sessions are not closed as slow consumers.
pub(super) fn with_watchers<T>(
    cluster: &Cluster,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T>
where
    T: Send,
{
    for_each_key(&plan(cluster, Api::ZooKeeper, 1, 1)?, &zookeeper::forbid_reading(WATCHED))?;
    let watchers = plan(cluster, Api::ZooKeeper, WATCHERS, WATCHERS as u64)?;
    // `work` starts its own async runtime, so it must run on a separate thread.
    hold(&watchers, &zookeeper::add_watch(WATCHED), || {
        let work = || work().map_err(|error| error.to_string());
        Ok(thread::scope(|scope| scope.spawn(work).join())
            .map_err(|_| "the load thread panicked")??)
    })
}

pub(super) fn plan(cluster: &Cluster, api: Api, conns: usize, keys: u64) -> Result<Plan> {
    let mut plan =
        Plan::from_args(&format!("put --clients {conns} --conns {conns} --keys {keys}"))?;
    plan.endpoints = cluster.nodes.iter().map(|node| node.address(api as usize)).collect();
    Ok(plan)
}

/// Sends `call` once for each key number in `0..count`.
fn send(cluster: &Cluster, api: Api, count: u64, call: Call) -> Result {
    for_each_key(&plan(cluster, api, 12, count)?, &call)
}

pub(super) fn wait_until_serving(cluster: &Cluster) -> Result {
    cluster
        .wait("serve ZooKeeper", || send(cluster, Api::ZooKeeper, 12, zookeeper::sync()).ok())?;
    cluster.wait("serve Consul", || send(cluster, Api::Consul, 12, http::put(8)).ok())
}

pub(super) fn fill_zookeeper(cluster: &Cluster) -> Result {
    let batches = ROWS / zookeeper::BATCH;
    send(cluster, Api::ZooKeeper, batches, zookeeper::create_batch("", 8))?;
    send(cluster, Api::ZooKeeper, batches, zookeeper::create_batch(zookeeper::PARENT, 8))?;
    send(
        cluster,
        Api::ZooKeeper,
        1,
        zookeeper::create_batch("", 8).shifted(FIRST_LARGE / zookeeper::BATCH),
    )?;
    send(cluster, Api::ZooKeeper, 1, set_large_znode())
}

pub(super) fn fill_consul(cluster: &Cluster) -> Result {
    send(cluster, Api::Consul, ROWS / http::BATCH, http::put_batch(8))?;
    let instance = |number| {
        let service = json!({ "ID": format!("web-{number}"), "Service": "web", "Port": 8080 });
        json!({ "Node": "host", "Address": "10.0.0.1", "Service": service }).to_string()
    };
    send(cluster, Api::Consul, INSTANCES, http::custom("PUT", "/v1/catalog/register", instance))
}

fn set_large_znode() -> Call {
    zookeeper::set(ZNODE_BYTES_MAX).shifted(FIRST_LARGE)
}

/// Builds a transaction that repeatedly toggles a health check on the node that has all service
/// instances.
fn toggle_node_check() -> Call {
    let set = |status| {
        let check = json!({ "Node": "host", "CheckID": "disk", "Name": "disk", "Status": status });
        json!({ "Check": { "Verb": "set", "Check": check } })
    };
    let statuses = ["passing", "critical"].into_iter().cycle().take(OPERATIONS_IN_TXN);
    let body = Value::from_iter(statuses.map(set)).to_string();
    http::custom("PUT", "/v1/txn", move |_| body.clone())
}

/// Builds a transaction that deletes all keys and then fails, which forces a rollback.
fn delete_and_fail() -> Call {
    let op = |verb, key| json!({ "KV": { "Verb": verb, "Key": key } });
    let body = json!([op("delete-tree", "bench/"), op("get", "missing")]).to_string();
    http::custom("PUT", "/v1/txn", move |_| body.clone())
}
