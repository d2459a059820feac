//! Runs one seed: injects faults, heals them, requires recovery, then runs the checkers. Uses all folders but `swarm`.

mod ending;
pub mod report;
pub mod shrink;

use crate::check::etcd::evidence::Evidence;
use crate::check::live::RecoveryTimes;
use crate::check::progress::ProgressChecker;
use crate::faults::random::RandomFaults;
use crate::faults::scenario::Scenario;
use crate::faults::scenario_runner::ScenarioRunner;
use crate::params::{Network, Params, ProtocolKind, Theme};
use crate::record::Violation;
use crate::record::counts::OPERATIONS_MIN;
use crate::record::history::{History, Op};
use crate::run::report::{Marks, Report, VERSION};
use crate::workload::churn::ChurnWorkload;
use crate::workload::etcd::clients::SimClients;
use crate::workload::etcd::settle::StabilityCheck;
use crate::workload::etcd::watchers::Watchers;
use crate::workload::members::MembershipWorkload;
use crate::workload::operator::Operator;
use crate::workload::permissions::PermissionWorkload;
use crate::workload::shards::ShardWorkload;
use crate::world::script::{ScriptAction, Step};
use crate::world::{Capture, Observed, Timer, World};
use base::prng::Prng;
use base::{RequestId, Time};
use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The writes in a burst at an isolated leader: more than the other nodes commit meanwhile.
const BURST_WRITES: usize = 80;
/// How much longer than was drawn a world goes on that has not done enough.
const LONGER_MAX: Duration = Duration::from_secs(600);

/// The sampling interval of the progress checker.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The options of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// Decides everything.
    pub seed: u64,
    /// The focus of the run; `None` lets the seed choose.
    pub theme: Option<Theme>,
    /// The consensus protocol.
    pub protocol: ProtocolKind,
    /// Whether the seed also draws election and commit quorums, if the protocol supports flexible quorums.
    pub flexible: bool,
    /// A deliberate bug of the world: its disks say "synced" too early.
    pub lying_disk: bool,
    /// Corruption that exceeds the guarantees: a node loses both checkpoints.
    pub excess_corruption: bool,
    /// The network model; `None` lets the seed choose, or selects the lossy network for a scenario.
    pub network: Option<Network>,
    /// Nodes of the cluster; `None` lets the seed choose.
    pub nodes: Option<usize>,
    /// How long faults are injected; `None` lets the seed choose.
    pub time: Option<Duration>,
    /// A hand-written fault schedule that replaces the random faults.
    pub scenario: Option<Scenario>,
    /// What is kept beside the counts.
    pub keep: Capture,
}

impl Options {
    /// The arguments of `sim run` that reproduce these options with `seed`.
    #[must_use]
    pub fn again(&self, seed: u64) -> String {
        let mut words = self.scenario.as_ref().map_or_else(String::new, |it| it.name.clone() + " ");
        words.push_str(&format!("--seed {VERSION}-{seed}"));
        for (flag, value) in [
            (" --theme ", self.theme.map(|theme| theme.word().to_owned())),
            (" --protocol ", self.non_default_protocol().map(|kind| kind.name().to_owned())),
            (" --flexible", self.flexible.then(String::new)),
            (" --network ", self.network.map(|network| network.word().to_owned())),
            (" --nodes ", self.nodes.map(|nodes| nodes.to_string())),
            (" --time ", self.time.map(|time| format!("{}ms", time.as_millis()))),
            (" --lying-disk", self.lying_disk.then(String::new)),
        ] {
            words.extend(value.map(|value| format!("{flag}{value}")));
        }
        words
    }

    /// The protocol, if it is not the usual one.
    fn non_default_protocol(&self) -> Option<ProtocolKind> {
        Some(self.protocol).filter(|kind| *kind != ProtocolKind::default())
    }

    /// Draws the parameters and applies these options as overrides.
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
        params.nodes = self.nodes.unwrap_or(params.nodes);
        params.count_equally();
        if self.flexible && params.protocol.takes_any_quorums() {
            params.count_flexibly(prng);
        }
        params.fault_time = self.time.unwrap_or(params.fault_time);
        params
    }
}

/// Runs one seed. An invariant that is broken inside (a panic) is a
/// violation like the others.
#[must_use]
pub fn run(options: Options) -> Report {
    let mut prng = Prng::new(options.seed);
    let params = options.params(&mut prng);
    let again = options.again(options.seed);
    let least = options.time.is_none() && options.scenario.is_none();
    let plan = RunPlan { keep: options.keep, scenario: options.scenario, script: None, least };
    Report { again, ..play(options.seed, params, prng, plan) }
}

