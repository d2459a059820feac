//! Election logic that is common to all protocols: when a replica campaigns, yields to another
//! candidate, or steps down.
//!
//! Pre-vote and check-quorum are always enabled (Ongaro's dissertation, 9.6). The voting itself is
//! in each protocol's `elect` module.

use crate::contract::Outbox;
use crate::election::handover;
use crate::members::quorum::Tally;
use crate::replica::role::{Follower, RoleView, Roles};
use base::{NodeId, Time, sometimes};
use core::time::Duration;

/// A replica that takes part in elections.
pub(crate) trait Elect: Roles {
    /// Handles an election timeout on a replica that is eligible to lead. The replica must not
    /// campaign while its last promise is still being synced, because the new promise would have to
    /// wait for it.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox);

    /// Starts a campaign on request, unless an election is already in progress. `claims` is true if
    /// the request came from the election coordinator.
    fn maybe_campaign(&mut self, now: Time, claims: bool, out: &mut Outbox);

    /// Called when the last promise becomes durable. If the promise is for this replica's own
    /// ballot, it now counts toward the quorum, and the requests to the peers are released.
    fn on_promised(&mut self, now: Time, out: &mut Outbox);

    /// Resends a candidate's requests to `peer`, in case the connection lost them.
    fn resend_requests(&mut self, now: Time, peer: NodeId, bulk: bool, out: &mut Outbox);

    /// See `Protocol::is_candidate`.
    fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool;

    /// See `Input::PersistVote`. The default does nothing, which is correct for protocols in which
    /// a follower has already promised the ballot to its leader.
    fn persist_vote(&mut self, _out: &mut Outbox) {}

    /// A protocol-specific hook that `on_link` calls when a connection closes.
    fn on_link_closed(&mut self, _now: Time, _peer: NodeId) {}

    /// Sets the initial election deadline, which cannot be done until the first step provides the
    /// time.
    ///
    /// The deadline is short so that a cluster whose nodes start together becomes available
    /// quickly. This does not disrupt an existing leader, because a live leader makes contact
    /// within two ticks. A sole voter does not wait at all.
    fn arm_timer(&mut self, now: Time) {
        if let (RoleView::Follower(Follower { deadline: deadline @ None, .. }), core) = self.parts()
        {
            let alone = core.members().is_alone(core.me);
            let least = if alone { Duration::ZERO } else { core.timing.heartbeat * 2 };
            *deadline = Some(now + core.random(least));
        }
    }

    fn on_timeout(&mut self, now: Time, out: &mut Outbox) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        let (role, core) = self.parts();
        let RoleView::Leader(leader) = role else {
            // Do not give up while a promise is being synced. The quorum may be reachable again by
            // the time it is durable, and starting over would cost another sync.
            let isolated = core.isolated && !core.is_promising();
            if isolated || core.check_eligible().is_err() {
                return self.follow(now, None, out);
            }
            return self.on_election_timeout(now, out);
        };
        if handover::give_up(&mut leader.transfer, now) {
            out.lead = Some(core.lead);
        }
        if leader.quorum_deadline(core).is_some_and(|deadline| deadline <= now) {
            sometimes!(QuorumLost);
            self.follow(now, None, out);
        }
    }

    /// Handles `Input::Campaign`, or `Input::Claim` if `claims` is true.
    fn on_campaign(&mut self, now: Time, claims: bool, out: &mut Outbox) {
        if let Err(why) = self.core().check_eligible() {
            return out.drop_message(why);
        }
        let follows = matches!(self.role(), RoleView::Follower(_));
        if claims && follows && self.core().backoff.is_yielding(now) {
            return out.drop_message("another candidate is campaigning");
        }
        self.maybe_campaign(now, claims, out);
    }

    /// Leaves the current role to start a pre-vote, and returns the initial tally and the deadline.
    /// If another replica's election is in progress, becomes a follower and returns `None` instead.
    fn begin_pre_vote(&mut self, now: Time, out: &mut Outbox) -> Option<(Tally, Time)> {
        if self.core().backoff.defers {
            self.follow(now, None, out);
            return None;
        }
        self.leave_role(None, out);
        let core = self.core_mut();
        let mut tally = Tally::default();
        tally.note(core.me, true);
        Some((tally, now + core.random(core.timing.heartbeat)))
    }

    /// Gives `to`, which received this replica's pre-vote, time to win. If `withdraws` is true,
    /// this replica also abandons its own pre-vote. Otherwise both candidates could pass the
    /// pre-vote and then split the vote.
    fn yield_to(&mut self, now: Time, to: NodeId, withdraws: bool, out: &mut Outbox) {
        let until = now + self.core_mut().retry_timeout();
        if withdraws {
            self.follow(now, None, out);
        }
        if let (RoleView::Follower(follower), core) = self.parts()
            && (core.backoff.yield_to(to, until) || withdraws)
        {
            follower.deadline = Some(until);
        }
    }

    /// Handles a change in the connection to `peer`. If the connection to the leader closed, the
    /// replica forgets the leader and schedules an early campaign. It follows the leader again if
    /// the leader makes contact.
    fn on_link(&mut self, now: Time, peer: NodeId, up: bool, out: &mut Outbox) {
        let (role, core) = self.parts();
        let gone = !up && core.backoff.end_grace(peer);
        match role {
            RoleView::Follower(follower) if gone || !up && follower.leader == Some(peer) => {
                let soon = now + core.succession_delay(peer);
                follower.leader = None;
                follower.heard = None;
                follower.deadline = follower.deadline.map(|deadline| deadline.min(soon));
                follower.reads.reject(None, out);
            }
            RoleView::Leader(leader) => leader.on_link(peer, up),
            _ => {}
        }
        if !up {
            self.on_link_closed(now, peer);
        }
    }

    fn lose_vote(&mut self, now: Time, out: &mut Outbox) {
        self.core_mut().non_voting = true;
        if !matches!(self.role(), RoleView::Follower(_)) {
            self.follow(now, None, out);
        }
    }

    /// Makes this replica an ordinary voter again. The node must have established that no promise
    /// was lost, or that the repair is complete.
    fn regain_vote(&mut self, out: &mut Outbox) {
        if !core::mem::take(&mut self.core_mut().non_voting) {
            out.drop_message("this replica is already a voter");
        }
    }
}
