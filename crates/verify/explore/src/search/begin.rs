//! Builds the initial state of a world by starting from empty disks and applying the same kinds of
//! steps as the search.

use super::moves::pending;
use super::{GlobalState, Move, Search};
use crate::model::action::NodeAction;
use crate::model::class::MessageClass;
use crate::model::ghost::Ghost;
use crate::model::intern::Set;
use crate::model::messages;
use crate::model::net::MessageSet;
use crate::model::node::ModelNode;
use crate::model::quorums::NODES;
use crate::model::scope::Start;
use base::Index;

impl Search<'_> {
    pub(super) fn cold(&mut self) -> GlobalState {
        let nodes = NODES.map(|id| self.kernel.nodes.number(ModelNode::new(self.scope, id)));
        let net = self.nets.number(MessageSet::default());
        let ghost = Ghost { left: self.scope.budget, ..Ghost::default() };
        GlobalState { nodes, net, ghost: self.ghosts.number(ghost) }
    }

    /// Builds the initial state from the `cold` state, appending the steps taken to `steps`.
    pub(super) fn start(
        &mut self,
        cold: GlobalState,
        steps: &mut Vec<Move>,
    ) -> Result<GlobalState, String> {
        let mut state = cold;
        if self.scope.start == Start::Cold {
            return Ok(state);
        }
        for action in [NodeAction::Timer { named: 0 }, NodeAction::Tick, NodeAction::Tick] {
            self.settle(&mut state, action, steps)?;
        }
        state = self.quiet(state);
        match self.scope.start {
            Start::Cold | Start::Led => Ok(state),
            Start::Unresponsive => {
                self.replicate_unacknowledged(&mut state, steps)?;
                Ok(self.quiet(state))
            }
            Start::Parted => {
                self.diverge(&mut state, steps)?;
                Ok(self.pause(state))
            }
        }
    }

    /// Replicates two more commands from n1 to n3, without delivering the acknowledgements to n1.
    fn replicate_unacknowledged(
        &mut self,
        state: &mut GlobalState,
        steps: &mut Vec<Move>,
    ) -> Result<(), String> {
        for number in [1, 2] {
            self.take(state, Move { at: 0, action: NodeAction::Propose(number) }, steps)?;
        }
        self.deliver(state, steps, |at, class| at == 2 && class == MessageClass::Other)
    }

    /// Makes the logs diverge. Only n1 has two commands from the first ballot, and only n2 has an
    /// entry from the second ballot. That entry is the ballot's initial entry, or a command if the
    /// protocol does not have one. n1 knows about the second ballot.
    fn diverge(&mut self, state: &mut GlobalState, steps: &mut Vec<Move>) -> Result<(), String> {
        let script = [
            (0, NodeAction::Propose(1)),
            (0, NodeAction::Propose(2)),
            (0, NodeAction::Sync(2)),
            (1, NodeAction::Timer { named: 0 }),
            (1, NodeAction::Sync(1)),
        ];
        for (at, action) in script {
            self.take(state, Move { at, action }, steps)?;
        }
        self.deliver(state, steps, |at, class| match class {
            MessageClass::Claim | MessageClass::History => at == 2,
            MessageClass::Grant => at == 1,
            _ => false,
        })?;
        let [_, second, _] = state.nodes;
        if self.kernel.nodes.get(second).replica.status().last == Index::ZERO {
            self.take(state, Move { at: 1, action: NodeAction::Propose(3) }, steps)?;
            self.take(state, Move { at: 1, action: NodeAction::Sync(1) }, steps)?;
        }
        self.take(state, Move { at: 0, action: NodeAction::QuorumLost }, steps)?;
        // n1 learns about the second ballot, but does not receive its entries.
        self.deliver(state, steps, |at, class| match class {
            MessageClass::Claim => at == 0,
            MessageClass::Grant => at == 1,
            _ => false,
        })
    }

    /// Delivers each message selected by `gets` once, and syncs all disks.
    fn deliver(
        &mut self,
        state: &mut GlobalState,
        steps: &mut Vec<Move>,
        gets: impl Fn(usize, MessageClass) -> bool,
    ) -> Result<(), String> {
        let mut done: Set<(usize, NodeAction)> = Set::default();
        loop {
            let next = self.moves(*state).into_iter().find(|step| match step.action {
                NodeAction::ProtocolMessage { message, .. } => {
                    let class = messages::class(&self.kernel.messages.get(message).message);
                    gets(step.at, class) && !done.contains(&(step.at, step.action))
                }
                NodeAction::Sync(_) => true,
                _ => false,
            });
            let Some(step) = next else { return Ok(()) };
            if matches!(step.action, NodeAction::ProtocolMessage { .. }) {
                done.insert((step.at, step.action));
            }
            self.take(state, step, steps)?;
        }
    }

    fn take(
        &mut self,
        state: &mut GlobalState,
        step: Move,
        steps: &mut Vec<Move>,
    ) -> Result<(), String> {
        steps.push(step);
        *state = self.step(*state, step)?;
        Ok(())
    }

    /// Applies an action to n1, then syncs disks and delivers messages until the cluster is idle.
    fn settle(
        &mut self,
        state: &mut GlobalState,
        action: NodeAction,
        steps: &mut Vec<Move>,
    ) -> Result<(), String> {
        let mut next = Some(Move { at: 0, action });
        let mut done: Set<(usize, NodeAction)> = Set::default();
        while let Some(step) = next {
            self.take(state, step, steps)?;
            done.insert((step.at, step.action));
            let synced = |step: &Move, count| {
                let node = state.nodes.get(step.at).copied().unwrap_or_default();
                count == pending(self.kernel.nodes.get(node))
            };
            let follows = self.moves(*state).into_iter().filter(|step| match step.action {
                NodeAction::Sync(count) => synced(step, count),
                NodeAction::ProtocolMessage { .. } => !done.contains(&(step.at, step.action)),
                _ => false,
            });
            next = follows.max_by_key(|step| matches!(step.action, NodeAction::Sync(_)));
        }
        Ok(())
    }

    /// Drops all messages and resets the budget.
    fn quiet(&mut self, state: GlobalState) -> GlobalState {
        let net = self.nets.number(MessageSet::default());
        GlobalState { net, ..self.pause(state) }
    }

    /// Resets the budget.
    fn pause(&mut self, state: GlobalState) -> GlobalState {
        let mut ghost = self.ghosts.get(state.ghost).as_ref().clone();
        ghost.left = self.scope.budget;
        GlobalState { ghost: self.ghosts.number(ghost), ..state }
    }
}
