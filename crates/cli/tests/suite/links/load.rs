//! An open-loop load generator. It starts requests on schedule regardless of earlier results, and
//! records the outcome of each.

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

/// The kind of request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// A write of this many bytes.
    Put(usize),
    /// A linearizable read.
    Get,
}

/// The size, rate and targets of a load.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) request: Operation,
    /// The total number of requests.
    pub(crate) count: usize,
    /// The number of requests started per second.
    pub(crate) rate: u32,
    /// The members that receive the requests, in round-robin order.
    pub(crate) members: Vec<usize>,
    /// The timeout after which a request counts as failed.
    pub(crate) timeout: Duration,
}

/// The outcome of one request. Times are relative to the start of the load.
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

/// A running load.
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

    /// Returns the number of requests started so far.
    pub(crate) fn begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }

    /// Returns the outcomes of the requests that have finished.
    pub(crate) fn so_far(&self) -> Vec<Done> {
        self.done.lock().expect("no request panics").clone()
    }

    /// Aborts the remaining requests.
    pub(crate) fn cancel(self) {
        self.task.abort();
    }

    /// Waits for all requests to finish and returns their outcomes.
    pub(crate) fn join(self, runtime: &Runtime) -> Results {
        runtime.block_on(self.task).expect("no request panics");
        Results { all: std::mem::take(&mut self.done.lock().expect("no request panics")) }
    }
}

async fn begin(plan: Plan, start: Instant, begun: Arc<AtomicUsize>, done: Arc<Mutex<Vec<Done>>>) {
    let client = |member: &usize| Members::client(*member, plan.timeout);
    let clients: Vec<Client> = plan.members.iter().map(client).collect();
    let mut under_way = JoinSet::new();
    for (number, client) in clients.iter().cycle().take(plan.count).enumerate() {
        let due = start + Duration::from_secs(1) * (number as u32) / plan.rate;
        tokio::time::sleep_until(due.into()).await;
        begun.fetch_add(1, Ordering::Relaxed);
        let client = client.clone();
        let query = plan.request;
        let done = Arc::clone(&done);
        under_way.spawn(async move {
            let failed = request(&client, query, number).await.err();
            let ended = Done { begun: due - start, ended: start.elapsed(), failed };
            done.lock().expect("no request panics").push(ended);
        });
    }
    under_way.join_all().await;
}

/// Sends one request. On failure, returns a short description of the error.
pub(crate) async fn request(
    client: &Client,
    query: Operation,
    number: usize,
) -> Result<(), String> {
    let key = format!("links/{number:06}").into();
    let ended = match query {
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

/// The outcomes of all requests of a load.
#[derive(Debug)]
pub(crate) struct Results {
    pub(crate) all: Vec<Done>,
}

impl Results {
    /// Returns the number of failures of each kind.
    pub(crate) fn failures(&self) -> BTreeMap<&str, usize> {
        let mut kinds = BTreeMap::new();
        for failed in self.all.iter().filter_map(|done| done.failed.as_deref()) {
            *kinds.entry(failed).or_default() += 1;
        }
        kinds
    }

    /// Returns the longest interval without a successful request.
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

    /// Returns the time after which every request succeeded within `within`.
    pub(crate) fn whole_from(&self, within: Duration) -> Duration {
        let bad = self.all.iter().filter(|done| done.failed.is_some() || done.took() > within);
        bad.map(|done| done.begun).max().unwrap_or_default()
    }

    /// Returns a latency percentile of the successful requests.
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
