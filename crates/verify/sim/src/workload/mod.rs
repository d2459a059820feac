//! The workloads, which act on a simulated cluster. Each has its own clients and checkers, and is
//! registered in `run/workloads`. Uses `world` and the folders below it.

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
use crate::record::calls::{ClientRequest, ScenarioCall};
use crate::world::script::ScriptAction;
use crate::world::{Message, Observed, World};
use base::{Revision, Time};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// A set of clients or a source of faults, together with its checkers. Violations are added to
/// `World::violations`.
///
/// Every workload receives every message and observation, and ignores those that belong to other
/// workloads. The methods from `stop` onward are the final phases of a run, and are called once
/// each, in the order listed here. While one workload steps the [`Driver`], all the others keep
/// running.
pub(crate) trait Workload {
    /// Handles a timer or a signal.
    fn on_message(&mut self, _message: &Message, _world: &mut World) {}

    /// Handles an event in the cluster.
    fn on_observed(&mut self, _observed: &Observed, _world: &mut World) {}

    /// Called when the fault phase ends. The workload must not start any new operations.
    fn stop(&mut self, _world: &mut World) {}

    /// Called after all faults have been cleared. Completes any work that would prevent the nodes
    /// from converging.
    fn drain(&mut self, _driver: &mut Driver) {}

    /// Called after the nodes have converged. Checks that they serve requests again in time.
    fn recover(&mut self, _driver: &mut Driver) {}

    /// Sends the final requests and checks their responses. Skipped if a violation has been found.
    fn verify(&mut self, _driver: &mut Driver) {}

    /// Checks the recorded history, after all workloads have stopped writing. Skipped if a
    /// violation has been found.
    fn check_history(&mut self, _driver: &mut Driver) {}

    /// Adds the workload's findings to the report, regardless of how the run ended.
    fn report(&mut self, _driver: &mut Driver) {}
}

/// A placeholder for stepping the driver from outside any workload.
impl Workload for () {}

/// A message from one workload to the others, sent with `World::signal`.
#[derive(Clone, Debug)]
pub(crate) enum Signal {
    /// Sends a request or performs an operator action from a script or scenario.
    Perform(ScriptAction),
    /// Sends a request that a scenario spells out.
    Request { node: usize, request: ClientRequest },
    /// Sends a burst of writes to this node.
    WriteBurst(usize),
    /// Writes enough data to make the logs drop their old segments.
    FillLogs,
    /// A client of the default keyspace has observed a newer revision.
    Revision(Revision),
    /// The progress checker has taken a sample.
    ProgressSampled,
    /// Injects an extra fault, because the run has had too few.
    InjectFault,
}

/// The results that workloads contribute to a run's report.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) recovery: RecoveryTimes,
    pub(crate) settled: Option<u64>,
    pub(crate) evidence: Option<Evidence>,
    pub(crate) session_calls: Vec<SessionCall>,
    pub(crate) scenario_calls: Vec<ScenarioCall>,
    /// The time of the first violation, if the run continued after it.
    pub(crate) failed_at: Option<Time>,
}

/// Steps a world, and dispatches its events to the workloads.
pub(crate) struct Driver {
    pub(crate) world: World,
    pub(crate) findings: Findings,
    /// The workloads. A workload's slot is empty while that workload is stepping the driver.
    workloads: Vec<Option<Box<dyn Workload>>>,
}

impl Driver {
    pub(crate) fn new(world: World, workloads: Vec<Box<dyn Workload>>) -> Self {
        let workloads = workloads.into_iter().map(Some).collect();
        Self { world, findings: Findings::default(), workloads }
    }

    /// Calls `call` for each workload. A workload that panics is kept, so that it can still
    /// contribute to the report.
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

    /// Processes the next event, unless it is later than `end`. Returns true if an event was
    /// processed. `caller` is the workload that is stepping the driver.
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

    /// Steps until `is_done` returns true or a violation is found. Returns `false` if `end` is
    /// reached first.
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

    /// Delivers all pending signals, including any that they trigger.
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