/// Runs a script with previously drawn parameters. The script replaces the random faults and requests.
#[must_use]
pub fn run_script(seed: u64, params: Params, keep: Capture, script: Vec<Step>) -> Report {
    let mut prng = Prng::new(seed);
    // Advance the generator to the state that it had in the original run.
    drop(Params::new(&mut prng, Some(params.theme), params.disk.lies));
    play(seed, params, prng, RunPlan { keep, script: Some(script), ..RunPlan::default() })
}

/// The settings of a run that are not drawn.
#[derive(Clone, Debug, Default)]
struct RunPlan {
    /// Whether it goes on until it has done enough to prove something.
    least: bool,
    keep: Capture,
    scenario: Option<Scenario>,
    script: Option<Vec<Step>>,
}

fn play(seed: u64, mut params: Params, prng: Prng, plan: RunPlan) -> Report {
    let before = Marks::now();
    let keeps_evidence = plan.keep.evidence;
    let mut simulation = Simulation::new(&params, prng, plan);
    let ended = catch_unwind(AssertUnwindSafe(|| simulation.play(&params)));
    if let Err(panic) = ended {
        simulation.world.violations.push(Violation::new("invariant", words(panic.as_ref())));
    }
    params.fault_time = simulation.lasted;
    let mut counts = simulation.world.counts;
    (counts.elections, counts.states, counts.checkpoints) = simulation.world.agreed();
    let history = simulation.evidence.as_ref().map_or(&simulation.history, |it| &it.history);
    counts.millis =
        u64::try_from(simulation.world.now().since(Time::ZERO).as_millis()).unwrap_or(0);
    let (trace, steps) = (simulation.world.trace.hash(), simulation.world.take_done());
    Report {
        seed,
        again: format!("--seed {VERSION}-{seed}"),
        params,
        counts,
        marks: Marks::now().since(&before),
        trace,
        steps,
        settled: simulation.settle.and_then(|settle| settle.percent()),
        timeline: simulation.world.timeline.into_events(history),
        progress: simulation.progress,
        evidence: simulation.evidence.filter(|_| keeps_evidence),
        trace_lines: simulation.world.trace.into_lines(),
        violations: simulation.world.violations,
    }
}

fn words(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default()
}

/// A world with its workloads, fault injectors and checkers.
struct Simulation {
    world: World,
    callers: SimClients,
    watchers: Watchers,
    fault_time: RandomFaults,
    operator: Operator,
    runner: ScenarioRunner,
    settle: Option<StabilityCheck>,
    /// Checks progress during faults.
    monitor: Option<ProgressChecker>,
    /// What a new leader may cost a lease that nobody renews, if the scenario demands that.
    failover: Option<Duration>,
    /// The keyspace of several shards, if the world is about one.
    shards: Option<ShardWorkload>,
    members: MembershipWorkload,
    /// Keyspaces that come and go, if there are any.
    churn: Option<ChurnWorkload>,
    /// A user whose rights come and go, if the world is about one.
    rights: Option<PermissionWorkload>,
    history: History,
    /// What is done instead of what would be drawn.
    script: Option<Vec<Step>>,
    /// How soon the healed cluster worked again.
    progress: RecoveryTimes,
    /// When the cluster had recovered and all clients were idle.
    quiet: Time,
    /// The input of the checkers.
    evidence: Option<Evidence>,
    /// Whether it goes on until it has done enough to prove something.
    least: bool,
    /// How long faults were injected.
    lasted: Duration,
}

impl Simulation {
    fn new(params: &Params, mut prng: Prng, plan: RunPlan) -> Self {
        let mut history = History::default();
        let mut world = World::new(params, prng.fork(), plan.keep);
        let quota = params.may_exceed_quota();
        let callers = SimClients::new(params.load.clone(), quota, prng.fork(), &mut world);
        let watchers = Watchers::new(&params.load, prng.fork(), &mut world, &mut history);
        let mut fault_time = RandomFaults::new(params.faults.clone(), prng.fork(), &mut world);
        if plan.scenario.is_some() {
            // A crashed node stays down until the scenario starts it.
            fault_time = RandomFaults::none(&mut world);
        }
        let operator = Operator::new(params.faults.operator, prng.fork(), &mut world);
        let scenario = plan.scenario.unwrap_or_default();
        let settle = StabilityCheck::new(&scenario, params.election, &mut world);
        let failover = scenario.leases.map(|elections| params.election * elections);
        let runner = ScenarioRunner::new(scenario, &mut world);
        let shared = params.theme == Theme::Shards;
        let shards = shared.then(|| ShardWorkload::new(params.election, prng.fork(), &mut world));
        let every = params.faults.members;
        let members = MembershipWorkload::new(every, params.election, prng.fork(), &mut world);
        let churn = (params.churn > 0)
            .then(|| ChurnWorkload::new(params.churn, params.election, prng.fork(), &mut world));
        let rights = params
            .has_users()
            .then(|| PermissionWorkload::new(params.election, prng.fork(), &mut world));
        let (script, least, lasted) = (plan.script, plan.least, params.fault_time);
        let (progress, evidence) = (RecoveryTimes::default(), None);
        let monitor = params
            .is_far()
            .then(|| ProgressChecker::new(params.protocol_limits(), params.voters.clone()));
        if monitor.is_some() {
            world.set_timer(SAMPLE_INTERVAL, Timer::SampleProgress);
        }
        let mut simulation = Self {
            world,
            callers,
            watchers,
            fault_time,
            operator,
            runner,
            settle,
            monitor,
            failover,
            shards,
            members,
            churn,
            rights,
            history,
            script,
            progress,
            quiet: Time::ZERO,
            evidence,
            least,
            lasted,
        };
        simulation.follow_script();
        simulation
    }

