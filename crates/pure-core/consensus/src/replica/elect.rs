//! Decides when a replica campaigns, yields and steps down, for all protocols. Pre-vote and check-quorum are always on
//! (Ongaro's dissertation, 9.6). The `elect` of each protocol has the election itself.

use crate::contract::Outbox;
use crate::election::handover;
use crate::members::quorum::Tally;
use crate::replica::role::{Follower, RoleView, Roles};
use base::{NodeId, Time, sometimes};
use core::time::Duration;

/// A replica that takes part in elections.
pub(crate) trait Elect: Roles {
    /// Handles the election timeout of a replica that could win. It does not campaign while its last promise is not
    /// durable, since a new one would queue behind it.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox);

    /// Campaigns on request, unless an election is in progress. `claims`: the election coordinator asks for it.
    fn maybe_campaign(&mut self, now: Time, claims: bool, out: &mut Outbox);

    /// The last promise is durable. If it is for this replica's own ballot, it counts from now on, and the peers start
    /// writing theirs.
    fn on_promised(&mut self, now: Time, out: &mut Outbox);

    /// A candidate repeats the requests that the connection to `peer` may have lost.
    fn resend_requests(&mut self, now: Time, peer: NodeId, bulk: bool, out: &mut Outbox);

    /// See `Protocol::is_candidate`.
    fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool;

    /// See `Input::PersistVote`. Nothing is to be done if a follower has already promised the ballot to its leader.
    fn persist_vote(&mut self, _out: &mut Outbox) {}

    /// What the protocol adds to `on_link` for a link that has closed.
    fn on_link_closed(&mut self, _now: Time, _peer: NodeId) {}

    /// Sets the first deadline, because the time is unknown before the first step. A live leader makes contact within
    /// two ticks, so a pre-vote after that is not disruptive, and a cluster that starts together is available soon. A
    /// single voter does not wait.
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
            // The quorum may be back before the vote is on disk, and a new attempt would cost another sync.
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

    /// Handles `Input::Campaign` and, with `claims`, `Input::Claim`.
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

    /// Leaves the role for a pre-vote, and returns its tally and deadline. Follows instead while another replica is
    /// being elected.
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

    /// Gives `to`, which got this replica's pre-vote, time to win. Two simultaneous candidates would both win the
    /// pre-vote and split the vote, so one of them `withdraws`.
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

    /// If the link to the leader closed, forgets the leader and campaigns when it is this replica's turn.
    /// Only a hint: the leader is followed again if it makes contact.
    fn on_link(&mut self, now: Time, peer: NodeId, up: bool, out: &mut Outbox) {
        let (role, core) = self.parts();
        let gone = !up && core.backoff.end_grace(peer);
        match role {
            RoleView::Follower(follower) if gone || !up && follower.leader == Some(peer) => {
                let soon = now + core.succession_delay(peer);
                follower.leader = None;
                follower.heard = None;
                follower.deadline = follower.deadline.map(|deadline| deadline.min(soon));
                follower.reads.refuse(None, out);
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

    /// Becomes an ordinary voter. The node has established that no promise was lost, or that all are restored.
    fn regain_vote(&mut self, out: &mut Outbox) {
        if !core::mem::take(&mut self.core_mut().non_voting) {
            out.drop_message("this replica votes already");
        }
    }
}
