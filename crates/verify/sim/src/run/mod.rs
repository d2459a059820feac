//! Runs one seed: injects faults, ends them, waits for the cluster to recover, and runs the
//! checkers. Uses all folders but `swarm`.

pub mod report;
pub mod scale;
pub mod shrink;
pub mod summary;
mod workloads;

use crate::check::live::{self, RecoveryTimes};
use crate::faults::scenario::Scenario;
use crate::faults::{clients, impatient, recovery, space, startup};
use crate::params::{Network, Params, ProtocolKind, Theme};
use crate::record::Violation;
use crate::record::counts::OPERATIONS_MIN;
use crate::workload::{Driver, Signal};
use crate::world::script::{Intervention, ScriptAction, Step};
use crate::world::{Capture, World};
use base::Time;
use base::prng::Prng;
use core::cell::Cell;
use core::time::Duration;
use report::{Marks, Report, VERSION};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The maximum time by which the fault phase is extended if it has had too few requests or faults.
const EXTENSION_MAX: Duration = Duration::from_secs(600);

/// The time allowed for a key rotation, as a multiple of the time needed to copy the fullest disk.
/// A rotation rewrites both checkpoints, and scans the disk in between.
const ROTATION_TRANSFERS: u32 = 8;

/// The options of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// The seed that determines every random choice.
    pub seed: u64,
    /// The focus of the run; `None` lets the seed choose.
    pub theme: Option<Theme>,
    /// The consensus protocol.
    pub protocol: ProtocolKind,
    /// Makes disks acknowledge syncs before the data is durable. This deliberate bug is used to
    /// test the checkers.
    pub lying_disk: bool,
    /// Injects more corruption than the system is designed to survive, such as the loss of both
    /// checkpoints on several nodes.
    pub excess_corruption: bool,
    /// The network model. If `None`, scenarios use the lossy network and other runs let the seed
    /// choose.
    pub network: Option<Network>,
    /// The number of nodes; `None` lets the seed choose.
    pub nodes: Option<usize>,
    /// The duration of the fault phase; `None` lets the seed choose.
    pub time: Option<Duration>,
    /// A hand-written fault schedule that replaces the random faults.
    pub scenario: Option<Scenario>,
    /// The details to record in addition to the counters.
    pub keep: Capture,
}

impl Options {
    /// Returns the `sim run` arguments that reproduce these options with `seed`.
    #[must_use]
    pub fn again(&self, seed: u64) -> String {
        let mut words = self.scenario.as_ref().map_or_else(String::new, |it| it.name.clone() + " ");
        words.push_str(&format!("--seed {VERSION}-{seed}"));
        for (flag, value) in [
            (" --theme ", self.theme.map(|theme| theme.word().to_owned())),
            (" --protocol ", self.non_default_protocol().map(|kind| kind.name().to_owned())),
            (" --network ", self.network.map(|network| network.word().to_owned())),
            (" --nodes ", self.nodes.map(|nodes| nodes.to_string())),
            (" --time ", self.time.map(|time| format!("{}ms", time.as_millis()))),
            (" --lying-disk", self.lying_disk.then(String::new)),
        ] {
            words.extend(value.map(|value| format!("{flag}{value}")));
        }
        words
    }

    /// Returns the protocol, unless it is the default.
    fn non_default_protocol(&self) -> Option<ProtocolKind> {
        Some(self.protocol).filter(|kind| *kind != ProtocolKind::default())
    }

    /// Generates the parameters of the run, and overrides them with these options.
    #[must_use]
    pub fn params(&self, prng: &mut Prng) -> Params {
        let theme = self.scenario.as_ref().and_then(|it| it.theme).or(self.theme);
        let mut params = Params::new(prng, theme, self.lying_disk);
        params.protocol = self.protocol;
        if self.excess_corruption {
            params.faults.excess_corruption = true;
            params.faults.double_corruption = 3_000;
            params.faults.log_corruption = 5_000;
        }
        if let Some(scenario) = &self.scenario {
            scenario.set(&mut params);
        }
        let usual = self.scenario.as_ref().map(|_| Network::Lossy);
        params.connect(self.network.or(usual), prng);
        if params.startup.is_none() && params.clients.is_none() {
            params.nodes = self.nodes.unwrap_or(params.nodes);
        }
        if self.scenario.is_none() && !params.is_scripted() {
            params.draw_pipelining(self.seed);
            params.choose_turn_budget(self.seed);
            params.choose_read_allowance(self.seed);
            params.choose_encryption(self.seed);
            params.choose_values_on_disk(self.seed);
            params.choose_backlog(self.seed);
        }
        if self.scenario.is_none() {
            params.choose_memory(self.seed);
        }
        params.choose_space_script(self.seed);
        params.count_equally();
        params.fault_time = self.time.unwrap_or(params.fault_time);
        params
    }
}

