//! Runs this node's share of the health checks, and reports what changes their status.
//!
//! The state says which members run checks and whose turn each check is ([`consul::Check::turn_of`]). `monitor` repeats one
//! check, and `probe` makes one attempt.

mod monitor;
mod probe;

use super::service::ConsulService;
use base::Revision;
use bytes::Bytes;
use consul::{Check, RUNNER_TTL_MS, Report, Response, Row, Turn, Value};
use monitor::{Limits, Monitor, Verdict};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// How often the node looks for changed checks, and sends the results that it has.
const ROUND: Duration = Duration::from_millis(200);

/// The results in one log entry. Each has at most 4 KiB of output.
const REPORTS_MAX: usize = 128;

/// How often a runner renews its timer.
const RENEWAL: Duration = Duration::from_millis(RUNNER_TTL_MS / 4);

/// A check that this node runs.
struct Assignment {
    row: Arc<Row>,
    turn: Turn,
    fingerprint: u64,
    task: AbortHandle,
}

struct Runner {
    service: Arc<ConsulService>,
    member: u64,
    /// The index of the checks that `assigned` was made from.
    index: Revision,
    assigned: HashMap<Bytes, Assignment>,
    tasks: JoinSet<()>,
    limits: Limits,
    verdicts: mpsc::Sender<Verdict>,
    /// Whether any check needs a runner. Without one the members write nothing, and the keyspace can go idle.
    has_checks: watch::Sender<bool>,
}

pub(super) async fn run(service: Arc<ConsulService>) {
    let (verdicts, mut results) = mpsc::channel(8 * REPORTS_MAX);
    let (has_checks, is_needed) = watch::channel(false);
    let member = service.dispatcher().header().member_id.0;
    let limits = Limits::new(&service.config);
    let index = Revision::ZERO;
    let assigned = HashMap::new();
    let mut tasks = JoinSet::new();
    tasks.spawn(stay_listed(Arc::clone(&service), is_needed));
    let mut runner =
        Runner { service, member, index, assigned, tasks, limits, verdicts, has_checks };
    loop {
        sleep(ROUND).await;
        while runner.tasks.try_join_next().is_some() {}
        if !runner.service.setup.exists().await {
            runner.assign(&Response::default());
            sleep(4 * ROUND).await;
            continue;
        }
        match runner.service.keyspace.probes(runner.index).await {
            Ok(response) if response.index > runner.index => runner.assign(&response),
            // The keyspace was made anew, or another replica has answered.
            Ok(response) if response.revision < runner.index => runner.index = Revision::ZERO,
            _ => {}
        }
        let verdicts: Vec<_> =
            std::iter::from_fn(|| results.try_recv().ok()).take(8 * REPORTS_MAX).collect();
        let reports: Vec<_> = verdicts.into_iter().filter_map(|it| runner.report(it)).collect();
        for reports in reports.chunks(REPORTS_MAX) {
            // A report that is lost is made again after the next probe.
            let _ = runner.service.keyspace.report(reports.to_vec()).await;
        }
    }
}

/// Keeps this member among the runners while there are checks.
async fn stay_listed(service: Arc<ConsulService>, mut is_needed: watch::Receiver<bool>) {
    let keyspace = &service.keyspace;
    let mut timer = None;
    while is_needed.wait_for(|it| *it).await.is_ok() {
        let attempt = async {
            let renewed = match timer {
                Some(timer) => keyspace.renew_runner(timer).await.ok()?,
                None => false,
            };
            if !renewed {
                let joined = keyspace.join_runners().await.ok()?;
                timer = joined.rows.first().and_then(|row| runner_in(row)).map(|(_, timer)| timer);
            }
            Some(())
        };
        let _ = timeout(2 * RENEWAL, attempt).await;
        sleep(RENEWAL).await;
    }
}

fn runner_in(row: &Row) -> Option<(u64, i64)> {
    if let Value::Runner { member, timer } = row.value { Some((member, timer)) } else { None }
}

impl Runner {
    /// Starts and stops tasks. A check whose probe and turn are the same keeps its task, and so its rhythm and counts.
    fn assign(&mut self, response: &Response) {
        let runners: Vec<u64> = response
            .rows
            .iter()
            .filter_map(|row| runner_in(row))
            .map(|(member, _)| member)
            .collect();
        let mut before = std::mem::take(&mut self.assigned);
        for row in &response.rows {
            let own = |check: &Check| check.turn_of(self.member, &runners);
            let Some((probe, turn)) = row.check().and_then(|it| it.probe().zip(own(it))) else {
                continue;
            };
            let fingerprint = probe.fingerprint();
            let confirms = turn == Turn::Second;
            let is_same = before.get(&row.key).is_some_and(|it| {
                (it.fingerprint, it.turn == Turn::Second) == (fingerprint, confirms)
            });
            let task = is_same
                .then(|| before.remove(&row.key))
                .flatten()
                .map(|it| it.task)
                .unwrap_or_else(|| {
                    let key = row.key.clone();
                    let slots = self.limits.of(probe.author);
                    let probe = probe.clone();
                    self.tasks.spawn(
                        Monitor { key, probe, confirms, slots, verdicts: self.verdicts.clone() }
                            .run(),
                    )
                });
            self.assigned.insert(
                row.key.clone(),
                Assignment { row: Arc::clone(row), turn, fingerprint, task },
            );
        }
        before.values().for_each(|it| it.task.abort());
        self.limits.forget_unused();
        self.index = response.index;
        self.has_checks.send_replace(response.rows.len() > runners.len());
        self.service.dispatcher().metrics().counted.consul_checks.set(self.assigned.len() as u64);
    }

    /// The report of a verdict, if it changes its check or gives it its first output.
    fn report(&self, Verdict { key, probe, status, output }: Verdict) -> Option<Report> {
        let Assignment { row, turn, .. } =
            self.assigned.get(&key).filter(|it| it.fingerprint == probe)?;
        let check = row.check()?;
        let is_first = check.output.is_empty() && check.status == status;
        (is_first || check.after(*turn, status) != (check.status, check.is_suspected)).then(|| {
            Report { node: check.node.clone(), id: check.id.clone(), probe, status, output }
        })
    }
}
