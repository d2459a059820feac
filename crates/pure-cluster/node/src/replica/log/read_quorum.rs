//! Chooses the followers that a leader asks first when it confirms its leadership for a read.
//!
//! The protocol sends each confirmation request to all voters, but only needs responses from a
//! quorum. The first few rounds after each tick go to everyone, and show which followers respond
//! first. The remaining rounds go to those followers, and the requests to the others are deferred
//! (see [`crate::peer::outgoing::deferred`]). They are dropped if the round completes without them.
//! If it takes too long, they are sent after all, and the leader asks everyone for a while.

use crate::peer::outgoing::deferred::{BUSY_PER_TICK, Deferral, DeferredMessages};
use alloc::vec::Vec;
use base::{GroupId, NodeId};

/// The number of ticks for which all voters are asked after a quorum was late. If the members are
/// far apart, every quorum is late, so this limits how often the leader tries.
const BACKOFF_TICKS: u32 = 10;

/// A leader's choice of a quorum for its reads.
#[derive(Debug, Default)]
pub(super) struct ReadQuorum {
    /// The number of rounds that have started since the last tick.
    rounds: u32,
    backoff_ticks: u32,
    /// The followers whose responses completed the previous round.
    responders: Vec<NodeId>,
    /// The followers whose requests were deferred for the rounds in flight.
    deferred: Vec<NodeId>,
}

impl ReadQuorum {
    pub(super) const fn tick(&mut self) {
        self.rounds = 0;
        self.backoff_ticks = self.backoff_ticks.saturating_sub(1);
    }

    /// Records that `responders` have completed all rounds in flight, and drops the deferred requests.
    pub(super) fn on_rounds_ended(
        &mut self,
        responders: impl Iterator<Item = NodeId>,
        group: GroupId,
        messages: &mut DeferredMessages,
    ) {
        self.responders.clear();
        self.responders.extend(responders);
        for peer in self.deferred.drain(..) {
            if !messages.cancel(Deferral::Confirmation, group, peer) {
                self.backoff_ticks = BACKOFF_TICKS;
            }
        }
    }

    /// Records that a round has started, and returns the `followers` whose requests should be
    /// deferred. `overlaps` is true if an earlier round is still in flight.
    pub(super) fn on_round(
        &mut self,
        overlaps: bool,
        followers: impl Iterator<Item = NodeId>,
    ) -> &[NodeId] {
        self.rounds = self.rounds.saturating_add(1);
        if overlaps {
            // Rounds only overlap if responses are slow, so every follower may be needed.
            self.backoff_ticks = BACKOFF_TICKS;
            return &[];
        }
        if self.rounds > BUSY_PER_TICK && self.backoff_ticks == 0 {
            self.deferred.extend(followers.filter(|it| !self.responders.contains(it)));
        }
        &self.deferred
    }
}
