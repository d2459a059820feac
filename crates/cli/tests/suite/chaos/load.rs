//! Load-generating clients that verify every read.
//!
//! Each client increments counters in its own keys, so every read can be checked immediately: it
//! must return the last acknowledged value. A write with an unknown outcome may still take effect
//! at any time, so the client abandons that key until the final check and switches to a new one.

use super::stores::{self, STORES, Store, Targets};
use crate::harness::{TIMEOUT, wait_until};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, mem};
use tokio::runtime::Runtime;

/// The number of clients per store.
const CLIENTS: usize = 4;
const KEYS: usize = 64;
/// The number of operations that a client performs between two pauses.
const BURST: usize = 48;
const LIGHT_BURST: usize = 8;
/// The pause between bursts. The load is paced, because the test is about faults and not
/// throughput.
const PAUSE: Duration = Duration::from_millis(150);

/// State shared by all clients: operation counts for each of [`STORES`], and the current node
/// addresses.
#[derive(Default)]
pub(crate) struct Shared {
    stop: AtomicBool,
    done: [AtomicU64; STORES.len()],
    /// The number of operations that got no response.
    pub(crate) unknown: [AtomicU64; STORES.len()],
    /// Whether clients use short timeouts. This starts out false, so that a slow machine does not
    /// cause failures.
    pub(crate) uses_short_timeouts: AtomicBool,
    pub(crate) targets: RwLock<Targets>,
}

impl Shared {
    /// Waits until the clients make progress on every store.
    pub(crate) fn go_on(&self) {
        for (done, name) in self.done.iter().zip(STORES) {
            let enough = done.load(Ordering::Relaxed) + 200;
            let what = format!("{name} is served");
            wait_until(&what, || done.load(Ordering::Relaxed) >= enough);
        }
    }

    /// Waits until each of these stores has completed some operations, and returns the total.
    pub(crate) fn wait_for_operations(&self, kinds: &[usize]) -> u64 {
        let done = |kind: &usize| self.done[*kind].load(Ordering::Relaxed);
        wait_until("the clients are served", || kinds.iter().all(|it| done(it) >= KEYS as u64));
        kinds.iter().map(done).sum()
    }

    fn targets(&self) -> Targets {
        let is_hurried = self.uses_short_timeouts.load(Ordering::Relaxed);
        let timeout = if is_hurried { Duration::from_secs(5) } else { TIMEOUT };
        Targets { timeout, ..self.targets.read().expect("lock poisoned").clone() }
    }
}

impl fmt::Display for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, (done, unknown)) in STORES.iter().zip(self.done.iter().zip(&self.unknown)) {
            write!(f, "\n  {name}: {done:?} operations, and {unknown:?} without an answer")?;
        }
        Ok(())
    }
}

/// The running clients.
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
    _runtime: Runtime,
}

impl Load {
    pub(crate) fn start(shared: &Arc<Shared>) -> Self {
        Self::start_clients(shared, 0..CLIENTS * STORES.len(), BURST)
    }

    /// Starts one low-rate client for each of these indexes into [`STORES`].
    pub(crate) fn start_light(shared: &Arc<Shared>, kinds: &[usize]) -> Self {
        Self::start_clients(shared, kinds.iter().copied(), LIGHT_BURST)
    }

    fn start_clients(
        shared: &Arc<Shared>,
        numbers: impl Iterator<Item = usize>,
        burst: usize,
    ) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let start = |number: usize| {
            let shared = Arc::clone(shared);
            let runtime = runtime.handle().clone();
            thread::spawn(move || {
                let kind = number % STORES.len();
                count(number, kind, burst, &mut *stores::open(&runtime)[kind], &shared);
            })
        };
        let clients = numbers.map(start).collect();
        Self { shared: Arc::clone(shared), clients, _runtime: runtime }
    }

    /// Panics if any client has detected an error.
    pub(crate) fn check(&self) {
        assert!(!self.clients.iter().any(JoinHandle::is_finished), "a client failed");
    }

    /// Stops the clients. Each one verifies all of its keys before it exits.
    pub(crate) fn finish(mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in mem::take(&mut self.clients) {
            client.join().expect("a client found an error");
        }
    }
}

/// Stops the clients if the test fails.
impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

/// A client's record of one of its keys.
#[derive(Clone, Copy, Default)]
struct Known {
    /// The number of earlier keys that were abandoned.
    generation: u64,
    /// The key's current value.
    value: u64,
}

/// Increments and reads the client's keys. After a burst or a failure, pauses and switches to
/// another node.
fn count(number: usize, kind: usize, burst: usize, store: &mut dyn Store, shared: &Shared) {
    let mut known = [Known::default(); KEYS];
    // The last acknowledged value of every key that was ever used.
    let mut acknowledged = BTreeMap::<String, u64>::new();
    let mut steps = 0usize..;
    let mut turns = number / STORES.len()..;
    let mut connect = |store: &mut dyn Store| {
        store.connect(&shared.targets(), turns.next().expect("infinite iterator"));
    };
    while !shared.stop.load(Ordering::Relaxed) {
        connect(store);
        for step in steps.by_ref().take(burst) {
            let key = step * 7 % KEYS;
            let it = &mut known[key];
            let name = format!("{number}-{key}-{}", it.generation);
            let done = if step % 5 < 2 { look(store, &name, it) } else { add(store, &name, it) };
            if !done {
                shared.unknown[kind].fetch_add(1, Ordering::Relaxed);
                break;
            }
            acknowledged.insert(name, it.value);
            shared.done[kind].fetch_add(1, Ordering::Relaxed);
        }
        thread::sleep(PAUSE);
    }
    // Every key must have its last acknowledged value, or the next value if that write had an
    // unknown outcome.
    for (name, value) in acknowledged {
        wait_until("the cluster recovers", || {
            let Some(seen) = read(store, &name) else {
                connect(store);
                return false;
            };
            assert!((value..=value + 1).contains(&seen), "{name} changed from {value} to {seen}");
            true
        });
    }
}

fn add(store: &mut dyn Store, name: &str, known: &mut Known) -> bool {
    let value = known.value + 1;
    let done = store.write(name, &value.to_string()).is_some();
    let generation = known.generation + u64::from(!done);
    *known = Known { generation, value: if done { value } else { 0 } };
    done
}

fn look(store: &mut dyn Store, name: &str, known: &Known) -> bool {
    let Some(seen) = read(store, name) else { return false };
    assert_eq!(seen, known.value, "{name} does not match the last write");
    true
}

fn read(store: &mut dyn Store, name: &str) -> Option<u64> {
    let text = store.read(name)?;
    Some(if text.is_empty() { 0 } else { text.parse().expect("parse number") })
}
