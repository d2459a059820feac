//! Searches the state space breadth-first, so that the first counterexample found is as short as
//! possible.
//!
//! May use `model` and `rules`.

mod begin;
pub mod kernel;
mod moves;

use crate::model::action::NodeAction;
use crate::model::ghost::Ghost;
use crate::model::intern::{Interner, Map, Set};
use crate::model::net::{MessageSet, SentMessage};
use crate::model::node::ModelNode;
use crate::model::scope::WorldSpec;
use crate::rules;
use crate::search::kernel::{Kernel, Transition};
use consensus::protocol::ProtocolKind;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The state of the whole system, represented by the interned IDs of its components. Equal states
/// have equal IDs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct GlobalState {
    nodes: [u32; 3],
    net: u32,
    ghost: u32,
}

/// A single step, which applies an action to a node.
#[derive(Clone, Copy, Debug)]
pub struct Move {
    /// The index of the node.
    pub at: usize,
    /// The action to apply.
    pub action: NodeAction,
}

/// A path from the initial state to a violation.
#[derive(Debug)]
pub struct Counterexample {
    /// A description of the violation.
    pub what: String,
    /// The steps from the initial state. The last step causes the violation.
    pub steps: Vec<Move>,
}

/// The result of a search.
#[derive(Debug)]
pub struct SearchReport {
    /// The number of distinct states explored.
    pub states: usize,
    /// The number of transitions examined.
    pub transitions: u64,
    /// The maximum number of steps from the initial state to any discovered state.
    pub depth: u32,
    /// The duration of the search.
    pub took: Duration,
    /// The number of distinct node states, distinct messages, and transitions computed by the
    /// production code.
    pub parts: (usize, usize, usize),
    /// True if every reachable state was explored.
    pub exhausted: bool,
    /// The first violation found, if any.
    pub violation: Option<Counterexample>,
}

impl SearchReport {
    /// Formats the statistics as a single line.
    #[must_use]
    pub fn line(&self, scope: &WorldSpec) -> String {
        let (nodes, messages, runs) = self.parts;
        format!(
            "{:<24} {:>9} states {:>10} transitions, depth {:>2}, {:>6.1} s ({nodes} node \
             states, {messages} messages, {runs} replica steps)",
            scope.full_name(),
            self.states,
            self.transitions,
            self.depth,
            self.took.as_secs_f64(),
        )
    }
}

/// A breadth-first search of a single world.
#[derive(Debug)]
pub struct Search<'a> {
    scope: &'a WorldSpec,
    kernel: Kernel,
    nets: Interner<MessageSet>,
    ghosts: Interner<Ghost>,
    states: Vec<GlobalState>,
    /// For each state, the parent state and step through which it was first reached, and its depth.
    parents: Vec<(u32, Move, u32)>,
    /// The maximal message sets seen for each combination of nodes and ghost state.
    seen: Map<([u32; 3], u32), Vec<u32>>,
    matched: Set<(u32, u32)>,
    joined: Map<(u32, Box<[u32]>), u32>,
    transitions: u64,
    expanded: usize,
    /// A violation that occurred while building the initial state, if any.
    broken: Option<Counterexample>,
}

impl<'a> Search<'a> {
    /// Creates a search that contains only the initial state.
    #[must_use]
    pub fn new(scope: &'a WorldSpec) -> Self {
        let mut search = Self {
            scope,
            kernel: Kernel::default(),
            nets: Interner::default(),
            ghosts: Interner::default(),
            states: Vec::new(),
            parents: Vec::new(),
            seen: Map::default(),
            matched: Set::default(),
            joined: Map::default(),
            transitions: 0,
            expanded: 0,
            broken: None,
        };
        let cold = search.cold();
        let mut steps = Vec::new();
        match search.start(cold, &mut steps) {
            Ok(start) => search.push(start, 0, Move { at: 0, action: NodeAction::Tick }),
            Err(what) => {
                search.push(cold, 0, Move { at: 0, action: NodeAction::Tick });
                search.broken = Some(Counterexample { what, steps });
            }
        }
        search
    }

    /// Explores all reachable states. Stops early at the first violation, or after finding more
    /// than `states_max` states.
    pub fn run(&mut self, states_max: usize) -> SearchReport {
        let begun = Instant::now();
        let mut violation = self.broken.take();
        let mut at = 0;
        while violation.is_none() && at < self.states.len() && self.states.len() <= states_max {
            if let Err((what, last)) = self.expand(at) {
                violation = Some(Counterexample { what, steps: self.path_to(at, last) });
            }
            at += 1;
        }
        let depth = self.parents.last().map(|(.., depth)| *depth);
        SearchReport {
            states: self.expanded,
            transitions: self.transitions,
            depth: depth.unwrap_or(0),
            took: begun.elapsed(),
            parts: (self.kernel.nodes.count(), self.kernel.messages.count(), self.kernel.runs()),
            exhausted: violation.is_none() && at == self.states.len(),
            violation,
        }
    }

