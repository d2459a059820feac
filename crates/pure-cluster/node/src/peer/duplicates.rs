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

use crate::peer::wire::{CallId, NotProposed, PeerCall, PeerMessage};
use alloc::collections::{BTreeMap, VecDeque};
use base::{Ballot, GroupId, Index, NodeId};

/// The maximum number of gaps in the call numbers that are tracked per sender.
const WINDOW_MAX: usize = 8192;
/// The maximum number of cached responses, for all groups together.
const RESPONSES_MAX: usize = 16_384;
/// The maximum number of sender processes tracked.
const SENDERS_MAX: usize = 256;

/// The forwarded commands received under one ballot.
#[derive(Debug, Default)]
pub(crate) struct Duplicates {
    /// The most recent ballot under which this process was the leader. The initial value matches no
    /// real ballot.
    ballot: Ballot,
    taken: ReceivedCalls,
}

/// A leader's decision on a forwarded command: its log position, or the reason why it has none.
pub(crate) type Proposed = Result<(Index, Ballot), NotProposed>;

/// The latest responses to forwarded commands. A sender needs its response again if the connection
/// was replaced before the original arrived.
#[derive(Debug, Default)]
pub(crate) struct ForwardResponses(VecDeque<(GroupId, NodeId, CallId, Proposed)>);

impl ForwardResponses {
    /// Caches the response to a first delivery, and returns it as a message.
    pub(crate) fn add(
        &mut self,
        group: GroupId,
        call: PeerCall,
        proposed: Proposed,
    ) -> PeerMessage {
        if self.0.len() >= RESPONSES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((group, call.peer, call.id, proposed));
        response(call.id, proposed)
    }

    /// Returns the cached response for a duplicate, or `MaybeProposed` if it was evicted.
    pub(crate) fn repeat(&self, group: GroupId, call: PeerCall) -> PeerMessage {
        let call_id = call.id;
        let found = self.0.iter().rfind(|it| (it.0, it.1, it.2) == (group, call.peer, call_id));
        found.map_or(PeerMessage::MaybeProposed { call_id }, |it| response(call_id, it.3))
    }
}

const fn response(call_id: CallId, proposed: Proposed) -> PeerMessage {
    match proposed {
        Ok(place) => PeerMessage::Forwarded { call_id, place },
        Err(why) => PeerMessage::NotProposed { call_id, why },
    }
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
/// the ranges `above`, has either been accepted or is permanently rejected (I73).
///
/// ```text
///   received 1, 2, 5    floor = 2, above = {5..=5}
///   then 3 and 6        floor = 3, above = {5..=6}
///   then 4              floor = 6, above = {}
/// ```
#[derive(Debug, Default)]
struct CallWindow {
    floor: u64,
    /// The first and last number of each range. Under a new leader, a sender's numbers do not start
    /// at 1, so all of them are above the floor.
    above: BTreeMap<u64, u64>,
}

impl Duplicates {
    /// Records that this node leads under `ballot`. A new ballot resets the filter.
    pub(crate) fn lead(&mut self, ballot: Ballot) {
        if self.ballot != ballot {
            self.ballot = ballot;
            self.taken = ReceivedCalls::default();
        }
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
        let before = self.above.range(..=number).next_back().map(|(first, last)| (*first, *last));
        if number <= floor || before.is_some_and(|(_, last)| number <= last) {
            return false;
        }
        let last = number.checked_add(1).and_then(|it| self.above.remove(&it)).unwrap_or(number);
        let first = before.filter(|(_, last)| last + 1 == number).map_or(number, |it| it.0);
        if first - 1 <= self.floor {
            self.floor = last;
        } else {
            self.above.insert(first, last);
        }
        if self.above.len() > WINDOW_MAX {
            self.floor = self.above.pop_first().map_or(self.floor, |(_, last)| last);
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
    fn consecutive_numbers_take_no_space_wherever_they_start() {
        let mut window = CallWindow::default();
        assert!((1_000..20_000).chain([999, 20_001]).all(|number| window.take(number)));
        assert_eq!(window.above, [(999, 19_999), (20_001, 20_001)].into());
        assert!(!window.take(999) && !window.take(19_999) && window.take(20_000));
        assert_eq!(window.above.len(), 1);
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
