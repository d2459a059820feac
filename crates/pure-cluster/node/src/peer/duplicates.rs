//! Deduplicates forwarded commands, so that the leader proposes each one at most once (I73).
//!
//! A follower forwards client writes to the leader, and retransmits them if the connection is
//! replaced. The leader may already have received the first copy, and proposing both would apply
//! the write twice.
//!
//! Each forwarded command names the ballot that it is meant for, so the leader only has to detect
//! duplicates within a single ballot. The filter is kept until this node wins another election.
//! This lets even a deposed leader confirm that it never proposed a command, in which case the
//! sender can safely retry with the new leader.

use crate::peer::wire::{CallId, PeerMessage};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use base::{Ballot, NodeId};

/// The maximum number of out-of-order call numbers tracked per sender.
const WINDOW_MAX: usize = 8192;
/// The maximum number of cached responses. A sender needs its response again if the connection was
/// replaced before the original arrived.
const RESPONSES_MAX: usize = 4096;
/// The maximum number of sender processes tracked.
const SENDERS_MAX: usize = 256;

/// The forwarded commands received under one ballot.
#[derive(Debug, Default)]
pub(crate) struct Duplicates {
    /// The most recent ballot under which this process was the leader. The initial value matches no
    /// real ballot.
    ballot: Ballot,
    taken: ReceivedCalls,
    responses: VecDeque<(NodeId, CallId, PeerMessage)>,
}

/// The call numbers received from each sender process.
#[derive(Debug, Default)]
pub(crate) struct ReceivedCalls(BTreeMap<(NodeId, u64), CallWindow>);

/// Whether a forwarded command was received before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// This is the first delivery. Later deliveries will be rejected.
    First,
    /// The command is a duplicate, or it is too old to tell.
    Duplicate,
    /// The command targets a ballot that the filter does not cover.
    Unknown,
}

/// A sliding window over one sender's call numbers. Every number up to `floor`, and every number in
/// `above`, has either been accepted or is permanently rejected (I73).
///
/// ```text
///   received 1, 2, 5    floor = 2, above = {5}
///   then 3              floor = 3, above = {5}
///   then 4              floor = 5, above = {}
/// ```
#[derive(Debug, Default)]
struct CallWindow {
    floor: u64,
    above: BTreeSet<u64>,
}

impl Duplicates {
    /// Records that this node leads under `ballot`. A new ballot resets the filter.
    pub(crate) fn lead(&mut self, ballot: Ballot) {
        if self.ballot != ballot {
            self.ballot = ballot;
            self.taken = ReceivedCalls::default();
            self.responses = VecDeque::new();
        }
    }

    /// Caches the response to a first delivery.
    pub(crate) fn note(&mut self, from: NodeId, call_id: CallId, response: &PeerMessage) {
        if self.responses.len() >= RESPONSES_MAX {
            self.responses.pop_front();
        }
        self.responses.push_back((from, call_id, response.clone()));
    }

    /// Returns the cached response for a duplicate, or `MaybeProposed` if the response was
    /// evicted.
    pub(crate) fn respond(&self, from: NodeId, call_id: CallId) -> PeerMessage {
        let mut responses = self.responses.iter().rev();
        let found = responses.find(|(node, name, _)| (*node, *name) == (from, call_id));
        found.map_or(PeerMessage::MaybeProposed { call_id }, |(.., response)| response.clone())
    }

    /// Records a delivery. Returns [`Delivery::First`] at most once per command.
    pub(crate) fn take(&mut self, ballot: Ballot, from: NodeId, call_id: CallId) -> Delivery {
        if self.ballot != ballot {
            return Delivery::Unknown;
        }
        if self.taken.take(from, call_id) { Delivery::First } else { Delivery::Duplicate }
    }
}

impl ReceivedCalls {
    /// Records a call and returns true if it is new.
    pub(crate) fn take(&mut self, from: NodeId, call_id: CallId) -> bool {
        let sender = (from, call_id.process);
        if self.0.len() >= SENDERS_MAX && !self.0.contains_key(&sender) {
            // After this many restarts, no messages from the node's earlier processes are still in
            // flight.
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
            assert_eq!(duplicates.take(ballot, FROM, call_id(number)), Delivery::First);
        }
        for number in 1..=5 {
            assert_eq!(duplicates.take(ballot, FROM, call_id(number)), Delivery::Duplicate);
        }
        let other_process = CallId { process: 10, number: 1 };
        assert_eq!(duplicates.take(ballot, FROM, other_process), Delivery::First);
    }

    #[test]
    fn delivery_is_unknown_for_a_command_sent_under_another_ballot() {
        let mut duplicates = Duplicates::default();
        let old = Ballot::new(1, NodeId(1));
        assert_eq!(
            duplicates.take(old, FROM, call_id(1)),
            Delivery::Unknown,
            "the ballot belongs to an earlier process"
        );
        duplicates.lead(old);
        assert_eq!(duplicates.take(old, FROM, call_id(1)), Delivery::First);
        let new = Ballot::new(3, NodeId(1));
        duplicates.lead(new);
        assert_eq!(
            duplicates.take(old, FROM, call_id(1)),
            Delivery::Unknown,
            "the old ballot is no longer tracked"
        );
        assert_eq!(duplicates.take(old, FROM, call_id(2)), Delivery::Unknown);
        assert_eq!(duplicates.take(new, FROM, call_id(2)), Delivery::First);
    }

    #[test]
    fn a_command_below_the_bounded_window_counts_as_a_duplicate() {
        let mut duplicates = Duplicates::default();
        let ballot = Ballot::new(1, NodeId(1));
        duplicates.lead(ballot);
        for number in 0..=WINDOW_MAX as u64 {
            let even = duplicates.take(ballot, FROM, call_id(2 * number + 2));
            assert_eq!(even, Delivery::First);
        }
        let below = duplicates.take(ballot, FROM, call_id(1));
        assert_eq!(below, Delivery::Duplicate, "a call below the window may have been accepted");
    }
}
