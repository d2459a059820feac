//! Replaces the chosen prefix of the log with a checkpoint.

use super::Paxos;
use super::state::Role;
use crate::contract::Outbox;
use crate::entry::Place;
use crate::message::paxos::Content;
use crate::replica::restore::{Restore, RestorePoint};
use crate::replica::role::Roles;
use base::{Time, sometimes};

impl Restore for Paxos {
    /// Accepts any checkpoint above the commit index, provided that some promise is durable. A
    /// checkpoint contains only chosen entries, so it cannot conflict with the log. Its ballot does
    /// not matter, because entries chosen under a later ballot imply nothing about this replica's
    /// promises.
    fn takes(&self, place: Place) -> bool {
        self.core.state.kept && place.index > self.core.log.commit()
    }

    /// Restores a checkpoint, keeping any accepted slots above it because each of them may count
    /// toward a quorum. A leader whose log ends before the checkpoint must have been deposed, so it
    /// steps down.
    fn restore(&mut self, now: Time, checkpoint: RestorePoint, out: &mut Outbox) {
        let RestorePoint { place, log_time, members } = checkpoint;
        if matches!(self.role, Role::Leader(_)) && self.core.end() < place.index {
            self.follow(now, None, out);
        }
        let core = &mut self.core;
        if core.state.window.end() > place.index {
            sometimes!(RestoreKeptLog);
        } else {
            sometimes!(RestoreVoidedLog);
        }
        core.state.written = core.log.skip_to(place, log_time, members, out);
        core.state.window.skip_to(place.index);
        core.trim.on_restored(place.index);
        core.state.durable_held = core.state.durable_held.max(place.index);
        core.state.held = core.state.held.max(place.index);
        core.advance_held();
        if let Role::Proposer(proposer) = &mut self.role {
            // Retry phase 1 from the checkpoint. Acceptors that had evicted the earlier entries can
            // respond now.
            proposer.skip_before(place.index.next());
            return proposer.send_prepares(&self.core, |_| true, out);
        }
        let Role::Follower(follower) = &self.role else { return };
        if let Some(leader) = follower.leader {
            let matched = self.core.state.held;
            let prev = self.core.state.held;
            let after = self.core.state.written.max(self.core.promise_lsn);
            let content = Content::Accepted { prev, matched, after_gap: [].into() };
            self.core.send(leader, content, after, out);
        }
    }
}
