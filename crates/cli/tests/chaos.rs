//! Everything that happens to a cluster in its life, in an order that chance decides: nodes are
//! killed, frozen, restarted, drained, replaced and added, while clients write and read a keyspace
//! of twelve shards and `default`.
//!
//! Each client owns its keys and counts in them, so that every read can be judged at once: it
//! must see the number that was acknowledged last. A write whose outcome is unknown may still
//! take effect at any time, so its key is left alone from then on, and another one taken.
//!
//! At first nodes only come, are drained and go as people have them do it, and then no call may fail.
//!
//! `TRIMARAN_SOAK_CHAOS=60` goes on for so many minutes, `TRIMARAN_SOAK_SEED` decides what happens.
#![expect(clippy::indexing_slicing, reason = "in a test a panic is the message")]

mod harness;

use client::Client;
use client::wire::{PutRequest, RangeRequest};
use harness::{Cluster, Node, PATIENCE, command, send, wait_until};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::time::sleep;

const NAME: &str = "orders";
const CLIENTS: u64 = 12;
const KEYS: u64 = 32;
/// What a client does at once between two pauses.
const BURST: u64 = 48;
/// Long runs are paced: it is the faults that are to be hard.
const PAUSE: Duration = Duration::from_millis(150);
/// Faults of a short run, and how many of them are in good order. Of a long run that is a sixth.
const FAULTS: u64 = 8;
const ORDERLY: u64 = 3;

/// What clients did, and where they find the nodes of the moment.
#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    /// Operations that ended well, in `default` and in the other keyspace.
    done: [AtomicU64; 2],
    unknown: AtomicU64,
    /// Not yet: nobody fails because the machine is slow.
    hurried: AtomicBool,
    endpoints: RwLock<Vec<String>>,
}

#[test]
fn a_cluster_lives_through_everything() {
    let minutes = std::env::var("TRIMARAN_SOAK_CHAOS").ok();
    let minutes = minutes.map(|it| it.parse::<u64>().expect("minutes"));
    let seed = std::env::var("TRIMARAN_SOAK_SEED").map_or(7, |it| it.parse().expect("a number"));
    let (begun, length) = (Instant::now(), Duration::from_secs(60 * minutes.unwrap_or_default()));
    let runtime = Runtime::new().expect("a runtime");
    let mut life = Life::begin(seed);
    let clients: Vec<_> =
        (0..CLIENTS).map(|number| runtime.spawn(count(number, Arc::clone(&life.shared)))).collect();
    life.live(ORDERLY, begun + length / 6);
    assert_eq!(life.shared.unknown.load(Ordering::Relaxed), 0, "after {:?}", life.faults);
    println!("{} operations, and none failed: {:?}", life.done().iter().sum::<u64>(), life.faults);
    life.shared.hurried.store(true, Ordering::Relaxed);
    life.live(FAULTS, begun + length);
    life.shared.stop.store(true, Ordering::Relaxed);
    for client in clients {
        runtime.block_on(client).expect("no client saw anything wrong");
    }
}

/// A cluster, and what befell it so far.
struct Life {
    cluster: Cluster,
    shared: Arc<Shared>,
    dice: u64,
    faults: BTreeMap<&'static str, u64>,
}

impl Life {
    fn begin(seed: u64) -> Self {
        let cluster = Cluster::up_with("chaos", 5, &["--with", "replace-after=10s"]);
        let (shared, faults) = (Arc::new(Shared::default()), BTreeMap::new());
        let life = Self { cluster, shared, dice: seed, faults };
        life.tell_clients();
        life.output(&["keyspace", "create", NAME, "--shards", "12"]);
        life
    }

    fn tell_clients(&self) {
        *self.shared.endpoints.write().expect("nobody panics here") = self.cluster.endpoints();
    }

    /// A verb, at all nodes; it may take its time.
    fn output(&self, words: &[&str]) -> String {
        let endpoints = self.cluster.endpoints().join(",");
        let mut command = command();
        command.args(["--endpoints", &endpoints, "--command-timeout", "60s"]).args(words);
        harness::Output::from(command.output().expect("the program runs")).ok()
    }

