//! The clients that write, read, watch, compact and hold leases while nodes fail and recover.

use super::history::{Event, Held, Leased, Notes, Outcome, Read, Step, Watched, Write};
use base::prng::Prng;
use client::mvccpb::event::EventType;
use client::wire::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest,
    RangeRequest, WatchCreateRequest, WatchResponse,
};
use client::{Client, Error};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) const PREFIX: &str = "t/";
const SHARED_KEYS: u64 = 8;
const BALLAST_BYTES: usize = 64 << 10;
/// The timeout for operations that must eventually succeed, even on a busy machine.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between writes. Without it, the test would only measure the disk.
const PAUSE: Duration = Duration::from_millis(4);

/// State shared by all clients.
pub(crate) struct World {
    pub(crate) notes: Notes,
    pub(crate) endpoints: Vec<String>,
    pub(crate) stop: AtomicBool,
    /// The number of acknowledged writes.
    pub(crate) acknowledged: AtomicU64,
    /// The number of large values written. They make the log grow, so that old segments are
    /// removed.
    pub(crate) ballast: AtomicU64,
    /// Whether to write large values continuously. This is set during a node's long absence.
    pub(crate) flood: AtomicBool,
    pub(crate) compactions: AtomicU64,
    pub(crate) compacted_watches: AtomicU64,
    pub(crate) resumed_watches: AtomicU64,
    pub(crate) lapsed: AtomicU64,
    /// The latest revision received by the watch that records the full history. Later revisions are
    /// never compacted.
    pub(crate) told: AtomicI64,
}

pub(crate) type Shared = Arc<World>;

impl World {
    pub(crate) fn new(endpoints: Vec<String>) -> Shared {
        Arc::new(Self {
            notes: Notes::new(),
            endpoints,
            stop: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            ballast: AtomicU64::new(0),
            flood: AtomicBool::new(false),
            compactions: AtomicU64::new(0),
            compacted_watches: AtomicU64::new(0),
            resumed_watches: AtomicU64::new(0),
            lapsed: AtomicU64::new(0),
            told: AtomicI64::new(0),
        })
    }

    pub(crate) fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns a client that connects to the node `first` and fails over to the others.
    fn client(&self, first: usize) -> Client {
        let mut endpoints = self.endpoints.clone();
        endpoints.rotate_left(first % self.endpoints.len());
        let brief = Duration::from_secs(2);
        Client::builder(&endpoints).timeout(brief).build().expect("valid endpoints")
    }

    /// Returns a client that uses only one node.
    fn client_of(&self, at: usize) -> Client {
        let endpoint = self.endpoints.get(at % self.endpoints.len()).expect("a node");
        let brief = Duration::from_secs(2);
        Client::builder([endpoint]).timeout(brief).build().expect("valid endpoint").plain()
    }