    /// Disables random faults and requests, and schedules the steps of the script.
    fn follow_script(&mut self) {
        let Some(steps) = &self.script else { return };
        self.fault_time = RandomFaults::none(&mut self.world);
        self.operator.stop();
        self.callers.stop();
        self.callers.number_apart();
        for (number, step) in steps.iter().enumerate() {
            self.world.set_timer_at(step.at, Timer::Step(number));
        }
    }

    fn on_step(&mut self, number: usize) {
        let Self { world, callers, operator, history, script, .. } = self;
        match script.as_ref().and_then(|steps| steps.get(number)).map(|step| &step.act) {
            Some(ScriptAction::Intervention(intervention)) => {
                world.act(intervention);
                operator.act(intervention, world);
            }
            Some(ScriptAction::Call { client, node, what }) => {
                callers.ask(*client, *node, what.clone(), world, history);
            }
            None => {}
        }
    }

    fn play(&mut self, params: &Params) {
        (0..self.world.size()).for_each(|node| self.world.start(node, None));
        let end = self.run_faults(params);
        let unsettled = self.settle.as_mut().and_then(|settle| settle.end(end));
        self.world.violations.extend(unsettled);
        self.monitor = None;
        self.fault_time.stop();
        self.runner.stop();
        self.operator.stop();
        self.callers.stop();
        self.members.stop();
        self.shards.iter_mut().for_each(ShardWorkload::stop);
        self.churn.iter_mut().for_each(ChurnWorkload::stop);
        self.rights.iter_mut().for_each(PermissionWorkload::stop);
        if self.world.violations.is_empty() {
            self.world.heal();
            self.finish_member_change(params.election_budget());
            self.await_convergence(params.election_budget());
            self.recover(params.election_budget());
            self.check_shards(params.election_budget());
            self.check_deleted(params.election_budget());
            self.check_user_access(params.election_budget());
        }
        if self.world.violations.is_empty() {
            self.await_lease_expiry(params);
            self.check_all(params);
        }
        let wasted =
            self.world.retransmission.take().and_then(|retransmission| retransmission.found);
        self.world.violations.extend(wasted);
    }

    /// Processes one event, if there is one, and passes its responses to the stability check.
    fn advance(&mut self, end: Time) -> bool {
        let Some(answered) = self.step(end) else { return false };
        if let Some(settle) = &mut self.settle {
            let now = self.world.now();
            answered
                .into_iter()
                .for_each(|(id, place)| settle.on_answer(now, id, &self.history, place));
        }
        true
    }

    /// Injects faults for the drawn duration, extended within a bound until there were enough requests and faults.
    /// Returns the end time.
    fn run_faults(&mut self, params: &Params) -> Time {
        let begun = self.world.now();
        let mut end = begun + params.fault_time;
        let most = end + LONGER_MAX;
        while self.world.violations.is_empty() {
            if self.advance(end) {
                continue;
            }
            let enough = !self.least || self.world.counts.are_enough();
            if enough || end >= most {
                self.world.counts.short += u64::from(!enough);
                break;
            }
            // Under the progress checker, the cluster needs time to recover between faults.
            if self.world.counts.operations() >= OPERATIONS_MIN && self.monitor.is_none() {
                // Only the fault count is too low, so inject one now.
                self.fault_time.inject_fault(&mut self.world);
            }
            end += params.election;
        }
        self.lasted = end.since(begun);
        end
    }

