//! Replaces the log with a checkpoint (SNAP). The checkpoint itself is transferred outside this crate.

use super::Zab;
use super::state::{Candidate, Phase, Role};
use crate::contract::Outbox;
use crate::entry::Place;
use crate::members::Members;
use crate::message::zab::Content;
use base::{Time, sometimes};

impl Zab {
    /// The state machine is now at `place`. A leader whose log lacks that position has been deposed without knowing
    /// it. A follower reports its new position, and the leader continues from there.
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
        let lsn = core.log.restore(place, clock, members, out);
        core.trim.on_restored(place.index);
        match &self.role {
            Role::Follower(follower) => {
                let Some(leader) = follower.leader else { return };
                if core.in_sync() {
                    let after = lsn.max(core.after_accept());
                    core.send(leader, Content::Ack { matched: place.index }, after, out);
                } else {
                    core.ack_epoch(leader, out);
                }
            }
            Role::Candidate(Candidate { phase: Phase::Pulling { .. }, .. }) => {
                self.pull_again(now, out);
            }
            Role::Candidate(_) | Role::Leader(_) => {}
        }
    }
}
