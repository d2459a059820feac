//! Executes a plan: connects, preloads, starts the workers and collects their results.

use super::error::CallError;
use super::plan::{Plan, Verb, share};
use super::request::workload::{Revisions, Workload};
use super::stats::recorder::{Kind, Recorder};
use super::stats::report::Report;
use super::stats::{cpu, progress};
use super::targets;
use super::watchers::{listen, stream};
use super::worker::Worker;
use super::worker::pace::{Pace, Schedule};
use super::worker::timer::Timer;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, LocalSet, spawn_local};
use xtask::Result;

/// How long to wait for outstanding responses after the run ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const PRELOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// The delay between the end of setup and the first operation.
const START_DELAY: Duration = Duration::from_millis(20);
const NO_TEMPLATE: &str = "failed to build a request with this --val-size";

/// Runs `bench load` and prints its result.
pub(crate) fn command(plan: &Plan) -> Result {
    plan.check()?;
    if plan.verb == Verb::Listen {
        return block_on(listen::run(plan));
    }
    let report = measure(plan)?;
    if plan.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{report}");
    }
    Ok(())
}

/// Runs the plan. Fails if no operation succeeds.
pub(crate) fn measure(plan: &Plan) -> Result<Report> {
    let report = block_on(run(plan))?;
    if report.operations == 0 {
        return Err(format!("no operation succeeded\n{report}").into());
    }
    Ok(report)
}

/// Runs a future, and any tasks it spawns, on the calling thread.
pub(crate) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, future)
}

/// State shared by the workers during one phase, which is either the preload or the measurement.
struct Phase<'a> {
    plan: &'a Plan,
    targets: &'a [String],
    recorder: Rc<RefCell<Recorder>>,
    deadline: Instant,
}

async fn run(plan: &Plan) -> Result<Report> {
    let targets = targets::find(plan).await?;
    if plan.preload {
        preload(plan, &targets).await?;
    }
    let streams = stream::open_all(plan, &targets).await?;
    let start = Instant::now() + START_DELAY;
    let from = start + Duration::from_secs(plan.warmup);
    let end = from + Duration::from_secs(plan.seconds);
    let recorder = Rc::new(RefCell::new(Recorder::new(from, end)));
    for stream in streams {
        spawn_local(stream.record(Rc::clone(&recorder), start));
    }
    let phase = Phase { plan, targets: &targets, recorder, deadline: end + DRAIN_TIMEOUT };
    let revisions = Revisions::default();
    let count = plan.conns() as u64;
    let workers = phase.spawn(|worker| {
        let schedule = |rate| Schedule { start, rate, worker, workers: count, next: 0 };
        let open = plan.rate.map(|rate| Pace::Open { schedule: schedule(rate), end });
        let workload = Workload::new(plan, worker, Rc::clone(&revisions), start)?;
        Some((workload, open.unwrap_or(Pace::Closed { end })))
    })?;
    progress::until(from, "warm-up", &phase.recorder).await;
    let before = (cpu::used(&plan.pids)?, cpu::used(&[std::process::id()])?);
    progress::until(end, "measuring", &phase.recorder).await;
    let servers = cpu::used(&plan.pids)?.saturating_sub(before.0);
    let client = cpu::used(&[std::process::id()])?.saturating_sub(before.1);
    workers.join_all().await;
    phase.wait_for_events().await;
    Ok(Report::new(plan, &targets, &phase.recorder.borrow(), servers, client))
}

impl Phase<'_> {
    /// Starts one worker per connection. `work` is called with the worker number to create its
    /// workload.
    fn spawn(&self, work: impl Fn(u64) -> Option<(Workload, Pace)>) -> Result<JoinSet<()>> {
        let mut workers = JoinSet::new();
        for (index, endpoint) in self.targets.iter().cycle().take(self.plan.conns()).enumerate() {
            let (workload, pace) = work(index as u64).ok_or(NO_TEMPLATE)?;
            let worker = Worker {
                idle_watches: self.plan.idle_watches_per_connection(),
                endpoint: endpoint.clone(),
                keyspace: self.plan.keyspace.clone(),
                workload,
                pace,
                slots: share(self.plan.clients, self.plan.conns(), index),
                timer: Timer::new()?,
                recorder: Rc::clone(&self.recorder),
                connection: None,
            };
            workers.spawn_local(worker.run(self.deadline));
        }
        Ok(workers)
    }

    /// Waits until every watcher has received an event for every acknowledged write. Events still
    /// missing at the deadline are counted as errors.
    async fn wait_for_events(&self) {
        let watchers = if self.plan.has_watchers() { self.plan.watchers as u64 } else { 0 };
        let missing = || {
            let recorder = self.recorder.borrow();
            let expected = recorder.count(Kind::Put).saturating_mul(watchers);
            expected.saturating_sub(recorder.count(Kind::Event))
        };
        while missing() > 0 && Instant::now() < self.deadline {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let missing = missing();
        self.recorder.borrow_mut().add_errors(CallError::MissedEvent, missing);
    }
}

/// Writes every key once.
async fn preload(plan: &Plan, targets: &[String]) -> Result {
    let start = Instant::now();
    let deadline = start + PRELOAD_TIMEOUT;
    let recorder = Rc::new(RefCell::new(Recorder::new(start, deadline + PRELOAD_TIMEOUT)));
    let phase = Phase { plan, targets, recorder, deadline };
    let workers = phase.spawn(|worker| {
        let (workload, left) = Workload::preload(plan, worker, plan.conns() as u64)?;
        Some((workload, Pace::Count { left }))
    })?;
    tokio::select! {
        _ = workers.join_all() => {}
        never = progress::preload(&phase.recorder, plan.keys) => match never {},
    }
    match phase.recorder.borrow().errors().first_key_value() {
        None => Ok(()),
        Some((error, count)) => Err(format!("failed to preload {count} keys: {error}").into()),
    }
}
