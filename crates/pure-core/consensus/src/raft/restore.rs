//! Replaces a Raft log with a checkpoint (Raft, 7). The checkpoint itself is transferred outside
//! this crate.

use super::Raft;
use super::state::Role;
use crate::contract::Outbox;
use crate::entry::Place;
use crate::message::raft::Content;
use crate::replica::restore::{Restore, RestorePoint};
use base::{Time, invariant};

impl Restore for Raft {
    /// Accepts a checkpoint only if it is compatible with the log, and this replica has persisted
    /// the checkpoint's term or a later one.
    fn takes(&self, place: Place) -> bool {
        place.ballot.round <= self.core.state.durable_term && self.core.log.takes(place)
    }

    fn restore(&mut self, now: Time, checkpoint: RestorePoint, out: &mut Outbox) {
        let place = checkpoint.place;
        let before = self.core.log.last();
        let lsn = self.restore_log(now, checkpoint, out);
        let core = &self.core;
        // The log must not become less up to date, because votes are granted by comparing logs
        // (Raft, 5.4.1).
        let last = core.log.last();
        invariant!(
            I29,
            last >= before,
            "restore moved the end of the log back to {last} from {before}"
        );
        let Role::Follower(follower) = &mut self.role else {
            return self.pull_after_checkpoint(now, out);
        };
        follower.state.held = follower.state.held.max(place.index);
        if let Some(leader) = follower.leader {
            let matched = place.index;
            core.send(leader, Content::AppendResponse { matched }, lsn.max(core.promise_lsn), out);
        }
    }
}