    /// Returns the consensus protocol being checked.
    #[must_use]
    pub const fn protocol(&self) -> ProtocolKind {
        self.scope.protocol
    }

    /// Returns the message with the given interned ID.
    #[must_use]
    pub fn message(&self, number: u32) -> SentMessage {
        self.kernel.messages.get(number).as_ref().clone()
    }

    /// Replays the steps from the initial state and returns the effects of each. The result also
    /// includes the implicit deliveries that only produced a response, if a later step depends on
    /// that response.
    pub fn replay(&mut self, steps: &[Move]) -> Vec<(Move, Rc<Transition>)> {
        let mut outcomes = Vec::new();
        let Some(mut state) = self.states.first().copied() else { return Vec::new() };
        for step in steps {
            if let Ok((saturated, moves)) = self.saturate(state) {
                outcomes.extend(moves.into_iter().map(|it| self.outcomes(state, it, true)));
                state = saturated;
            }
            outcomes.push(self.outcomes(state, *step, false));
            state = self.step(state, *step).unwrap_or(state);
        }
        needed(outcomes)
    }

    fn outcomes(
        &mut self,
        state: GlobalState,
        step: Move,
        beside: bool,
    ) -> (Move, Rc<Transition>, bool) {
        let node = state.nodes.get(step.at).copied().unwrap_or_default();
        (step, self.kernel.outcome(node, step.action, self.scope), beside)
    }

    fn path_to(&self, mut at: usize, last: Move) -> Vec<Move> {
        let mut steps = vec![last];
        while at != 0 {
            let Some((from, step, _)) = self.parents.get(at) else { break };
            steps.push(*step);
            at = *from as usize;
        }
        steps.reverse();
        steps
    }

    fn expand(&mut self, at: usize) -> Result<(), (String, Move)> {
        let Some(state) = self.states.get(at).copied() else { return Ok(()) };
        if !self.is_greatest(state) {
            return Ok(());
        }
        let (state, _) = self.saturate(state)?;
        if !self.is_greatest(state) && !self.insert_if_new(state) {
            return Ok(());
        }
        self.expanded += 1;
        for step in self.moves(state) {
            self.transitions += 1;
            let next = self.step(state, step).map_err(|what| (what, step))?;
            if next != state && self.insert_if_new(next) {
                self.push(next, at, step);
            }
        }
        Ok(())
    }

    fn push(&mut self, state: GlobalState, from: usize, step: Move) {
        self.states.push(state);
        let depth = self.parents.get(from).map_or(0, |(.., depth)| depth + 1);
        self.parents.push((u32::try_from(from).unwrap_or(u32::MAX), step, depth));
        self.insert_if_new(state);
    }

    /// Returns true if no other visited state subsumes this one.
    fn is_greatest(&self, state: GlobalState) -> bool {
        let nets = self.seen.get(&(state.nodes, state.ghost));
        nets.is_some_and(|nets| nets.contains(&state.net))
    }

    /// Records the state and returns true, unless it is subsumed by a visited state.
    fn insert_if_new(&mut self, state: GlobalState) -> bool {
        let nets = self.seen.entry((state.nodes, state.ghost)).or_default();
        let net = self.nets.get(state.net);
        if nets.iter().any(|old| net.within(self.nets.get(*old))) {
            return false;
        }
        nets.retain(|old| !self.nets.get(*old).within(net));
        nets.push(state.net);
        true
    }

    /// Delivers every message that produces a response without changing any node's state. Adding
    /// these responses to the network up front loses no behaviour, since they can be delivered at
    /// any time or not at all.
    fn saturate(
        &mut self,
        mut state: GlobalState,
    ) -> Result<(GlobalState, Vec<Move>), (String, Move)> {
        let mut saturated = Vec::new();
        loop {
            let before = state.net;
            for step in self.moves(state) {
                if !matches!(step.action, NodeAction::ProtocolMessage { .. }) {
                    continue;
                }
                let next = self.step(state, step).map_err(|what| (what, step))?;
                if next.nodes == state.nodes && next.ghost == state.ghost && next.net != state.net {
                    state = next;
                    saturated.push(step);
                }
            }
            if state.net == before {
                return Ok((state, saturated));
            }
        }
    }

    /// Applies a step and returns the next state, or a description of the violated property.
    fn step(&mut self, state: GlobalState, step: Move) -> Result<GlobalState, String> {
        let Move { at, action } = step;
        let before = state.nodes.get(at).copied().unwrap_or_default();
        let outcome = self.kernel.outcome(before, action, self.scope);
        if let Some(fault) = &outcome.turn.fault {
            return Err(fault.clone());
        }
        let mut next = state;
        if let Some(node) = next.nodes.get_mut(at) {
            *node = outcome.node;
        }
        next.net = self.join(state.net, &outcome.turn.messages)?;
        next.ghost = self.observe(&next, at, action, &outcome)?;
        if outcome.leads {
            let nodes = state.nodes.map(|node| Rc::clone(self.kernel.nodes.get(node)));
            let leader = self.kernel.nodes.get(outcome.node);
            let kind = self.scope.protocol;
            rules::inherits(kind, &nodes, leader).map_or(Ok(()), Err)?;
        }
        if next.nodes != state.nodes {
            self.match_logs(&next, at)?;
        }
        Ok(next)
    }

