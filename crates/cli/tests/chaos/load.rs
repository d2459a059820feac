//! Clients that check every read.
//!
//! Each client owns its keys and counts in them, so that every read can be judged at once: it
//! must see the number that was acknowledged last. A write whose outcome is unknown may still
//! take effect at any time, so its key is left alone until the end, and another one taken.

use crate::harness::{PATIENCE, wait_until};
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::sleep;

pub(crate) const NAME: &str = "orders";
const CLIENTS: u64 = 12;
const KEYS: u64 = 32;
/// What a client does at once between two pauses.
const BURST: u64 = 48;
/// Long runs are paced: it is the faults that are to be hard.
const PAUSE: Duration = Duration::from_millis(150);

/// What clients did, and where they find the nodes of the moment.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) stop: AtomicBool,
    /// Operations that ended well, in `default` and in the other keyspace.
    pub(crate) done: [AtomicU64; 2],
    pub(crate) unknown: AtomicU64,
    /// Not yet: nobody fails because the machine is slow.
    pub(crate) hurried: AtomicBool,
    pub(crate) endpoints: RwLock<Vec<String>>,
}

impl Shared {
    /// Waits until clients get on with both keyspaces.
    pub(crate) fn go_on(&self) {
        for done in &self.done {
            let enough = done.load(Ordering::Relaxed) + 200;
            wait_until("clients get on", || done.load(Ordering::Relaxed) >= enough);
        }
    }
}

/// The running clients.
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
    runtime: Runtime,
}

impl Load {
    pub(crate) fn start(shared: &Arc<Shared>) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let clients =
            (0..CLIENTS).map(|number| runtime.spawn(count(number, Arc::clone(shared)))).collect();
        Self { shared: Arc::clone(shared), clients, runtime }
    }

    /// Stops the clients, each of which reads all its keys once more.
    pub(crate) fn finish(self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            self.runtime.block_on(client).expect("no client saw anything wrong");
        }
    }
}

/// What a client knows of one of its keys.
#[derive(Clone, Copy, Default)]
struct Known {
    /// How many keys before this one were left alone.
    generation: u64,
    /// The number that is there.
    value: u64,
}

/// Counts in its keys, and looks at them.
async fn count(number: u64, shared: Arc<Shared>) {
    let mut known = BTreeMap::<(usize, u64), Known>::new();
    // The last acknowledged number of every key that was ever used.
    let mut acknowledged = BTreeMap::<(usize, String), u64>::new();
    for turn in 0u64.. {
        let endpoints = shared.endpoints.read().expect("nobody panics here").clone();
        let hurried = shared.hurried.load(Ordering::Relaxed);
        let timeout = if hurried { Duration::from_secs(5) } else { PATIENCE };
        let client =
            Client::builder(&endpoints).timeout(timeout).build().expect("endpoints are fine");
        let clients = [client.clone(), client.in_keyspace(NAME).expect("a name")];
        for step in turn * BURST..(turn + 1) * BURST {
            if shared.stop.load(Ordering::Relaxed) {
                return verify(&clients, acknowledged).await;
            }
            let (keyspace, key) = ((step % 2) as usize, step / 2 * 7 % KEYS);
            let it = known.entry((keyspace, key)).or_default();
            let name = format!("{number}/{key}/{}", it.generation);
            let done = if step % 5 < 2 {
                look(&clients[keyspace], &name, it).await
            } else {
                add(&clients[keyspace], &name, it).await
            };
            if done {
                acknowledged.insert((keyspace, name), it.value);
            }
            let counter = if done { &shared.done[keyspace] } else { &shared.unknown };
            counter.fetch_add(1, Ordering::Relaxed);
        }
        sleep(PAUSE).await;
    }
}

/// Every key has its last acknowledged number, or the next one if the outcome of that write was unknown.
async fn verify(clients: &[Client; 2], acknowledged: BTreeMap<(usize, String), u64>) {
    for ((keyspace, name), value) in acknowledged {
        let seen = read(&clients[keyspace], &name).await.expect("the cluster is whole again");
        assert!(
            (value..=value + 1).contains(&seen),
            "{name} is {seen}, and {value} was acknowledged"
        );
    }
}

async fn add(client: &Client, name: &str, known: &mut Known) -> bool {
    let value = known.value + 1;
    let put = PutRequest {
        key: name.to_owned().into(),
        value: value.to_string().into(),
        ..PutRequest::default()
    };
    let done = client.send_put(put).await.is_ok();
    let generation = known.generation + u64::from(!done);
    *known = Known { generation, value: if done { value } else { 0 } };
    done
}

async fn look(client: &Client, name: &str, known: &Known) -> bool {
    let Some(seen) = read(client, name).await else { return false };
    assert_eq!(seen, known.value, "{name} is not what was written last");
    true
}

async fn read(client: &Client, name: &str) -> Option<u64> {
    let request = RangeRequest { key: name.to_owned().into(), ..RangeRequest::default() };
    let answer = client.send_range(request).await.ok()?;
    let seen = answer.kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
    Some(seen.map_or(0, |text| text.parse().expect("a number that was written")))
}
