//! Normalizes state that affects only timing, so that a model checker can recognize equivalent states.

use super::Zab;
use super::state::{Core, Phase, Role};
use crate::election::backoff::ElectionBackoff;
use base::prng::Prng;
use base::{Lsn, Time};

impl Zab {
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
            Role::Candidate(candidate) => {
                candidate.deadline = now;
                match &mut candidate.phase {
                    Phase::Asking { tally, claimed, .. } => {
                        tally.order();
                        claimed.iter_mut().for_each(|claimed| claimed.tally.order());
                    }
                    Phase::Claiming { claimed, .. } => claimed.tally.order(),
                    Phase::Pulling { .. } => {}
                }
            }
            Role::Leader(leader) => leader.timeless(now),
        }
        self.core.rebase_lsns()
    }
}

impl Core {
    fn rebase_lsns(&mut self) -> Lsn {
        let zero = self.durable;
        let anew = |lsn: Lsn| Lsn(lsn.0.saturating_sub(zero.0));
        self.durable = Lsn::ZERO;
        (self.promised_by, self.accepted_by) = (anew(self.promised_by), anew(self.accepted_by));
        self.log.count_from(zero);
        zero
    }
}
