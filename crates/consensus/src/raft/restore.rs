//! Where the log begins: what a checkpoint makes superfluous and who needs it
//! still, and a checkpoint that takes the place of the log (Raft, 7; the state
//! itself travels on other ways than these).

use super::Raft;
use super::message::Content;
use super::state::Role;
use crate::contract::Outbox;
use crate::entry::Place;
use crate::members::Members;
use base::{Time, invariant, sometimes};

impl Raft {
    /// The state machine stands at `place` now. A leader whose log does not
    /// have that place was replaced and did not know it yet.
    pub(super) fn restore(
        &mut self,
        now: Time,
        (place, clock): (Place, u64),
        members: Members,
        out: &mut Outbox,
    ) {
        if !self.takes(place) {
            return out.drop_message("a checkpoint that leads no further");
        }
        let kept = self.core.log.place(place.index) == Some(place);
        if !kept && matches!(self.role, Role::Leader(_)) {
            self.follow(now, None, out);
        }
        if kept {
            sometimes!(RestoreKeptLog);
        } else {
            sometimes!(RestoreVoidedLog);
        }
        let core = &mut self.core;
        let before = core.log.last();
        let lsn = core.log.restore(place, clock, members, out);
        // Votes were given to logs that miss nothing of this one (Raft, 5.4.1).
        let last = core.log.last();
        invariant!(I29, last >= before, "{last:?} after {before:?}");
        core.trim.on_restored(place.index);
        let Role::Follower(follower) = &mut self.role else {
            return self.pull_behind_checkpoint(now, out);
        };
        follower.held = follower.held.max(place.index);
        if let Some(leader) = follower.leader {
            let matched = place.index;
            core.send(leader, Content::AppendAnswer { matched }, lsn.max(core.promised), out);
        }
    }
}
