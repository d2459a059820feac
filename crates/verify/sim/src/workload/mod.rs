//! Workloads: everything that acts on a simulated cluster, each with its clients and its checkers. `run/workloads`
//! lists them. Uses `world` and the folders below it.

pub(crate) mod consistency;
pub(crate) mod consul;
pub(crate) mod etcd;
pub(crate) mod generate;
pub(crate) mod members;
pub(crate) mod operator;
mod pending;
pub(crate) mod permissions;
pub(crate) mod progress;
pub(crate) mod shards;
pub(crate) mod zookeeper;

use crate::check::consistency::SessionCall;
use crate::check::etcd::evidence::Evidence;
use crate::check::live::RecoveryTimes;
use crate::world::script::ScriptAction;
use crate::world::{Message, Observed, World};
use base::{Revision, Time};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Clients, or a source of faults, with the checkers for them. Violations go to `World::violations`.
///
/// Every workload receives every message and observation, and ignores those of others. The methods from `stop` on
/// are called once, in their order here; while one of them steps the [`Driver`], all workloads keep running.
pub(crate) trait Workload {
    /// Handles a timer or a signal.
    fn on_message(&mut self, _message: &Message, _world: &mut World) {}

    /// Handles something that happened in the cluster.
    fn on_observed(&mut self, _observed: &Observed, _world: &mut World) {}

    /// The fault phase is over: starts nothing new.
    fn stop(&mut self, _world: &mut World) {}

    /// The world is healed: completes what would keep the nodes from converging.
    fn drain(&mut self, _driver: &mut Driver) {}

    /// The nodes have converged: requires that they serve again in time.
    fn recover(&mut self, _driver: &mut Driver) {}

    /// Sends the final requests and checks their responses. Skipped after a violation.
    fn verify(&mut self, _driver: &mut Driver) {}

    /// No workload writes any more: checks the recorded history. Skipped after a violation.
    fn check_history(&mut self, _driver: &mut Driver) {}

    /// Adds to the report, however the run has ended.
    fn report(&mut self, _driver: &mut Driver) {}
}

/// Stands in where no workload steps the driver.
impl Workload for () {}

/// What one workload tells the others, through `World::signal`.
#[derive(Clone, Debug)]
pub(crate) enum Signal {
    /// A script or scenario wants this request sent, or this operator action performed.
    Perform(ScriptAction),
    /// This node is to receive a burst of writes.
    WriteBurst(usize),
    /// The logs are to grow, so that they drop old segments.
    FillLogs,
    /// A client of the default keyspace has seen a newer revision.
    Revision(Revision),
    /// The progress checker has taken a sample.
    ProgressSampled,
    /// The run lacks faults.
    InjectFault,
}

/// What workloads add to the report of a run.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) recovery: RecoveryTimes,
    pub(crate) settled: Option<u64>,
    pub(crate) evidence: Option<Evidence>,
    pub(crate) session_calls: Vec<SessionCall>,
}

/// Steps a world and passes its events to the workloads.
pub(crate) struct Driver {
    pub(crate) world: World,
    pub(crate) findings: Findings,
    /// The slot of the workload that steps the driver is empty meanwhile.
    workloads: Vec<Option<Box<dyn Workload>>>,
}

impl Driver {
    pub(crate) fn new(world: World, workloads: Vec<Box<dyn Workload>>) -> Self {
        let workloads = workloads.into_iter().map(Some).collect();
        Self { world, findings: Findings::default(), workloads }
    }

    /// Calls each workload in turn. One that panics is kept, so that it can still report.
    pub(crate) fn for_each(&mut self, call: impl Fn(&mut dyn Workload, &mut Self)) {
        for index in 0..self.workloads.len() {
            let Some(mut workload) = self.workloads.get_mut(index).and_then(Option::take) else {
                continue;
            };
            let result = catch_unwind(AssertUnwindSafe(|| call(workload.as_mut(), self)));
            if let Some(slot) = self.workloads.get_mut(index) {
                *slot = Some(workload);
            }
            result.unwrap_or_else(|panic| resume_unwind(panic));
        }
    }

    /// Processes the next event, if there is one up to `end`, and returns whether there was. `caller` is the
    /// workload that calls this.
    pub(crate) fn step(&mut self, caller: &mut dyn Workload, end: Time) -> bool {
        if !self.world.step(end) {
            return false;
        }
        self.deliver_signals(caller);
        for observed in core::mem::take(&mut self.world.observed) {
            self.broadcast(caller, |workload, world| workload.on_observed(&observed, world));
            self.deliver_signals(caller);
        }
        true
    }

    /// Steps until `is_done` or a violation. Returns `false` if `end` comes first.
    pub(crate) fn run_until<W: Workload>(
        &mut self,
        caller: &mut W,
        end: Time,
        is_done: impl Fn(&W, &World) -> bool,
    ) -> bool {
        while self.world.violations.is_empty() && !is_done(caller, &self.world) {
            if !self.step(caller, end) {
                return false;
            }
        }
        true
    }

    /// Delivers the pending signals, and those that they cause.
    pub(crate) fn deliver_signals(&mut self, caller: &mut dyn Workload) {
        while let Some(message) = self.world.signals.pop_front() {
            self.broadcast(caller, |workload, world| workload.on_message(&message, world));
        }
    }

    fn broadcast(
        &mut self,
        caller: &mut dyn Workload,
        call: impl Fn(&mut dyn Workload, &mut World),
    ) {
        for slot in &mut self.workloads {
            match slot {
                Some(workload) => call(workload.as_mut(), &mut self.world),
                None => call(caller, &mut self.world),
            }
        }
    }
}
