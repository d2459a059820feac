//! Clients that check every read.
//!
//! Each client owns its keys and counts in them, so that every read can be judged at once: it
//! must see the number that was acknowledged last. A write whose outcome is unknown may still
//! take effect at any time, so its key is left alone until the end, and another one taken.

use super::stores::{self, STORES, Store, Targets};
use crate::harness::{PATIENCE, wait_until};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, mem};
use tokio::runtime::Runtime;

/// Clients of each store.
const CLIENTS: usize = 4;
const KEYS: usize = 64;
/// What a client does at once between two pauses.
const BURST: usize = 48;
const LIGHT_BURST: usize = 8;
/// Long runs are paced: it is the faults that are to be hard.
const PAUSE: Duration = Duration::from_millis(150);

/// What clients did in each of [`STORES`], and where they find the nodes of the moment.
#[derive(Default)]
pub(crate) struct Shared {
    stop: AtomicBool,
    done: [AtomicU64; STORES.len()],
    /// Operations without an answer.
    pub(crate) unknown: [AtomicU64; STORES.len()],
    /// Not yet: nobody fails because the machine is slow.
    pub(crate) hurried: AtomicBool,
    pub(crate) targets: RwLock<Targets>,
}

impl Shared {
    /// Waits until clients get on with every store.
    pub(crate) fn go_on(&self) {
        for (done, name) in self.done.iter().zip(STORES) {
            let enough = done.load(Ordering::Relaxed) + 200;
            let what = format!("{name} is served");
            wait_until(&what, || done.load(Ordering::Relaxed) >= enough);
        }
    }

    /// Waits until each of these stores has answered some operations, and returns their total.
    pub(crate) fn wait_for_operations(&self, kinds: &[usize]) -> u64 {
        let done = |kind: &usize| self.done[*kind].load(Ordering::Relaxed);
        wait_until("the clients are served", || kinds.iter().all(|it| done(it) >= KEYS as u64));
        kinds.iter().map(done).sum()
    }

    fn targets(&self) -> Targets {
        let is_hurried = self.hurried.load(Ordering::Relaxed);
        let timeout = if is_hurried { Duration::from_secs(5) } else { PATIENCE };
        Targets { timeout, ..self.targets.read().expect("nobody panics here").clone() }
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

    /// One slow client for each of these positions in [`STORES`].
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

    /// Fails if a client has seen something wrong.
    pub(crate) fn check(&self) {
        assert!(!self.clients.iter().any(JoinHandle::is_finished), "a client has failed");
    }

    /// Stops the clients, each of which reads all its keys once more.
    pub(crate) fn finish(mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in mem::take(&mut self.clients) {
            client.join().expect("no client saw anything wrong");
        }
    }
}

/// Stops the clients of a test that has failed.
impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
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

/// Counts in its keys, and reads them. After a burst or a failure it pauses and moves to another node.
fn count(number: usize, kind: usize, burst: usize, store: &mut dyn Store, shared: &Shared) {
    let mut known = [Known::default(); KEYS];
    // The last acknowledged number of every key that was ever used.
    let mut acknowledged = BTreeMap::<String, u64>::new();
    let mut steps = 0usize..;
    let mut turns = number / STORES.len()..;
    let mut connect = |store: &mut dyn Store| {
        store.connect(&shared.targets(), turns.next().expect("it has no end"));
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
    // Every key has its last acknowledged number, or the next one if the outcome of that write was unknown.
    for (name, value) in acknowledged {
        wait_until("the cluster is whole again", || {
            let Some(seen) = read(store, &name) else {
                connect(store);
                return false;
            };
            assert!((value..=value + 1).contains(&seen), "{name} is {seen}, and was {value}");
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
    assert_eq!(seen, known.value, "{name} is not what was written last");
    true
}

fn read(store: &mut dyn Store, name: &str) -> Option<u64> {
    let text = store.read(name)?;
    Some(if text.is_empty() { 0 } else { text.parse().expect("a number that was written") })
}