    fn wrote(&self, key: &str, value: Option<String>, begun: u64, outcome: Outcome) {
        let ended = self.notes.now();
        if matches!(outcome, Outcome::Done(_)) {
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        let write = Write { key: key.to_owned(), value, begun, ended, outcome };
        self.notes.with(|history| history.writes.push(write));
    }
}

/// Classifies an error as either a definite failure or an unknown outcome.
fn without_response(error: &Error) -> Outcome {
    match error {
        Error::Rejected { .. } | Error::Unreachable { .. } => Outcome::Nothing,
        _ => Outcome::Unknown,
    }
}

fn revision(header: Option<&client::wire::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn put(key: &str, value: &str) -> PutRequest {
    let key = key.to_owned().into();
    let value = value.to_owned().into();
    PutRequest { key, value, ..PutRequest::default() }
}

/// Puts and deletes keys that are shared by all writers.
pub(crate) async fn write(world: Shared, number: usize, mut prng: Prng) {
    let client = world.client(number);
    for count in 0u64.. {
        if world.stopped() {
            return;
        }
        let key = format!("{PREFIX}shared/{}", prng.below(SHARED_KEYS));
        let begun = world.notes.now();
        if prng.chance(1, 10) {
            let request = DeleteRangeRequest { key: key.clone().into(), ..Default::default() };
            match client.send(request).await {
                Ok(response) if response.deleted == 0 => {
                    let revision = revision(response.header.as_ref());
                    let read = Read { key, linearizable: true, revision, held: None };
                    world.notes.with(|history| history.reads.push(read));
                }
                Ok(response) => {
                    let at = revision(response.header.as_ref());
                    world.wrote(&key, None, begun, Outcome::Done(at));
                }
                Err(error) => world.wrote(&key, None, begun, without_response(&error)),
            }
        } else {
            let value = format!("{number}.{count}");
            let outcome = match client.send(put(&key, &value)).await {
                Ok(response) => Outcome::Done(revision(response.header.as_ref())),
                Err(error) => without_response(&error),
            };
            world.wrote(&key, Some(value), begun, outcome);
        }
        sleep(PAUSE).await;
    }
}

/// Writes large values that are not checked. They fill the log, so that the others truncate the
/// entries that a long-absent node needs.
pub(crate) async fn load(world: Shared) {
    let client = world.client(2);
    while !world.stopped() {
        let number = world.ballast.load(Ordering::Relaxed) % 16;
        let request = PutRequest {
            key: format!("ballast/{number}").into(),
            value: vec![b'x'; BALLAST_BYTES].into(),
            ..PutRequest::default()
        };
        let done = client.send(request).await.is_ok();
        world.ballast.fetch_add(u64::from(done), Ordering::Relaxed);
        if !(done && world.flood.load(Ordering::Relaxed)) {
            sleep(5 * PAUSE).await;
        }
    }
}

/// Reads a key and records the result in the history.
async fn look(world: &World, client: &Client, key: &str, linearizable: bool) -> Option<Held> {
    let request = RangeRequest {
        key: key.to_owned().into(),
        serializable: !linearizable,
        ..RangeRequest::default()
    };
    let response = client.send(request).await.ok()?;
    let kv = response.kvs.first();
    let held = kv.map(|kv| (String::from_utf8_lossy(&kv.value).into_owned(), kv.mod_revision));
    let revision = revision(response.header.as_ref());
    let key = key.to_owned();
    let seen = held.clone();
    let read = Read { key, linearizable, revision, held: seen };
    // Skip reads from a node that has not applied anything yet.
    if revision > 1 {
        world.notes.with(|history| history.reads.push(read));
    }
    Some(held)
}

/// Performs linearizable and serializable reads on one node.
pub(crate) async fn read(world: Shared, at: usize, mut prng: Prng) {
    let client = world.client_of(at);
    while !world.stopped() {
        let key = format!("{PREFIX}shared/{}", prng.below(SHARED_KEYS));
        let linearizable = !prng.chance(1, 3);
        look(&world, &client, &key, linearizable).await;
        sleep(PAUSE).await;
    }
}

/// Reads every shared key from one node at both consistency levels, after all writes have stopped.
pub(crate) async fn look_at_the_end(world: Shared, at: usize) {
    let endpoint = world.endpoints.get(at).expect("a node");
    let client =
        Client::builder([endpoint]).timeout(LONG_TIMEOUT).build().expect("valid endpoint").plain();
    for key in (0..SHARED_KEYS).map(|key| format!("{PREFIX}shared/{key}")) {
        for linearizable in [true, false] {
            let held = look(&world, &client, &key, linearizable).await;
            assert!(held.is_some(), "node {at} serves again");
        }
    }
}

/// Compacts revisions that have already been recorded in the history.
pub(crate) async fn compact(world: Shared, mut prng: Prng) {
    let client = world.client(1);
    while !world.stopped() {
        sleep(Duration::from_millis(200 + prng.below(600))).await;
        let revision = world.told.load(Ordering::Relaxed) - 50;
        if revision > 1 {
            let physical = prng.chance(1, 2);
            let request = CompactionRequest { revision, physical };
            let done = client.send(request).await.is_ok();
            world.compactions.fetch_add(u64::from(done), Ordering::Relaxed);
        }
    }
}

/// Watches a prefix. The watch is occasionally dropped and resumed manually on another node. If
/// `lag` is set, it repeatedly falls behind the compacted revision.
pub(crate) async fn watch(world: Shared, number: usize, prefix: String, lag: bool, mut prng: Prng) {
    let historian = number == 0;
    let mut watched = Watched { prefix, ..Watched::default() };
    let mut next = 1i64;
    'resume: loop {
        watched.steps.push(Step::From(next));
        let request = WatchCreateRequest {
            key: watched.prefix.clone().into(),
            range_end: end_of(&watched.prefix).into(),
            start_revision: next,
            progress_notify: true,
            ..WatchCreateRequest::default()
        };
        let mut watch = world
            .client(number + usize::try_from(prng.below(3)).expect("fits in integer"))
            .send_watch(request);
        let life = 20 + prng.below(400);
        for _ in 0..life {
            let stopped = world.stopped();
            let max_wait = Duration::from_millis(if stopped { 1500 } else { 3000 });
            match timeout(max_wait, watch.next()).await {
                Ok(Ok(response)) => next = next.max(note(&world, &mut watched, response) + 1),
                Ok(Err(Error::Compacted { oldest })) => {
                    world.compacted_watches.fetch_add(1, Ordering::Relaxed);
                    watched.steps.push(Step::Compacted(oldest));
                    next = next.max(oldest);
                    continue 'resume;
                }
                Ok(Err(_)) => break,
                // There are no more events, so finish if the writers have stopped.
                Err(_) if stopped => break 'resume,
                Err(_) => break,
            }
            if historian {
                world.told.fetch_max(next - 1, Ordering::Relaxed);
            }
        }
        world.resumed_watches.fetch_add(1, Ordering::Relaxed);
        if lag && !world.stopped() {
            // Sleep long enough for unseen revisions to be compacted.
            sleep(Duration::from_millis(500 + prng.below(2500))).await;
        }
    }
    watched.upto = next - 1;
    world.notes.with(|history| history.watches.push(watched));
}

fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

/// Records the events of a response, and returns the latest revision among them.
fn note(world: &World, watched: &mut Watched, response: WatchResponse) -> i64 {
    let now = world.notes.now();
    let mut newest = 0;
    for event in response.events {
        let deleted = event.r#type() == EventType::Delete;
        let Some(kv) = event.kv else { continue };
        newest = newest.max(kv.mod_revision);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let value = (!deleted).then(|| text(&kv.value));
        let event = Event { revision: kv.mod_revision, key: text(&kv.key), value };
        watched.steps.push(Step::Resolved(event, now));
    }
    newest
}

/// Grants leases with one key each, and either renews them or lets them expire.
pub(crate) async fn hold(world: Shared, number: usize, kept: bool) {
    let client = world.client(number);
    let ttl: u64 = if kept { 5 } else { 1 };
    for count in 0u64.. {
        if world.stopped() {
            return;
        }
        let begun = world.notes.now();
        let request =
            LeaseGrantRequest { ttl: i64::try_from(ttl).expect("fits in integer"), id: 0 };
        let Ok(granted) = client.send(request).await else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let renewals = vec![(begun, world.notes.now())];
        let key = format!("{PREFIX}lease/{number}/{count}");
        let begun = world.notes.now();
        let value = format!("{number}.{count}");
        let request = PutRequest { lease: granted.id, ..put(&key, &value) };
        let put = client.send(request).await;
        let outcome = match &put {
            Ok(response) => Outcome::Done(revision(response.header.as_ref())),
            Err(error) => without_response(error),
        };
        world.wrote(&key, Some(value), begun, outcome);
        let revision = if let Outcome::Done(revision) = outcome { revision } else { 0 };
        let granted_ttl = u64::try_from(granted.ttl).expect("non-negative TTL") * 1_000_000;
        let mut lease = Leased { key, revision, ttl: granted_ttl, renewals };
        if kept {
            renew(&world, &client, granted.id, &mut lease).await;
        }
        world.notes.with(|history| history.leases.push(lease));
        sleep(Duration::from_millis(300)).await;
    }
}

/// Renews a lease until it expires, which happens if no renewal succeeds in time.
async fn renew(world: &World, client: &Client, id: i64, lease: &mut Leased) {
    while !world.stopped() {
        sleep(Duration::from_millis(200)).await;
        let begun = world.notes.now();
        match client.send(LeaseKeepAliveRequest { id }).await {
            Ok(response) if response.ttl > 0 => lease.renewals.push((begun, world.notes.now())),
            Ok(_) => {
                world.lapsed.fetch_add(1, Ordering::Relaxed);
                return;
            }
            Err(_) => (),
        }
    }
}