    /// Adds the messages sent during a turn to the network.
    fn join(&mut self, net: u32, messages: &[u32]) -> Result<u32, String> {
        if messages.is_empty() {
            return Ok(net);
        }
        let key = (net, Box::from(messages));
        if let Some(joined) = self.joined.get(&key) {
            return Ok(*joined);
        }
        let old = Rc::clone(self.nets.get(net));
        let mut all = old.as_ref().clone();
        for message in messages.iter().filter(|message| !old.has(**message)) {
            let others = old.messages().map(|old| self.kernel.messages.get(old).as_ref());
            if let Some(why) = rules::contradicted(self.kernel.messages.get(*message), others) {
                return Err(why);
            }
            all.add(*message);
        }
        let joined = self.nets.number(all);
        self.joined.insert(key, joined);
        Ok(joined)
    }

    /// Updates the ghost state after a step and checks the global properties.
    fn observe(
        &mut self,
        next: &GlobalState,
        at: usize,
        action: NodeAction,
        outcome: &Transition,
    ) -> Result<u32, String> {
        let free = matches!(
            action,
            NodeAction::ProtocolMessage { .. } | NodeAction::Sync(_) | NodeAction::QuorumLost
        );
        if free && !outcome.updates_ghost && !outcome.disk {
            return Ok(next.ghost);
        }
        let old = Rc::clone(self.ghosts.get(next.ghost));
        let mut ghost = old.as_ref().clone();
        spend_budget(&mut ghost, action);
        if let NodeAction::Read(number) = action {
            let least = ghost.committed.len() as u64;
            ghost.reads.push((crate::model::node::read_id(number).0, least));
        }
        let all = next.nodes.map(|node| Rc::clone(self.kernel.nodes.get(node)));
        let [a, b, c] = &all;
        let nodes: [&ModelNode; 3] = [a, b, c];
        if outcome.updates_ghost {
            let Some(node) = nodes.get(at) else { return Ok(next.ghost) };
            let kind = self.scope.protocol;
            let fault = rules::note(kind, &mut ghost, nodes, node, &outcome.turn);
            fault.map_or(Ok(()), Err)?;
        }
        if outcome.disk || ghost.committed.len() > old.committed.len() {
            let kind = self.scope.protocol;
            rules::survives(kind, nodes, &ghost).map_or(Ok(()), Err)?;
        }
        Ok(if ghost == *old { next.ghost } else { self.ghosts.number(ghost) })
    }

    fn match_logs(&mut self, next: &GlobalState, at: usize) -> Result<(), String> {
        let changed = next.nodes.get(at).copied().unwrap_or_default();
        for other in next.nodes {
            let pair = (changed.min(other), changed.max(other));
            if changed != other && self.matched.insert(pair) {
                let a = self.kernel.nodes.get(changed);
                let b = self.kernel.nodes.get(other);
                rules::matching(self.scope.protocol, a, b).map_or(Ok(()), Err)?;
            }
        }
        Ok(())
    }
}

/// Removes the saturation steps whose messages are never delivered later.
fn needed(outcomes: Vec<(Move, Rc<Transition>, bool)>) -> Vec<(Move, Rc<Transition>)> {
    let mut came: Set<u32> = Set::default();
    let mut kept = Vec::new();
    for (step, outcome, beside) in outcomes.into_iter().rev() {
        if beside && !outcome.turn.messages.iter().any(|message| came.contains(message)) {
            continue;
        }
        if let NodeAction::ProtocolMessage { message, .. } = step.action {
            came.insert(message);
        }
        kept.push((step, outcome));
    }
    kept.reverse();
    kept
}

const fn spend_budget(ghost: &mut Ghost, action: NodeAction) {
    let left = &mut ghost.left;
    let spent = match action {
        NodeAction::Timer { .. } => &mut left.elections,
        NodeAction::Propose(_) => &mut left.proposals,
        NodeAction::Crash { .. } => &mut left.crashes,
        NodeAction::Tick => &mut left.ticks,
        NodeAction::Read(_) => &mut left.reads,
        NodeAction::Transfer(_) => &mut left.transfers,
        NodeAction::Pull(_) => &mut left.pulls,
        NodeAction::Checkpoint => &mut left.checkpoints,
        NodeAction::Install { .. } => &mut left.installs,
        NodeAction::LoseDisk => &mut left.losses,
        NodeAction::Repair => &mut left.repairs,
        NodeAction::ProtocolMessage { .. } | NodeAction::Sync(_) | NodeAction::QuorumLost => return,
    };
    *spent = spent.saturating_sub(1);
}
