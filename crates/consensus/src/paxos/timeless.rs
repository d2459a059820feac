//! Normalizes state that affects only timing, so that a model checker can recognize equivalent states.

use super::Paxos;
use super::state::{Core, Role};
use crate::election::backoff::ElectionBackoff;
use base::prng::Prng;
use base::{Lsn, Time};

impl Paxos {
    /// Sets timestamps and deadlines to `now`, reseeds from `seed`, and renumbers LSNs relative to the durable one,
    /// which it returns.
    pub(crate) fn timeless(&mut self, now: Time, seed: u64) -> Lsn {
        (self.core.prng, self.core.backoff) = (Prng::new(seed), ElectionBackoff::default());
        match &mut self.role {
            Role::Follower(follower) => {
                follower.heard = follower.heard.map(|_| now);
                follower.deadline = follower.deadline.map(|_| now);
                follower.reads.timeless();
            }
            Role::Canvasser(canvasser) => {
                canvasser.deadline = now;
                canvasser.tally.order();
            }
            Role::Proposer(proposer) => proposer.deadline = now,
            Role::Leader(leader) => leader.timeless(now),
        }
        self.core.rebase_lsns()
    }
}

impl Core {
    fn rebase_lsns(&mut self) -> Lsn {
        let zero = self.durable;
        let count = |lsn: Lsn| Lsn(lsn.0.saturating_sub(zero.0));
        self.durable = Lsn::ZERO;
        self.promise = count(self.promise);
        self.written = count(self.written);
        self.window.count_from(zero);
        self.log.count_from(zero);
        zero
    }
}
