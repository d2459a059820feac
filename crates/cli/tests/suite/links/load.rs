//! Requests that begin on time, whatever became of earlier ones, and what became of each.

use super::members::Members;
use client::Client;
use client::wire::{PutRequest, RangeRequest};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, JoinSet};

/// What is asked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// A write of so many bytes.
    Put(usize),
    /// A linearizable read.
    Get,
}

/// How much, of whom.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) ask: Operation,
    /// So many requests altogether.
    pub(crate) count: usize,
    /// So many begin in a second.
    pub(crate) rate: u32,
    /// These are asked in turn.
    pub(crate) members: Vec<usize>,
    /// A request without an answer after so long has failed.
    pub(crate) patience: Duration,
}

/// What became of one request. Times count from the beginning of the load.
#[derive(Clone, Debug)]
pub(crate) struct Done {
    pub(crate) begun: Duration,
    pub(crate) ended: Duration,
    pub(crate) failed: Option<String>,
}

impl Done {
    fn took(&self) -> Duration {
        self.ended - self.begun
    }
}

/// Requests under way.
pub(crate) struct Load {
    begun: Arc<AtomicUsize>,
    done: Arc<Mutex<Vec<Done>>>,
    task: JoinHandle<()>,
}

impl Load {
    pub(crate) fn start(runtime: &Runtime, plan: &Plan) -> Self {
        let start = Instant::now();
        let begun = Arc::new(AtomicUsize::new(0));
        let done = Arc::new(Mutex::new(Vec::new()));
        let task = begin(plan.clone(), start, Arc::clone(&begun), Arc::clone(&done));
        Self { begun, done, task: runtime.spawn(task) }
    }

    /// How many have begun.
    pub(crate) fn begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }

    /// What became of those that have ended.
    pub(crate) fn so_far(&self) -> Vec<Done> {
        self.done.lock().expect("no request panics").clone()
    }

    /// Nobody waits for the rest.
    pub(crate) fn cancel(self) {
        self.task.abort();
    }

    /// What became of all. The last request has ended.
    pub(crate) fn join(self, runtime: &Runtime) -> Results {
        runtime.block_on(self.task).expect("no request panics");
        Results { all: std::mem::take(&mut self.done.lock().expect("no request panics")) }
    }
}

async fn begin(plan: Plan, start: Instant, begun: Arc<AtomicUsize>, done: Arc<Mutex<Vec<Done>>>) {
    let client = |member: &usize| Members::client(*member, plan.patience);
    let clients: Vec<Client> = plan.members.iter().map(client).collect();
    let mut under_way = JoinSet::new();
    for (number, client) in clients.iter().cycle().take(plan.count).enumerate() {
        let due = start + Duration::from_secs(1) * (number as u32) / plan.rate;
        tokio::time::sleep_until(due.into()).await;
        begun.fetch_add(1, Ordering::Relaxed);
        let client = client.clone();
        let ask = plan.ask;
        let done = Arc::clone(&done);
        under_way.spawn(async move {
            let failed = request(&client, ask, number).await.err();
            let ended = Done { begun: due - start, ended: start.elapsed(), failed };
            done.lock().expect("no request panics").push(ended);
        });
    }
    under_way.join_all().await;
}

/// One request. An error is told in few words.
pub(crate) async fn request(client: &Client, ask: Operation, number: usize) -> Result<(), String> {
    let key = format!("links/{number:06}").into();
    let ended = match ask {
        Operation::Put(size) => {
            let request =
                PutRequest { key, value: vec![b'v'; size].into(), ..PutRequest::default() };
            client.send(request).await.map(drop)
        }
        Operation::Get => {
            client.send(RangeRequest { key, ..RangeRequest::default() }).await.map(drop)
        }
    };
    ended.map_err(|error| error.to_string())
}

/// What became of a load.
#[derive(Debug)]
pub(crate) struct Results {
    pub(crate) all: Vec<Done>,
}

impl Results {
    /// Each kind of failure, and how often.
    pub(crate) fn failures(&self) -> BTreeMap<&str, usize> {
        let mut kinds = BTreeMap::new();
        for failed in self.all.iter().filter_map(|done| done.failed.as_deref()) {
            *kinds.entry(failed).or_default() += 1;
        }
        kinds
    }

    /// The longest time in which no request ended well.
    pub(crate) fn longest_gap(&self) -> Duration {
        let mut ends: Vec<Duration> = self.well().map(|done| done.ended).collect();
        ends.push(Duration::ZERO);
        ends.extend(self.all.iter().map(|done| done.begun).max());
        ends.sort_unstable();
        ends.iter()
            .zip(ends.iter().skip(1))
            .map(|(end, next)| *next - *end)
            .max()
            .unwrap_or_default()
    }

    /// The moment after which every request ended well and within this time.
    pub(crate) fn whole_from(&self, within: Duration) -> Duration {
        let bad = self.all.iter().filter(|done| done.failed.is_some() || done.took() > within);
        bad.map(|done| done.begun).max().unwrap_or_default()
    }

    /// So long took this share of those that ended well, at most.
    pub(crate) fn took(&self, percent: usize) -> Duration {
        let mut all: Vec<Duration> = self.well().map(Done::took).collect();
        all.sort_unstable();
        let at = (all.len() * percent / 100).min(all.len().saturating_sub(1));
        all.get(at).copied().unwrap_or_default()
    }

    fn well(&self) -> impl Iterator<Item = &Done> {
        self.all.iter().filter(|done| done.failed.is_none())
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failures = self.failures();
        let ms = |took: Duration| took.as_millis();
        write!(
            f,
            "{} requests, {} failed, none ended well for {} ms, p50 {} p99 {} max {} ms",
            self.all.len(),
            failures.values().sum::<usize>(),
            ms(self.longest_gap()),
            ms(self.took(50)),
            ms(self.took(99)),
            ms(self.took(100)),
        )?;
        failures.iter().try_for_each(|(kind, count)| write!(f, "\n      {count} times: {kind}"))
    }
}
