//! Replaces the log with a checkpoint (Raft, 7). The checkpoint itself is transferred outside this crate.

use super::Raft;
use super::state::Role;
use crate::contract::Outbox;
use crate::entry::Place;
use crate::members::Members;
use crate::message::raft::Content;
use base::{Time, invariant, sometimes};

impl Raft {
    /// The state machine is now at `place`. A leader whose log lacks that position has been deposed without knowing
    /// it.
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
        // The log must not regress, because votes are granted by comparison with it (Raft, 5.4.1).
        let last = core.log.last();
        invariant!(I29, last >= before, "{last:?} after {before:?}");
        core.trim.on_restored(place.index);
        let Role::Follower(follower) = &mut self.role else {
            return self.pull_after_checkpoint(now, out);
        };
        follower.held = follower.held.max(place.index);
        if let Some(leader) = follower.leader {
            let matched = place.index;
            core.send(leader, Content::AppendAnswer { matched }, lsn.max(core.promised), out);
        }
    }
}
