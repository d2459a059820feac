//! Replaces a Zab log with a checkpoint (SNAP). The checkpoint itself is transferred outside this
//! crate.

use super::Zab;
use super::state::{Candidate, Phase, Role};
use crate::contract::Outbox;
use crate::entry::Place;
use crate::message::zab::Content;
use crate::replica::restore::{Restore, RestorePoint};
use base::Time;

impl Restore for Zab {
    /// Accepts a checkpoint only if this replica has durably promised the checkpoint's epoch or a
    /// later one. A log that is not in sync may come from a failed epoch, so any checkpoint above
    /// the commit index can replace it, even if the log is longer.
    fn takes(&self, place: Place) -> bool {
        let core = &self.core;
        let log = &self.core.log;
        let fits = log.takes(place) || !core.in_sync() && place.index > log.commit();
        place.ballot.round <= self.core.state.durable_epoch && fits
    }

    /// Restores a checkpoint. A follower then reports its new position, so that the leader can
    /// continue from there.
    fn restore(&mut self, now: Time, checkpoint: RestorePoint, out: &mut Outbox) {
        let place = checkpoint.place;
        let lsn = self.restore_log(now, checkpoint, out);
        let core = &self.core;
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
