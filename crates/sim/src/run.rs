//! Runs one seed: injects faults, heals them, requires recovery, then runs the checkers.

mod ending;

use crate::caller::Callers;
use crate::chaos::Chaos;
use crate::check::Violation;
use crate::check::evidence::Evidence;
use crate::check::live::Progress;
use crate::check::progress::Monitor;
use crate::churn::Churn;
use crate::counts::OPERATIONS_LEAST;
use crate::draw::{Draw, Network, ProtocolKind, Theme};
use crate::history::{History, Op};
use crate::members::Members;
use crate::operator::Operator;
use crate::report::{Marks, Report, VERSION};
use crate::rights::Rights;
use crate::runner::ScenarioRunner;
use crate::scenario::Scenario;
use crate::script::{Act, Step};
use crate::settle::Settle;
use crate::shards::Shards;
use crate::watcher::Watchers;
use crate::world::{Alarm, Keep, Observed, World};
use base::prng::Prng;
use base::{RequestId, Time};
use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The writes in a burst at an isolated leader: more than the other nodes commit meanwhile.
const FLOOD: usize = 80;
/// How much longer than was drawn a world goes on that has not done enough.
const LONGER_MAX: Duration = Duration::from_secs(300);

/// The sampling interval of the progress checker.
const LOOK_EVERY: Duration = Duration::from_millis(50);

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
    pub rotten_disk: bool,
    /// The network model; `None` lets the seed choose, or selects the lossy network for a scenario.
    pub network: Option<Network>,
    /// Nodes of the cluster; `None` lets the seed choose.
    pub nodes: Option<usize>,
    /// How long faults are injected; `None` lets the seed choose.
    pub time: Option<Duration>,
    /// A hand-written fault schedule that replaces the random faults.
    pub scenario: Option<Scenario>,
    /// What is kept beside the counts.
    pub keep: Keep,
}

