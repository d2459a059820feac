//! A replica without what changes nothing but when things happen: which states are
//! one and the same, for whoever looks at all of them.

use super::Zab;
use super::state::{Core, Phase, Role};
use crate::patience::Patience;
use base::prng::Prng;
use base::{Lsn, Time};

impl Zab {
    /// The same replica, as if all that it remembers had just happened at `now`, its
    /// waiting were over, its chance began anew from `seed`, and writes were counted
    /// from the newest that is durable, which is returned. Who waits or answered more
    /// than once or first is no difference either.
    pub(crate) fn timeless(&mut self, now: Time, seed: u64) -> Lsn {
        (self.core.prng, self.core.patience) = (Prng::new(seed), Patience::default());
        match &mut self.role {
            Role::Follower(follower) => {
                follower.heard = follower.heard.map(|_| now);
                follower.deadline = follower.deadline.map(|_| now);
                follower.asked.timeless();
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
        self.core.count_anew()
    }
}

impl Core {
    fn count_anew(&mut self) -> Lsn {
        let zero = self.durable;
        let anew = |lsn: Lsn| Lsn(lsn.0.saturating_sub(zero.0));
        self.durable = Lsn::ZERO;
        (self.promised_by, self.accepted_by) = (anew(self.promised_by), anew(self.accepted_by));
        self.log.count_from(zero);
        zero
    }
}
