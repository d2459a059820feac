//! A typical mixed workload.
//!
//! It consists of puts, reads, watches, leases, locks, transactions, compactions, snapshots,
//! short-lived keyspaces, ZooKeeper sessions and Consul services. Clients continue after errors,
//! because the test kills nodes.

use super::other_apis;
use crate::harness::Cluster;
use client::own::{CreateKeyspaceRequest, ListKeyspacesRequest, RemoveKeyspaceRequest};
use client::wire::request_op::Request;
use client::wire::{
    CompactionRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use client::{Client, Error};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{sleep, timeout};

const KEYS: u64 = 500;
/// The number of operations after which a client disconnects and is replaced by a new one.
const OPERATIONS_EACH: u64 = 100;
/// The name prefix of the keyspaces that this test creates.
const TEMPORARY_PREFIX: &str = "passing-";

/// The kinds of operations, each with the pause that follows it.
const WORK: [(&str, u64); 11] = [
    ("put", 5),
    ("read", 5),
    ("watch", 100),
    ("lease", 50),
    ("lock", 50),
    ("transaction", 20),
    ("compaction", 1000),
    ("snapshot", 1000),
    ("keyspace", 500),
    ("session", 50),
    ("service", 50),
];

/// State shared by all clients.
#[derive(Debug, Default)]
pub(crate) struct Mix {
    endpoints: Vec<String>,
    /// The ZooKeeper, Consul and DNS ports of all nodes.
    ports: [Vec<u16>; 3],
    stop: AtomicBool,
    done: Mutex<BTreeMap<&'static str, u64>>,
    /// The put latencies since the last sample, in milliseconds.
    latencies: Mutex<Vec<f64>>,
}

impl Mix {
    /// Starts the workload.
    pub(crate) fn start(runtime: &Runtime, cluster: &Cluster) -> (Arc<Self>, Vec<JoinHandle<()>>) {
        let ports = ["zookeeper", "consul", "dns"].map(|api| cluster.ports(api));
        let mix = Arc::new(Self { endpoints: cluster.endpoints(), ports, ..Self::default() });
        let tasks = WORK.iter().map(|(name, pause_ms)| {
            runtime.spawn(work(Arc::clone(&mix), name, Duration::from_millis(*pause_ms)))
        });
        let tasks = tasks.collect();
        (mix, tasks)
    }

    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Returns the number of successful operations of each kind.
    pub(crate) fn done(&self) -> Vec<(&'static str, u64)> {
        let done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
        WORK.iter().map(|(name, _)| (*name, done.get(name).copied().unwrap_or_default())).collect()
    }

    pub(crate) fn take_latencies(&self) -> Vec<f64> {
        std::mem::take(&mut *self.latencies.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn work(mix: Arc<Mix>, name: &'static str, pause: Duration) {
    let connect = || Client::new(&mix.endpoints).expect("valid endpoints");
    let mut client = connect();
    for number in 0u64.. {
        if mix.stop.load(Ordering::Relaxed) {
            return;
        }
        if number % OPERATIONS_EACH == OPERATIONS_EACH - 1 {
            client = connect();
        }
        let begun = Instant::now();
        let [zookeeper, consul, dns] = mix.ports.each_ref().map(|ports| {
            ports.get(number as usize % ports.len()).copied().expect("a port for each node")
        });
        let is_done = match name {
            "session" => block_in_place(|| other_apis::session(zookeeper, number)).is_some(),
            "service" => block_in_place(|| other_apis::service(consul, dns, number)).is_some(),
            _ => operate(&client, name, number).await.is_ok(),
        };
        if is_done {
            *mix.done.lock().unwrap_or_else(PoisonError::into_inner).entry(name).or_default() += 1;
            if name == "put" {
                let took = begun.elapsed().as_secs_f64() * 1000.0;
                mix.latencies.lock().unwrap_or_else(PoisonError::into_inner).push(took);
            }
        }
        sleep(pause).await;
    }
}

async fn operate(client: &Client, name: &str, number: u64) -> Result<(), Error> {
    match name {
        "put" => client.send(put(number, 0)).await.map(drop),
        "read" => read(client, number).await,
        "watch" => watch(client).await,
        "lease" => lease(client, number).await,
        "lock" => lock(client).await,
        "transaction" => transaction(client, number).await,
        "compaction" => compact(client).await,
        "snapshot" => snapshot(client).await,
        _ => keyspace(client, number).await,
    }
}

fn put(number: u64, lease: i64) -> PutRequest {
    let key = format!("key/{}", number * 7 % KEYS).into();
    let value = vec![b'v'; 100 + (number % 20) as usize * 100].into();
    PutRequest { key, value, lease, ..PutRequest::default() }
}

async fn read(client: &Client, number: u64) -> Result<(), Error> {
    let key = "key/".into();
    let range_end = "key0".into();
    let serializable = number.is_multiple_of(2);
    let request =
        RangeRequest { key, range_end, limit: 20, serializable, ..RangeRequest::default() };
    client.send(request).await.map(drop)
}

async fn watch(client: &Client) -> Result<(), Error> {
    let key = "key/".into();
    let range_end = "key0".into();
    let mut watch = client.send_watch(WatchCreateRequest { key, range_end, ..Default::default() });
    for _ in 0..50 {
        match timeout(Duration::from_secs(2), watch.next()).await {
            Ok(response) => drop(response?),
            Err(_) => break,
        }
    }
    Ok(())
}

/// Grants a lease. Half of the leases are revoked, and the other half expire.
async fn lease(client: &Client, number: u64) -> Result<(), Error> {
    let id = client.send(LeaseGrantRequest { ttl: 2, id: 0 }).await?.id;
    client.send(PutRequest { key: format!("lease/{id}").into(), ..put(number, id) }).await?;
    client.send(LeaseKeepAliveRequest { id }).await?;
    if number.is_multiple_of(2) {
        client.send(LeaseRevokeRequest { id }).await?;
    }
    Ok(())
}

async fn lock(client: &Client) -> Result<(), Error> {
    client.lock("lock").ttl(Duration::from_secs(2)).await?.release().await
}

async fn transaction(client: &Client, number: u64) -> Result<(), Error> {
    let put = |number| RequestOp { request: Some(Request::RequestPut(put(number, 0))) };
    let success = vec![put(number), put(number + 1)];
    client.send(TxnRequest { success, ..TxnRequest::default() }).await.map(drop)
}

/// Compacts all history except roughly the last second.
async fn compact(client: &Client) -> Result<(), Error> {
    let found = client.send(RangeRequest { key: "key/0".into(), ..Default::default() }).await?;
    sleep(Duration::from_secs(1)).await;
    let revision = found.header.map_or(0, |header| header.revision);
    client.send(CompactionRequest { revision, physical: false }).await.map(drop)
}

async fn snapshot(client: &Client) -> Result<(), Error> {
    let mut snapshot = client.snapshot(1, true).await?;
    while snapshot.next().await?.is_some() {}
    Ok(())
}

/// Creates and uses a keyspace, and then deletes all test keyspaces. An earlier attempt with an
/// unknown outcome may have left one behind.
async fn keyspace(client: &Client, number: u64) -> Result<(), Error> {
    let name = format!("{TEMPORARY_PREFIX}{number}");
    let request = CreateKeyspaceRequest { name: name.clone(), shards: 8, ..Default::default() };
    let made = client.send(request).await;
    let used = match &made {
        Ok(_) => client.in_keyspace(&name)?.send(put(number, 0)).await.map(drop),
        Err(_) => Ok(()),
    };
    for keyspace in client
        .send(ListKeyspacesRequest { serializable: false, lock_lifetimes: false })
        .await?
        .keyspaces
    {
        if keyspace.name.starts_with(TEMPORARY_PREFIX) {
            client.send(RemoveKeyspaceRequest { name: keyspace.name.clone() }).await?;
        }
    }
    made.map(drop).and(used)
}
