//! Replaces the chosen prefix of the log with a checkpoint.

use super::Paxos;
use super::state::{Core, Role};
use crate::contract::Outbox;
use crate::entry::Place;
use crate::members::Members;
use crate::message::paxos::Content;
use base::{Time, sometimes};

impl Paxos {
    /// The state machine is now at `place`. Accepted slots above it are kept, because each is a separate promise. A
    /// leader whose log ends earlier has been deposed without knowing it.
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
        if matches!(self.role, Role::Leader(_)) && self.core.end() < place.index {
            self.follow(now, None, out);
        }
        let core = &mut self.core;
        if core.window.end() > place.index {
            sometimes!(RestoreKeptLog);
        } else {
            sometimes!(RestoreVoidedLog);
        }
        core.restore((place, clock), members, out);
        if let Role::Proposer(proposer) = &mut self.role {
            // Acceptors that had evicted the missing entries can respond now.
            proposer.go_on_from(place.index.next());
            return proposer.send_prepares(&self.core, |_| true, out);
        }
        let Role::Follower(follower) = &self.role else { return };
        if let Some(leader) = follower.leader {
            let (matched, prev) = (self.core.held, self.core.held);
            let after = self.core.written.max(self.core.promise);
            let content = Content::Accepted { prev, matched, after_gap: [].into() };
            self.core.send(leader, content, after, out);
        }
    }
}

impl Core {
    fn restore(&mut self, (place, clock): (Place, u64), members: Members, out: &mut Outbox) {
        self.written = self.log.skip_to(place, clock, members, out);
        self.window.skip_to(place.index);
        self.trim.on_restored(place.index);
        self.durable_held = self.durable_held.max(place.index);
        self.held = self.held.max(place.index);
        self.advance_held();
    }
}