impl Options {
    /// The arguments of `sim run` that reproduce these options with `seed`.
    #[must_use]
    pub fn again(&self, seed: u64) -> String {
        let mut words = self.scenario.as_ref().map_or_else(String::new, |it| it.name.clone() + " ");
        words.push_str(&format!("--seed {VERSION}-{seed}"));
        for (flag, value) in [
            (" --theme ", self.theme.map(|theme| theme.word().to_owned())),
            (" --protocol ", self.spoken().map(|kind| kind.name().to_owned())),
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
    fn spoken(&self) -> Option<ProtocolKind> {
        Some(self.protocol).filter(|kind| *kind != ProtocolKind::default())
    }

    /// Draws the parameters and applies these options as overrides.
    #[must_use]
    pub fn draw(&self, prng: &mut Prng) -> Draw {
        let theme = self.scenario.as_ref().and_then(|it| it.theme).or(self.theme);
        let mut draw = Draw::new(prng, theme, self.lying_disk);
        draw.protocol = self.protocol;
        if self.rotten_disk {
            draw.faults.rotten = true;
            draw.faults.rot_both = 3_000;
            draw.faults.harm = 5_000;
        }
        if let Some(scenario) = &self.scenario {
            scenario.set(&mut draw);
        }
        let usual = self.scenario.as_ref().map(|_| Network::Lossy);
        draw.connect(self.network.or(usual), prng);
        draw.nodes = self.nodes.unwrap_or(draw.nodes);
        draw.count_equally();
        if self.flexible && draw.protocol.takes_any_quorums() {
            draw.count_flexibly(prng);
        }
        draw.chaos = self.time.unwrap_or(draw.chaos);
        draw
    }
}

/// Runs one seed. An invariant that is broken inside (a panic) is a
/// violation like the others.
#[must_use]
pub fn run(options: Options) -> Report {
    let mut prng = Prng::new(options.seed);
    let draw = options.draw(&mut prng);
    let again = options.again(options.seed);
    let least = options.time.is_none() && options.scenario.is_none();
    let plan = Plan { keep: options.keep, scenario: options.scenario, script: None, least };
    Report { again, ..play(options.seed, draw, prng, plan) }
}

/// Runs a script with previously drawn parameters. The script replaces the random faults and requests.
#[must_use]
pub fn run_script(seed: u64, draw: Draw, keep: Keep, script: Vec<Step>) -> Report {
    let mut prng = Prng::new(seed);
    // Advance the generator to the state that it had in the original run.
    drop(Draw::new(&mut prng, Some(draw.theme), draw.disk.lies));
    play(seed, draw, prng, Plan { keep, script: Some(script), ..Plan::default() })
}

/// The settings of a run that are not drawn.
#[derive(Clone, Debug, Default)]
struct Plan {
    /// Whether it goes on until it has done enough to prove something.
    least: bool,
    keep: Keep,
    scenario: Option<Scenario>,
    script: Option<Vec<Step>>,
}

fn play(seed: u64, mut draw: Draw, prng: Prng, plan: Plan) -> Report {
    let before = Marks::now();
    let keeps_evidence = plan.keep.evidence;
    let mut game = Game::new(&draw, prng, plan);
    let ended = catch_unwind(AssertUnwindSafe(|| game.play(&draw)));
    if let Err(panic) = ended {
        game.world.found.push(Violation::new("invariant", words(panic.as_ref())));
    }
    draw.chaos = game.lasted;
    let mut counts = game.world.counts;
    (counts.elections, counts.states, counts.checkpoints) = game.world.agreed();
    let history = game.evidence.as_ref().map_or(&game.history, |it| &it.history);
    counts.millis = u64::try_from(game.world.now().since(Time::ZERO).as_millis()).unwrap_or(0);
    let (trace, steps) = (game.world.story.hash(), game.world.take_done());
    Report {
        seed,
        again: format!("--seed {VERSION}-{seed}"),
        draw,
        counts,
        marks: Marks::now().since(&before),
        trace,
        steps,
        settled: game.settle.and_then(|settle| settle.percent()),
        recording: game.world.recording.develop(history),
        progress: game.progress,
        evidence: game.evidence.filter(|_| keeps_evidence),
        story: game.world.story.into_lines(),
        violations: game.world.found,
    }
}

fn words(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default()
}

/// A world with its workloads, fault injectors and checkers.
struct Game {
    world: World,
    callers: Callers,
    watchers: Watchers,
    chaos: Chaos,
    operator: Operator,
    runner: ScenarioRunner,
    settle: Option<Settle>,
    /// Checks progress during faults.
    monitor: Option<Monitor>,
    /// What a new leader may cost a lease that nobody renews, if the scenario demands that.
    failover: Option<Duration>,
    /// The keyspace of several shards, if the world is about one.
    shards: Option<Shards>,
    members: Members,
    /// Keyspaces that come and go, if there are any.
    churn: Option<Churn>,
    /// A user whose rights come and go, if the world is about one.
    rights: Option<Rights>,
    history: History,
    /// What is done instead of what would be drawn.
    script: Option<Vec<Step>>,
    /// How soon the healed cluster worked again.
    progress: Progress,
    /// When the cluster had recovered and all clients were idle.
    quiet: Time,
    /// The input of the checkers.
    evidence: Option<Evidence>,
    /// Whether it goes on until it has done enough to prove something.
    least: bool,
    /// How long faults were injected.
    lasted: Duration,
}

impl Game {
    fn new(draw: &Draw, mut prng: Prng, plan: Plan) -> Self {
        let mut history = History::default();
        let mut world = World::new(draw, prng.fork(), plan.keep);
        let quota = draw.is_short();
        let callers = Callers::new(draw.callers.clone(), quota, prng.fork(), &mut world);
        let watchers = Watchers::new(&draw.callers, prng.fork(), &mut world, &mut history);
        let mut chaos = Chaos::new(draw.faults.clone(), prng.fork(), &mut world);
        if plan.scenario.is_some() {
            // A crashed node stays down until the scenario starts it.
            chaos = Chaos::none(&mut world);
        }
        let operator = Operator::new(draw.faults.operator, prng.fork(), &mut world);
        let scenario = plan.scenario.unwrap_or_default();
        let settle = Settle::new(&scenario, draw.election, &mut world);
        let failover = scenario.leases.map(|elections| draw.election * elections);
        let runner = ScenarioRunner::new(scenario, &mut world);
        let shared = draw.theme == Theme::Shards;
        let shards = shared.then(|| Shards::new(draw.election, prng.fork(), &mut world));
        let every = draw.faults.members;
        let members = Members::new(every, draw.election, prng.fork(), &mut world);
        let churn = (draw.churn > 0)
            .then(|| Churn::new(draw.churn, draw.election, prng.fork(), &mut world));
        let rights = draw.has_users().then(|| Rights::new(draw.election, prng.fork(), &mut world));
        let (script, least, lasted) = (plan.script, plan.least, draw.chaos);
        let (progress, evidence) = (Progress::default(), None);
        let monitor =
            draw.is_far().then(|| Monitor::new(draw.protocol_limits(), draw.voters.clone()));
        if monitor.is_some() {
            world.remind(LOOK_EVERY, Alarm::Look);
        }
        let mut game = Self {
            world,
            callers,
            watchers,
            chaos,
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
        game.follow_script();
        game
    }

    /// Disables random faults and requests, and schedules the steps of the script.
    fn follow_script(&mut self) {
        let Some(steps) = &self.script else { return };
        self.chaos = Chaos::none(&mut self.world);
        self.operator.stop();
        self.callers.stop();
        self.callers.number_apart();
        for (number, step) in steps.iter().enumerate() {
            self.world.remind_at(step.at, Alarm::Step(number));
        }
    }

    fn on_step(&mut self, number: usize) {
        let Self { world, callers, operator, history, script, .. } = self;
        match script.as_ref().and_then(|steps| steps.get(number)).map(|step| &step.act) {
            Some(Act::Deed(deed)) => {
                world.act(deed);
                operator.act(deed, world);
            }
            Some(Act::Call { client, node, what }) => {
                callers.ask(*client, *node, what.clone(), world, history);
            }
            None => {}
        }
    }

    fn play(&mut self, draw: &Draw) {
        (0..self.world.size()).for_each(|node| self.world.start(node, None));
        let end = self.suffer(draw);
        let unsettled = self.settle.as_mut().and_then(|settle| settle.end(end));
        self.world.found.extend(unsettled);
        self.monitor = None;
        self.chaos.stop();
        self.runner.stop();
        self.operator.stop();
        self.callers.stop();
        self.members.stop();
        self.shards.iter_mut().for_each(Shards::stop);
        self.churn.iter_mut().for_each(Churn::stop);
        self.rights.iter_mut().for_each(Rights::stop);
        if self.world.found.is_empty() {
            self.world.heal();
            self.fill_up(draw.election_budget());
            self.calm_down(draw.election_budget());
            self.recover(draw.election_budget());
            self.show_shards(draw.election_budget());
            self.forget_deleted(draw.election_budget());
            self.serve_user(draw.election_budget());
        }
        if self.world.found.is_empty() {
            self.outlive(draw);
            self.judge(draw);
        }
        let wasted = self.world.economy.take().and_then(|economy| economy.found);
        self.world.found.extend(wasted);
    }

    /// Processes one event, if there is one, and passes its responses to the stability check.
    fn play_on(&mut self, end: Time) -> bool {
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
    fn suffer(&mut self, draw: &Draw) -> Time {
        let begun = self.world.now();
        let mut end = begun + draw.chaos;
        let most = end + LONGER_MAX;
        while self.world.found.is_empty() {
            if self.play_on(end) {
                continue;
            }
            let enough = !self.least || self.world.counts.are_enough();
            if enough || end >= most {
                self.world.counts.short += u64::from(!enough);
                break;
            }
            // Under the progress checker, the cluster needs time to recover between faults.
            if self.world.counts.operations() >= OPERATIONS_LEAST && self.monitor.is_none() {
                // Only the fault count is too low, so inject one now.
                self.chaos.strike(&mut self.world);
            }
            end += draw.election;
        }
        self.lasted = end.since(begun);
        end
    }

    /// Processes one event and returns the completed requests.
    fn step(&mut self, end: Time) -> Option<Vec<(RequestId, usize)>> {
        let alarm = self.world.step(end)?;
        let Self { world, callers, watchers, chaos, operator, runner, .. } = self;
        let Self { settle, shards, members, churn, rights, history, .. } = self;
        match alarm {
            Some(Alarm::Step(number)) => self.on_step(number),
            Some(Alarm::Settle) => {
                if let Some(settle) = settle {
                    settle.on_alarm(callers, world, history);
                }
            }
            Some(Alarm::Look) => {
                if let Some(monitor) = &mut self.monitor {
                    world.found.extend(monitor.look(world.now(), &world.sight()));
                    world.remind(LOOK_EVERY, Alarm::Look);
                    chaos.maybe_strike(world);
                }
            }
            Some(Alarm::Scene(number)) => runner.on_scene(number, world, operator),
            Some(Alarm::Caller(caller)) => callers.on_alarm(caller, world, history),
            Some(Alarm::Patience(id)) => callers.on_patience(id, world, history),
            Some(Alarm::Watcher(watcher)) => watchers.on_alarm(watcher, world, history),
            Some(Alarm::Fault) => chaos.on_fault(world),
            Some(Alarm::Restart(node)) => chaos.on_restart(node, world),
            Some(Alarm::Mend(name)) => world.mend(name),
            Some(Alarm::Free(node)) => world.free(node),
            Some(Alarm::Doom(node)) => chaos.on_doom(node, world),
            Some(Alarm::Figure8Turn) => chaos.on_figure8_turn(world),
            Some(Alarm::Figure8End) => chaos.on_figure8_end(world),
            Some(Alarm::Isolate(node)) => chaos.isolate(node, world),
            Some(Alarm::Operator) => operator.on_alarm(world),
            Some(Alarm::Flood(node)) => {
                for _ in 0..FLOOD {
                    callers.prove(usize::MAX, node, world, history);
                }
            }
            Some(Alarm::Loss(node)) => chaos.on_loss(node, world),
            Some(Alarm::Shards(actor)) => {
                shards.iter_mut().for_each(|shards| shards.on_alarm(actor, world));
            }
            Some(Alarm::Members) => members.on_alarm(world),
            Some(Alarm::Churn(tenant)) => {
                churn.iter_mut().for_each(|churn| churn.on_alarm(tenant, world));
            }
            Some(Alarm::Rights(actor)) => {
                rights.iter_mut().for_each(|rights| rights.on_alarm(actor, world));
            }
            Some(Alarm::Again) | None => {}
        }
        Some(self.tell())
    }

    /// Dispatches the world's observations to the workloads, and returns the completed requests.
    fn tell(&mut self) -> Vec<(RequestId, usize)> {
        let Self { world, callers, watchers, chaos, operator, runner, .. } = self;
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
                    chaos.on_leader(node, world);
                }
                Observed::Behind { node } => chaos.on_behind(node, world),
                Observed::Left { node } => operator.on_left(node, world),
                Observed::Gone { node } => {
                    callers.on_gone(node, world, history);
                    shards.iter_mut().for_each(|shards| shards.on_gone(node, world));
                    churn.iter_mut().for_each(|churn| churn.on_gone(node, world));
                    rights.iter_mut().for_each(|rights| rights.on_gone(node, world));
                    members.on_gone(node, world);
                    watchers.on_gone(node);
                    chaos.on_gone(node, world);
                }
                Observed::Removed { node } => members.on_removed(node, world),
            }
        }
        answered
    }
}