/// Runs one seed. A panic, such as a failed assertion in the node code, is caught and reported as a
/// violation.
#[must_use]
pub fn run(options: Options) -> Report {
    let mut prng = Prng::new(options.seed);
    let params = options.params(&mut prng);
    let again = options.again(options.seed);
    let extend = options.time.is_none() && options.scenario.is_none();
    let plan = RunPlan { keep: options.keep, scenario: options.scenario, script: None, extend };
    Report { again, ..play(options.seed, params, prng, plan) }
}

/// Replays a recorded script with the given parameters. The script replaces the random faults and
/// requests.
#[must_use]
pub fn run_script(seed: u64, mut params: Params, keep: Capture, script: Vec<Step>) -> Report {
    let mut prng = Prng::new(seed);
    let heal = ScriptAction::Intervention(Intervention::Heal);
    if let Some(step) = script.iter().find(|step| step.act == heal) {
        params.fault_time = step.at.since(World::START);
    }
    // Advance the generator to the state that it had in the original run.
    drop(Params::new(&mut prng, Some(params.theme), params.disk.lies));
    play(seed, params, prng, RunPlan { keep, script: Some(script), ..RunPlan::default() })
}

/// The settings of a run that do not depend on the seed.
#[derive(Clone, Debug, Default)]
struct RunPlan {
    /// Whether the fault phase is extended until it has had enough requests and faults.
    extend: bool,
    keep: Capture,
    scenario: Option<Scenario>,
    script: Option<Vec<Step>>,
}

