//! Normalizes state that affects only timing, so that a model checker can recognize equivalent states.

use super::Raft;
use super::state::{Core, Role};
use crate::election::backoff::ElectionBackoff;
use crate::members::quorum::Tally;
use base::prng::Prng;
use base::{Lsn, Time};

impl Raft {
    /// Sets timestamps and deadlines to `now`, reseeds from `seed`, and renumbers LSNs relative to the durable one,
    /// which it returns. Also sorts and deduplicates waiting reads and votes.
    pub(crate) fn timeless(&mut self, now: Time, seed: u64) -> Lsn {
        (self.core.prng, self.core.backoff) = (Prng::new(seed), ElectionBackoff::default());
        match &mut self.role {
            Role::Follower(follower) => {
                follower.heard = follower.heard.map(|_| now);
                follower.deadline = follower.deadline.map(|_| now);
                follower.reads.timeless();
            }
            Role::PreCandidate(candidate) => {
                candidate.deadline = now;
                candidate.tally.order();
                candidate.votes.iter_mut().for_each(Tally::order);
            }
            Role::Candidate(candidate) => {
                candidate.deadline = now;
                candidate.tally.order();
            }
            Role::CatchingUp(catching_up) => catching_up.deadline = now,
            Role::Leader(leader) => leader.timeless(now),
        }
        self.core.rebase_lsns()
    }
}

impl Core {
    fn rebase_lsns(&mut self) -> Lsn {
        let zero = self.durable;
        self.durable = Lsn::ZERO;
        self.promised = Lsn(self.promised.0.saturating_sub(zero.0));
        self.log.count_from(zero);
        zero
    }
}
