//! A replica without what changes nothing but when things happen: which states
//! are one and the same, for whoever looks at all of them.

use super::Raft;
use super::state::{Core, Role};
use crate::patience::Patience;
use crate::quorum::Tally;
use base::prng::Prng;
use base::{Lsn, Time};

impl Raft {
    /// The same replica, as if all that it remembers had just happened at `now`,
    /// its waiting were over, its chance began anew from `seed`, and writes were
    /// counted from the newest that is durable, which is returned. Who waits or
    /// answered more than once or first is no difference either.
    pub(crate) fn timeless(&mut self, now: Time, seed: u64) -> Lsn {
        (self.core.prng, self.core.patience) = (Prng::new(seed), Patience::default());
        match &mut self.role {
            Role::Follower(follower) => {
                follower.heard = follower.heard.map(|_| now);
                follower.deadline = follower.deadline.map(|_| now);
                follower.asked.timeless();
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
        self.core.count_anew()
    }
}

impl Core {
    fn count_anew(&mut self) -> Lsn {
        let zero = self.durable;
        self.durable = Lsn::ZERO;
        self.promised = Lsn(self.promised.0.saturating_sub(zero.0));
        self.log.count_from(zero);
        zero
    }
}