fn play(seed: u64, mut params: Params, mut prng: Prng, plan: RunPlan) -> Report {
    let before = Marks::now();
    let mut world = World::new(&params, prng.fork(), plan.keep);
    let skips_recovery = plan.scenario.as_ref().is_some_and(|it| it.skips_recovery);
    let workloads = match params.is_scripted() {
        true => Vec::new(),
        false => workloads::create(plan.scenario, plan.script, prng.clone(), &mut world),
    };
    let mut driver = Driver::new(world, workloads);
    let ended = catch_unwind(AssertUnwindSafe(|| {
        if let Some(own) = params.impatient {
            return impatient::run(&mut driver.world, own, prng);
        }
        if let Some(own) = params.startup {
            return startup::run(&mut driver.world, own, prng);
        }
        if let Some(own) = params.recovery {
            return recovery::run(&mut driver.world, own, prng);
        }
        if let Some(own) = params.space {
            return space::run(&mut driver.world, own, prng);
        }
        if let Some(own) = params.clients {
            return clients::run(&mut driver.world, own, prng);
        }
        if params.is_manual {
            play_manual(&mut driver);
        } else {
            params.fault_time = inject_faults(&mut driver, plan.extend);
        }
        if !skips_recovery {
            finish(&mut driver);
        }
    }));
    if let Err(panic) = ended {
        driver.world.violations.push(Violation::new("invariant", panic_message(panic.as_ref())));
    }
    driver.for_each(|workload, driver| workload.report(driver));
    let Driver { mut world, findings, .. } = driver;
    let ended_at = world.now();
    world.invariants.count(&mut world.counts);
    world.counts.millis = u64::try_from(ended_at.since(Time::ZERO).as_millis()).unwrap_or(0);
    world.violations.extend(world.invariants.retransmission.and_then(|it| it.found));
    let failed_at = findings.failed_at.or((!world.violations.is_empty()).then_some(ended_at));
    Report {
        seed,
        again: format!("--seed {VERSION}-{seed}"),
        params,
        counts: world.counts,
        marks: Marks::now().since(&before),
        trace: world.recorder.trace.hash(),
        steps: world.recorder.script.unwrap_or_default(),
        settled: findings.settled,
        timeline: world.recorder.timeline.into_events(),
        progress: findings.recovery,
        evidence: findings.evidence.filter(|_| plan.keep.evidence),
        session_calls: findings.session_calls,
        scenario_calls: findings.scenario_calls,
        replicas: world.recorder.replicas.unwrap_or_default().into_snapshots(),
        failed_at,
        trace_lines: world.recorder.trace.into_lines(),
        violations: world.violations,
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default()
}

thread_local! {
    static PROGRESS: Cell<Time> = const { Cell::new(Time::ZERO) };
}

/// Returns how far the latest manual scenario on this thread has got.
///
/// WebAssembly cannot catch a panic, so a failed assertion destroys the recording. The caller can
/// get it back by running the scenario again up to this time (see [`Scenario::stop_at`]).
#[must_use]
pub fn progress() -> Time {
    PROGRESS.get()
}

/// Starts the nodes and runs a manual scenario to its end, even if a checker reports a violation.
fn play_manual(driver: &mut Driver) {
    PROGRESS.set(Time::ZERO);
    (0..driver.world.size()).for_each(|node| driver.world.start(node, None));
    let end = driver.world.now() + driver.world.params.fault_time;
    // Time only advances with events, and there are none while all nodes are down.
    driver.world.set_timer_at(end, ());
    while driver.step(&mut (), end) {
        let now = driver.world.now();
        PROGRESS.set(now);
        if !driver.world.violations.is_empty() {
            driver.findings.failed_at.get_or_insert(now);
            // Once the replicas disagree, every later entry adds another violation.
            driver.world.violations.truncate(1);
        }
    }
}

/// Starts the nodes and runs the fault phase. Returns the scheduled duration of that phase,
/// including extensions.
fn inject_faults(driver: &mut Driver, extend: bool) -> Duration {
    (0..driver.world.size()).for_each(|node| driver.world.start(node, None));
    let begun = driver.world.now();
    let mut end = begun + driver.world.params.fault_time;
    let latest = end + EXTENSION_MAX;
    while !driver.run_until(&mut (), end, |(), _| false) {
        let world = &mut driver.world;
        let enough = !extend || world.counts.is_quorum();
        if enough || end >= latest {
            world.counts.short += u64::from(!enough);
            break;
        }
        end += world.params.election;
        // Don't inject extra faults in high-latency runs, where the progress checker needs the
        // cluster to recover between faults.
        if world.counts.operations() >= OPERATIONS_MIN && !world.params.is_far() {
            world.signal(Signal::InjectFault);
            driver.deliver_signals(&mut ());
        }
    }
    end.since(begun)
}

/// Ends all faults, and runs the final phases of every workload.
fn finish(driver: &mut Driver) {
    driver.for_each(|workload, driver| workload.stop(&mut driver.world));
    if !driver.world.violations.is_empty() {
        return;
    }
    // Validate now, while the clients still have their connections, sessions and locks.
    driver.world.hosts.validate();
    driver.world.faults().heal();
    driver.for_each(|workload, driver| workload.drain(driver));
    await_convergence(driver);
    driver.for_each(|workload, driver| workload.recover(driver));
    driver.for_each(|workload, driver| {
        if driver.world.violations.is_empty() {
            workload.verify(driver);
        }
    });
    driver.for_each(|workload, driver| {
        if driver.world.violations.is_empty() {
            workload.check_history(driver);
        }
    });
    if driver.world.violations.is_empty() {
        await_rotations(driver);
    }
    driver.world.hosts.validate();
}

/// Waits for all data key rotations to finish, and reports a violation if one takes too long.
fn await_rotations(driver: &mut Driver) {
    let world = &driver.world;
    let limit = world.params.election_budget() * live::CONVERGENCE_ELECTIONS_MAX
        + world.transfer_time() * ROTATION_TRANSFERS;
    let end = world.now() + limit;
    let rotating = |world: &World| {
        world.hosts.iter().enumerate().find_map(|(node, it)| Some((node, it.rotation()?)))
    };
    while let Some((node, status)) = rotating(&driver.world) {
        if !driver.step(&mut (), end) {
            let failure = status.failure.map(|why| format!(": {why}")).unwrap_or_default();
            let text = format!(
                "{} did not finish rotating its encryption keys within {limit:.1?}{failure}",
                crate::record::name(node)
            );
            return driver.world.violations.push(Violation::new("rotation", text));
        }
    }
}

/// Waits for the nodes to converge without new requests. This checks that they detect lost messages
/// without the help of a later write. The deadline includes the time needed to transfer data.
fn await_convergence(driver: &mut Driver) {
    let election = driver.world.params.election_budget();
    let begun = driver.world.now();
    let limit = election * live::CONVERGENCE_ELECTIONS_MAX + driver.world.transfer_time();
    let states =
        |world: &World| (0..world.size()).map(|node| world.hosts.states(node)).collect::<Vec<_>>();
    let agree = |states: Vec<live::States>| {
        states.iter().all(|it| Some(it) == states.first() && it.iter().all(|it| it.1.is_some()))
    };
    while !(driver.world.all_caught_up() && agree(states(&driver.world))) {
        if !driver.step(&mut (), begun + limit) {
            return driver
                .world
                .violations
                .extend(live::unconverged(&states(&driver.world), limit));
        }
    }
    let waited = driver.world.now().since(begun);
    driver.findings.recovery.level = Some(RecoveryTimes::thousandths(waited, election));
}