    /// Knuth's generator: what happens depends on the seed, when it happens does not.
    fn roll(&mut self, sides: usize) -> usize {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.dice >> 33).unwrap_or_default() % sides
    }

    /// So many things happen, and more until then.
    fn live(&mut self, faults: u64, until: Instant) {
        self.go_on();
        while self.faults.values().sum::<u64>() < faults || Instant::now() < until {
            self.disturb();
            self.go_on();
        }
    }

    /// Operations that ended well so far.
    fn done(&self) -> [u64; 2] {
        self.shared.done.each_ref().map(|done| done.load(Ordering::Relaxed))
    }

    /// One thing happens to one node, and is over when this returns.
    fn disturb(&mut self) {
        let nodes = self.cluster.ps();
        let at = self.roll(nodes.len());
        let Some(Node { name, pid: Some(pid), .. }) = nodes.get(at) else { return };
        let pause = Duration::from_millis(500 + 100 * self.roll(30) as u64);
        let orderly = !self.shared.hurried.load(Ordering::Relaxed);
        let what = match if orderly { 4 + 2 * self.roll(2) } else { self.roll(7) } {
            0 | 1 => {
                send(*pid, Signal::KILL);
                std::thread::sleep(pause);
                self.cluster.dev(&["start", name]).ok();
                "killed"
            }
            2 => {
                send(*pid, Signal::STOP);
                std::thread::sleep(pause);
                send(*pid, Signal::CONT);
                "frozen"
            }
            3 => {
                send(*pid, Signal::TERM);
                wait_until("the node ends", || !harness::lives(*pid));
                self.cluster.dev(&["start", name]).ok();
                "restarted"
            }
            4 => {
                self.output(&["node", "drain", name]);
                self.output(&["node", "undrain", name]);
                "drained"
            }
            5 => {
                // Its disk is gone for good, and another machine takes its place.
                self.wait_until_whole();
                send(*pid, Signal::KILL);
                self.cluster.dev(&["leave", name]).ok();
                self.cluster.dev(&["join"]).ok();
                "replaced"
            }
            _ if nodes.len() < 6 => {
                self.cluster.dev(&["join"]).ok();
                "added"
            }
            _ => {
                self.wait_until_whole();
                self.cluster.dev(&["leave", name]).ok();
                "removed"
            }
        };
        println!("{name} {what}");
        *self.faults.entry(what).or_default() += 1;
        self.tell_clients();
    }

    /// Three nodes hold each shard, and one of them leads it: of two disks that are lost before
    /// that, a shard may need both.
    fn wait_until_whole(&self) {
        let whole = |line: &str| {
            let nodes = line.split_whitespace().filter(|word| word.starts_with('n')).count();
            nodes == 4 && !line.contains("(moving)")
        };
        let all = || self.output(&["shard", "ls", NAME]);
        wait_until("all shards are whole", || all().lines().skip(1).all(whole));
    }

    /// Clients get on with both keyspaces.
    fn go_on(&self) {
        for done in &self.shared.done {
            let enough = done.load(Ordering::Relaxed) + 200;
            wait_until("clients get on", || done.load(Ordering::Relaxed) >= enough);
        }
    }
}

/// Prints the counts, also after a failure.
impl Drop for Life {
    fn drop(&mut self) {
        let [default, sharded] = self.done();
        let unknown = self.shared.unknown.load(Ordering::Relaxed);
        println!(
            "{default} operations in default, {sharded} in {NAME}, {unknown} of unknown outcome; faults: {:?}",
            self.faults
        );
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
    for turn in 0u64.. {
        let endpoints = shared.endpoints.read().expect("nobody panics here").clone();
        let hurried = shared.hurried.load(Ordering::Relaxed);
        let timeout = if hurried { Duration::from_secs(5) } else { PATIENCE };
        let client =
            Client::builder(&endpoints).timeout(timeout).build().expect("endpoints are fine");
        let clients = [client.clone(), client.in_keyspace(NAME).expect("a name")];
        for step in turn * BURST..(turn + 1) * BURST {
            if shared.stop.load(Ordering::Relaxed) {
                return;
            }
            let (keyspace, key) = ((step % 2) as usize, step / 2 * 7 % KEYS);
            let it = known.entry((keyspace, key)).or_default();
            let name = format!("{number}/{key}/{}", it.generation);
            let done = if step % 5 < 2 {
                look(&clients[keyspace], &name, it).await
            } else {
                add(&clients[keyspace], &name, it).await
            };
            let counter = if done { &shared.done[keyspace] } else { &shared.unknown };
            counter.fetch_add(1, Ordering::Relaxed);
        }
        sleep(PAUSE).await;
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
    let request = RangeRequest { key: name.to_owned().into(), ..RangeRequest::default() };
    let Ok(answer) = client.send_range(request).await else { return false };
    let seen = answer.kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
    let seen: u64 = seen.map_or(0, |text| text.parse().expect("a number that was written"));
    assert_eq!(seen, known.value, "{name} is not what was written last");
    true
}
