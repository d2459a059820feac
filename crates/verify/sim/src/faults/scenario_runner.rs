//! Executes the steps of a scenario on the nodes that they select.

use crate::faults::scenario::{NodeSelector, Scenario, ScenarioCommand, ScenarioStep};
use crate::hardware::disk::{Crash, DiskFault, Moment};
use crate::hardware::net::Cut;
use crate::workload::{Signal, Workload};
use crate::world::script::{Intervention, ScriptAction};
use crate::world::{Message, Observed, World};
use core::time::Duration;

/// Executes a scenario.
#[derive(Debug)]
pub(crate) struct ScenarioRunner {
    over: bool,
    /// The node that most recently reported that it is the leader.
    leader: Option<usize>,
    /// The active partitions, each with the nodes that it targets.
    cuts: Vec<(u64, Vec<usize>)>,
}

impl Workload for ScenarioRunner {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(step) = message.get::<ScenarioStep>().filter(|_| !self.over) {
            self.execute(step.clone(), world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, _world: &mut World) {
        if let Observed::Leads { node } = observed {
            self.leader = Some(*node);
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.over = true;
    }
}

impl ScenarioRunner {
    /// Schedules all steps of the scenario.
    pub(crate) fn new(scenario: Scenario, world: &mut World) -> Self {
        for step in scenario.steps {
            world.set_timer_at(base::Time::ZERO + step.at, step);
        }
        Self { over: false, leader: None, cuts: Vec::new() }
    }

    fn execute(&mut self, step: ScenarioStep, world: &mut World) {
        match step.order {
            ScenarioCommand::Kill(selector) => self.crash(&selector, Crash::Kill, world),
            ScenarioCommand::Power(selector) => self.crash(&selector, Crash::Power, world),
            ScenarioCommand::Start(selector) => self.each(&selector, world, |node, world| {
                world.faults().act(&Intervention::Start { node, limit: None });
            }),
            ScenarioCommand::Pause(selector, span) => {
                self.each(&selector, world, |node, world| world.faults().pause(node, span))
            }
            ScenarioCommand::Slow(selector, span) => self.each(&selector, world, |node, world| {
                world.faults().degrade_disk(node, DiskFault::Slow, span)
            }),
            ScenarioCommand::Hang(selector, span) => self.each(&selector, world, |node, world| {
                world.faults().degrade_disk(node, DiskFault::Hung, span)
            }),
            ScenarioCommand::Jump(selector, span) => {
                self.each(&selector, world, |node, world| world.faults().jump(node, span))
            }
            ScenarioCommand::Isolate(selector) => self.isolate(&selector, world),
            ScenarioCommand::Between(one, other) => {
                self.one_way(&one, &other, world);
                self.one_way(&other, &one, world);
            }
            ScenarioCommand::OneWay(from, to) => self.one_way(&from, &to, world),
            ScenarioCommand::Delay(one, other, span) => self.delay(&one, &other, span, world),
            ScenarioCommand::Request(selector, request) => {
                self.each(&selector, world, |node, world| {
                    world.signal(Signal::Request { node, request: request.clone() });
                });
            }
            ScenarioCommand::HealOne(selector) => self.heal_one(selector.as_ref(), world),
            ScenarioCommand::Fill(selector) => {
                self.each(&selector, world, |node, world| world.faults().fill(node, 4 << 10))
            }
            ScenarioCommand::Free(selector) => {
                self.each(&selector, world, |node, world| world.faults().free(node))
            }
            ScenarioCommand::Lose(selector) => {
                self.each(&selector, world, |node, world| world.faults().lose_or_explain(node))
            }
            ScenarioCommand::Leave(selector) => {
                self.each(&selector, world, |node, world| world.faults().leave(node))
            }
            ScenarioCommand::Move(selector) => {
                let from =
                    self.nodes(&NodeSelector::Leader, world).first().copied().unwrap_or_default();
                let to = self.nodes(&selector, world).first().copied().unwrap_or_default();
                world.signal(Signal::Perform(ScriptAction::Intervention(Intervention::Move {
                    node: from,
                    to,
                })));
            }
        }
    }

    /// Returns the nodes that a selector matches. Until a leader is known, the first node counts as
    /// the leader.
    fn nodes(&self, selector: &NodeSelector, world: &World) -> Vec<usize> {
        let leader = self.leader.unwrap_or(0);
        match selector {
            NodeSelector::Node(node) => vec![*node],
            NodeSelector::Leader => vec![leader],
            NodeSelector::Follower(number) => {
                (0..world.size()).filter(|it| *it != leader).skip(*number).take(1).collect()
            }
            NodeSelector::Others => (0..world.size()).filter(|it| *it != leader).skip(1).collect(),
            NodeSelector::All => (0..world.size()).collect(),
        }
    }

    fn each(&self, selector: &NodeSelector, world: &mut World, act: impl Fn(usize, &mut World)) {
        self.nodes(selector, world).into_iter().for_each(|node| act(node, world));
    }

    fn crash(&self, selector: &NodeSelector, crash: Crash, world: &mut World) {
        self.each(selector, world, |node, world| world.faults().crash(node, crash, Moment::Now));
    }

    fn isolate(&mut self, selector: &NodeSelector, world: &mut World) {
        for node in self.nodes(selector, world) {
            world.counts.isolations += 1;
            let name = world.faults().cut(Cut::Isolate(node));
            self.cuts.push((name, vec![node]));
        }
    }

    fn one_way(&mut self, from: &NodeSelector, to: &NodeSelector, world: &mut World) {
        for from in self.nodes(from, world) {
            for to in self.nodes(to, world).into_iter().filter(|to| *to != from) {
                world.counts.cuts += 1;
                let name = world.faults().cut(Cut::OneWay(from, to));
                self.cuts.push((name, vec![from, to]));
            }
        }
    }

    fn delay(&mut self, one: &NodeSelector, other: &NodeSelector, by: Duration, world: &mut World) {
        for one in self.nodes(one, world) {
            for other in self.nodes(other, world).into_iter().filter(|it| *it != one) {
                let name = world.faults().cut(Cut::Slow(one, other, by));
                self.cuts.push((name, vec![one, other]));
            }
        }
    }

    /// Heals the partitions that involve the selected nodes, or all partitions if there is no
    /// selector.
    fn heal_one(&mut self, selector: Option<&NodeSelector>, world: &mut World) {
        let nodes = selector.map(|selector| self.nodes(selector, world));
        let ends = |cut: &[usize]| {
            nodes.as_ref().is_none_or(|nodes| cut.iter().any(|node| nodes.contains(node)))
        };
        self.cuts.retain(|(name, cut)| {
            let over = ends(cut);
            if over {
                world.faults().heal_one(*name);
            }
            !over
        });
    }
}
