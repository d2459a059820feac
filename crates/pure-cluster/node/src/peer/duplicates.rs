//! The duplicate filter for forwarded commands: the leader proposes each at most once, however often the message is
//! repeated.
//!
//! A forwarded command names its target ballot, so only duplicates within one ballot need to be detected. The filter
//! is kept until this node leads again, so even a former leader can confirm that it did not propose a command.

use crate::peer::wire::{CallId, PeerMessage};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use base::{Ballot, NodeId};

/// Numbers remembered per sender beyond the first missing one.
const WINDOW_MAX: usize = 8192;
/// Cached responses, for senders whose connection was replaced before the response arrived.
const ANSWERS_MAX: usize = 4096;
/// The limit on tracked sender processes.
const SENDERS_MAX: usize = 256;

/// The forwarded commands received under one ballot.
#[derive(Debug, Default)]
pub(crate) struct Duplicates {
    /// The last ballot under which this process led. The initial value matches no real ballot.
    ballot: Ballot,
    taken: ReceivedCalls,
    answers: VecDeque<(NodeId, CallId, PeerMessage)>,
}

/// The call numbers received from each sender process.
#[derive(Debug, Default)]
pub(crate) struct ReceivedCalls(BTreeMap<(NodeId, u64), CallWindow>);

/// Whether a forwarded command was received before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// This is the first delivery. Later ones are rejected.
    Never,
    /// It is a duplicate, or too old to decide.
    Before,
    /// It targets a ballot that the filter does not cover.
    Perhaps,
}

/// I73: every number up to `floor` and every one in `above` was taken or is refused for ever.
#[derive(Debug, Default)]
struct CallWindow {
    floor: u64,
    above: BTreeSet<u64>,
}

impl Duplicates {
    /// This node leads under `ballot`, from now on.
    pub(crate) fn lead(&mut self, ballot: Ballot) {
        if self.ballot != ballot {
            self.ballot = ballot;
            self.taken = ReceivedCalls::default();
            self.answers = VecDeque::new();
        }
    }

    /// Caches the response to a first delivery.
    pub(crate) fn note(&mut self, from: NodeId, call_id: CallId, answer: &PeerMessage) {
        if self.answers.len() >= ANSWERS_MAX {
            self.answers.pop_front();
        }
        self.answers.push_back((from, call_id, answer.clone()));
    }

    /// The cached response for a duplicate, or "may have been proposed" if it was evicted.
    pub(crate) fn answer(&self, from: NodeId, call_id: CallId) -> PeerMessage {
        let mut answers = self.answers.iter().rev();
        let found = answers.find(|(node, name, _)| (*node, *name) == (from, call_id));
        found.map_or(PeerMessage::PerhapsProposed { call_id }, |(.., answer)| answer.clone())
    }

    /// Records a delivery. Returns [`Delivery::Never`] at most once per command.
    pub(crate) fn take(&mut self, ballot: Ballot, from: NodeId, call_id: CallId) -> Delivery {
        if self.ballot != ballot {
            return Delivery::Perhaps;
        }
        if self.taken.take(from, call_id) { Delivery::Never } else { Delivery::Before }
    }
}

impl ReceivedCalls {
    /// Records a call and returns whether it is new.
    pub(crate) fn take(&mut self, from: NodeId, call_id: CallId) -> bool {
        let sender = (from, call_id.process);
        if self.0.len() >= SENDERS_MAX && !self.0.contains_key(&sender) {
            // After this many restarts, no message from the node's earlier processes is still in flight.
            self.0.retain(|(node, _), _| *node != from);
        }
        let fits = self.0.len() < SENDERS_MAX || self.0.contains_key(&sender);
        fits && self.0.entry(sender).or_default().take(call_id.number)
    }
}

impl CallWindow {
    fn take(&mut self, number: u64) -> bool {
        let floor = base::mutant!(ForwardProposedTwice, self.floor, self.floor.saturating_sub(1));
        if number <= floor || !self.above.insert(number) {
            return false;
        }
        while self.above.remove(&(self.floor + 1)) {
            self.floor += 1;
        }
        if self.above.len() > WINDOW_MAX {
            self.floor = self.above.pop_first().unwrap_or(self.floor);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: NodeId = NodeId(2);

    fn call_id(number: u64) -> CallId {
        CallId { process: 9, number }
    }

    #[test]
    fn each_forwarded_command_is_accepted_once_in_any_order() {
        let mut duplicates = Duplicates::default();
        let ballot = Ballot::new(1, NodeId(1));
        duplicates.lead(ballot);
        for number in [2, 1, 5, 3, 4] {
            assert_eq!(duplicates.take(ballot, FROM, call_id(number)), Delivery::Never);
        }
        for number in 1..=5 {
            assert_eq!(duplicates.take(ballot, FROM, call_id(number)), Delivery::Before);
        }
        let other_process = CallId { process: 10, number: 1 };
        assert_eq!(duplicates.take(ballot, FROM, other_process), Delivery::Never);
    }

    #[test]
    fn delivery_is_unknown_for_a_command_sent_under_another_ballot() {
        let mut duplicates = Duplicates::default();
        let old = Ballot::new(1, NodeId(1));
        assert_eq!(duplicates.take(old, FROM, call_id(1)), Delivery::Perhaps, "of an earlier life");
        duplicates.lead(old);
        assert_eq!(duplicates.take(old, FROM, call_id(1)), Delivery::Never);
        let new = Ballot::new(3, NodeId(1));
        duplicates.lead(new);
        assert_eq!(duplicates.take(old, FROM, call_id(1)), Delivery::Perhaps, "forgotten");
        assert_eq!(duplicates.take(old, FROM, call_id(2)), Delivery::Perhaps);
        assert_eq!(duplicates.take(new, FROM, call_id(2)), Delivery::Never);
    }

    #[test]
    fn a_command_below_the_bounded_window_counts_as_a_duplicate() {
        let mut duplicates = Duplicates::default();
        let ballot = Ballot::new(1, NodeId(1));
        duplicates.lead(ballot);
        for number in 0..=WINDOW_MAX as u64 {
            let even = duplicates.take(ballot, FROM, call_id(2 * number + 2));
            assert_eq!(even, Delivery::Never);
        }
        let below = duplicates.take(ballot, FROM, call_id(1));
        assert_eq!(below, Delivery::Before, "below the window: perhaps taken");
    }
}