    /// Processes one event and returns the completed requests.
    fn step(&mut self, end: Time) -> Option<Vec<(RequestId, usize)>> {
        let timer = self.world.step(end)?;
        let Self { world, callers, watchers, fault_time, operator, runner, .. } = self;
        let Self { settle, shards, members, churn, rights, history, .. } = self;
        match timer {
            Some(Timer::Step(number)) => self.on_step(number),
            Some(Timer::StabilityCheck) => {
                if let Some(settle) = settle {
                    settle.on_timer(callers, world, history);
                }
            }
            Some(Timer::RollBack) => fault_time.on_roll_back(world),
            Some(Timer::SampleProgress) => {
                if let Some(monitor) = &mut self.monitor {
                    world.violations.extend(monitor.on_sample(world.now(), &world.sample()));
                    world.set_timer(SAMPLE_INTERVAL, Timer::SampleProgress);
                    fault_time.maybe_inject_fault(world);
                }
            }
            Some(Timer::ScenarioStep(number)) => runner.on_step(number, world, operator),
            Some(Timer::Caller(caller)) => callers.on_timer(caller, world, history),
            Some(Timer::ClientTimeout(id)) => callers.on_timeout(id, world, history),
            Some(Timer::Watcher(watcher)) => watchers.on_timer(watcher, world, history),
            Some(Timer::Fault) => fault_time.on_fault(world),
            Some(Timer::Restart(node)) => fault_time.on_restart(node, world),
            Some(Timer::Mend(name)) => world.mend(name),
            Some(Timer::Free(node)) => world.free(node),
            Some(Timer::CrashInSync(node)) => fault_time.crash_in_sync(node, world),
            Some(Timer::Figure8Turn) => fault_time.on_figure8_turn(world),
            Some(Timer::Figure8End) => fault_time.on_figure8_end(world),
            Some(Timer::Isolate(node)) => fault_time.isolate(node, world),
            Some(Timer::Operator) => operator.on_timer(world),
            Some(Timer::WriteBurst(node)) => {
                for _ in 0..BURST_WRITES {
                    callers.send_probe(usize::MAX, node, world, history);
                }
            }
            Some(Timer::Loss(node)) => fault_time.on_loss(node, world),
            Some(Timer::Shards(actor)) => {
                shards.iter_mut().for_each(|shards| shards.on_timer(actor, world));
            }
            Some(Timer::Members) => members.on_timer(world),
            Some(Timer::ChurnWorkload(tenant)) => {
                churn.iter_mut().for_each(|churn| churn.on_timer(tenant, world));
            }
            Some(Timer::Rights(actor)) => {
                rights.iter_mut().for_each(|rights| rights.on_timer(actor, world));
            }
            Some(Timer::Again) | None => {}
        }
        Some(self.dispatch_observed())
    }

    /// Dispatches the world's observations to the workloads, and returns the completed requests.
    fn dispatch_observed(&mut self) -> Vec<(RequestId, usize)> {
        let Self { world, callers, watchers, fault_time, operator, runner, .. } = self;
        let Self { settle, shards, members, churn, rights, history, .. } = self;
        let mut answered = Vec::new();
        for observed in world.take_observed() {
            match observed {
                Observed::Answer { id, answer, .. } if operator.on_answer(id, &answer, world) => {}
                Observed::Answer { id, answer, .. } if members.on_answer(id, &answer, world) => {}
                Observed::Answer { id, answer, .. }
                    if shards.as_mut().is_some_and(|it| it.on_answer(id, &answer, world)) => {}
                Observed::Answer { id, answer, .. }
                    if churn.as_mut().is_some_and(|it| it.on_answer(id, &answer, world)) => {}
                Observed::Answer { id, answer, .. }
                    if rights.as_mut().is_some_and(|it| it.on_answer(id, &answer, world)) => {}
                Observed::Answer { id, answer, whole } => {
                    operator.on_response(&answer);
                    let place = callers.on_answer(id, (answer, whole), world, history);
                    let op = place.and_then(|place| history.ops.get(place));
                    let compacted = op.is_some_and(Op::compacted) && watchers.any_open();
                    world.counts.compactions += u64::from(compacted);
                    answered.extend(place.map(|place| (id, place)));
                }
                Observed::Watch { key, event } => watchers.on_event(key, event, world, history),
                Observed::Leads { node } => {
                    operator.on_leader(node);
                    runner.on_leader(node);
                    if let Some(settle) = settle {
                        settle.on_leader(world.now());
                    }
                    fault_time.on_leader(node, world);
                }
                Observed::Installed { node } => watchers.on_installed(node),
                Observed::Behind { node } => fault_time.on_behind(node, world),
                Observed::Left { node } => operator.on_left(node, world),
                Observed::Gone { node } => {
                    callers.on_gone(node, world, history);
                    shards.iter_mut().for_each(|shards| shards.on_gone(node, world));
                    churn.iter_mut().for_each(|churn| churn.on_gone(node, world));
                    rights.iter_mut().for_each(|rights| rights.on_gone(node, world));
                    members.on_gone(node, world);
                    watchers.on_gone(node);
                    fault_time.on_gone(node, world);
                }
                Observed::Removed { node } => members.on_removed(node, world),
            }
        }
        answered
    }
}
