//! Enumerates the enabled steps: message deliveries, disk syncs and actions within the remaining
//! budget.

use super::{GlobalState, Move, Search};
use crate::model::action::NodeAction;
use crate::model::class::MessageClass;
use crate::model::messages;
use crate::model::net::{MessageSet, SentMessage};
use crate::model::node::ModelNode;
use crate::model::quorums::{NODES, voters};
use consensus::members::Members;
use consensus::message::ProtocolMessage;
use consensus::protocol::ProtocolKind;
use consensus::repair::{LogRepair, LogReport};

impl Search<'_> {
    /// Returns all steps that are enabled in the given state.
    pub(super) fn moves(&self, state: GlobalState) -> Vec<Move> {
        let mut moves = Vec::new();
        let net = self.nets.get(state.net);
        for (at, number) in state.nodes.into_iter().enumerate() {
            let node = self.kernel.nodes.get(number);
            for message in net.messages() {
                let sent = self.kernel.messages.get(message);
                if sent.to == node.id && !self.is_read_limit_reached(net, sent) {
                    for late in lateness(&sent.message) {
                        moves.push(Move {
                            at,
                            action: NodeAction::ProtocolMessage { message, late: *late },
                        });
                    }
                }
            }
            self.own_moves(&state, at, node, &mut moves);
        }
        moves
    }

    /// Returns true if `sent` is a read request that should no longer be delivered. Each redelivery
    /// starts another heartbeat round, so to keep the search finite, deliveries stop once the
    /// leader has started enough rounds.
    fn is_read_limit_reached(&self, net: &MessageSet, sent: &SentMessage) -> bool {
        let MessageClass::Read(term) = messages::class(&sent.message) else { return false };
        let round = |number| {
            let other = self.kernel.messages.get(number);
            match messages::class(&other.message) {
                MessageClass::Tick(then, round) if other.from == sent.to && then == term => round,
                _ => 0,
            }
        };
        net.messages().map(round).max() >= Some(u64::from(self.scope.budget.reads))
    }

    fn own_moves(&self, state: &GlobalState, at: usize, node: &ModelNode, moves: &mut Vec<Move>) {
        let mut push = |action| moves.push(Move { at, action });
        let scope = self.scope;
        let ghost = self.ghosts.get(state.ghost);
        let left = ghost.left;
        let all = scope.budget;
        let status = node.replica.status();
        let pending = pending(node);
        let least = if scope.sync == crate::model::scope::Sync::Each { 1 } else { pending };
        (least.max(1)..=pending).for_each(|count| push(NodeAction::Sync(count)));
        let elections = scope.candidates.contains(&node.id.0) && left.elections > 0;
        if elections && !node.leads() || status.transfer.is_some() {
            self.named(state, node).into_iter().for_each(|named| push(NodeAction::Timer { named }));
        }
        if node.leads() {
            push(NodeAction::QuorumLost);
        }
        if status.leads && left.proposals > 0 {
            push(NodeAction::Propose(NEXT_COMMAND + all.proposals - left.proposals));
        }
        if left.ticks > 0 {
            push(NodeAction::Tick);
        }
        if left.reads > 0 && status.leader.is_some() && scope.reading.contains(&node.id.0) {
            push(NodeAction::Read(all.reads - left.reads + 1));
        }
        if status.leads && left.transfers > 0 {
            NODES
                .iter()
                .filter(|to| **to != node.id.0)
                .for_each(|to| push(NodeAction::Transfer(*to)));
        }
        if left.pulls > 0 && !node.leads() {
            NODES.iter().filter(|of| **of != node.id.0).for_each(|of| push(NodeAction::Pull(*of)));
        }
        if left.checkpoints > 0 && node.applied > node.disk.checkpoint.index {
            push(NodeAction::Checkpoint);
        }
        if left.installs > 0 {
            self.installs(state, node).into_iter().for_each(&mut push);
        }
        let may_fail = scope.may_fail.contains(&node.id.0);
        if may_fail && left.crashes > 0 {
            (0..=pending).for_each(|keep| push(NodeAction::Crash { keep }));
        }
        if may_fail && left.losses > 0 {
            push(NodeAction::LoseDisk);
        }
        if left.repairs > 0 && node.non_voting() && self.is_whole(state, node) {
            push(NodeAction::Repair);
        }
    }

    /// Returns true if the node's repair would be complete if all other nodes responded now.
    fn is_whole(&self, state: &GlobalState, node: &ModelNode) -> bool {
        let mut repair = LogRepair::new(0, node.id, Members::new(voters()));
        // The nodes are polled twice, because a non-voting peer invalidates the first poll.
        let numbers = state.nodes.iter().chain(state.nodes.iter());
        for other in numbers.map(|number| self.kernel.nodes.get(*number)) {
            if other.id != node.id {
                repair.on_report(other.id, LogReport::new(repair.ctx(), &other.replica.status()));
            }
        }
        repair.is_complete(&node.replica.status())
    }

    /// Returns the rounds that a pre-vote response could report. Only Zab responses include a
    /// round, namely the responder's promised epoch, either now or at the time it responded.
    fn named(&self, state: &GlobalState, node: &ModelNode) -> Vec<u64> {
        if self.scope.protocol != ProtocolKind::Zab || self.scope.pre_votes {
            return vec![0];
        }
        let round = |node: &ModelNode| node.replica.status().ballot.round;
        let all = state.nodes.iter().map(|number| round(self.kernel.nodes.get(*number)));
        let mut named: Vec<u64> = all.filter(|named| *named >= round(node)).collect();
        named.sort_unstable();
        named.dedup();
        named
    }

    fn installs(&self, state: &GlobalState, node: &ModelNode) -> Vec<NodeAction> {
        let others = state.nodes.iter().map(|number| self.kernel.nodes.get(*number));
        let offered = others.filter(|other| node.replica.takes(other.disk.checkpoint));
        offered.map(|it| NodeAction::Install { of: it.id.0, place: it.disk.checkpoint }).collect()
    }
}

/// The number of the first command proposed during the search. Building the initial state uses up
/// to three commands.
const NEXT_COMMAND: u8 = 4;

pub(super) fn pending(node: &ModelNode) -> u8 {
    u8::try_from(node.pending.len()).unwrap_or(u8::MAX)
}

/// Returns the values of `late` that are worth exploring for a message.
///
/// A node ignores vote requests while it is in contact with a leader, so only late delivery matters
/// for them. Pre-votes need both values, because a rejected pre-vote still produces a response.
const fn lateness(message: &ProtocolMessage) -> &'static [bool] {
    match messages::class(message) {
        MessageClass::Claim => &[true],
        MessageClass::PreVote => &[false, true],
        _ => &[false],
    }
}
