//! Handles the canvass (pre-vote) and role changes. As in Raft, pre-vote and check-quorum are always on (protocols:
//! M5; Ongaro's dissertation, 9.6). Promises are handled in `prepare`.

use super::Paxos;
use super::state::{Canvasser, Follower, Leader, Proposer, Role};
use crate::contract::Outbox;
use crate::members::quorum::{Quorum, Tally, VoteResult};
use crate::message::paxos::Content;
use crate::replica::Replica;
use crate::replica::handover;
use crate::replica::leader::ReplicaCore;
use crate::replica::read_index::ReadRequests;
use base::{Ballot, Index, Lsn, NodeId, Time, sometimes};
use core::time::Duration;

impl Paxos {
    /// Sets the first deadline, because the time is unknown before the first step. A live leader makes contact within
    /// two ticks, so a canvass after that is not disruptive. A single voter does not wait.
    pub(super) fn arm_timer(&mut self, now: Time, out: &mut Outbox) {
        self.core.write_pending(out);
        let Role::Follower(follower) = &mut self.role else { return };
        if follower.deadline.is_none() {
            let alone = self.core.members().is_alone(self.core.me);
            let least = if alone { Duration::ZERO } else { self.core.timing.heartbeat * 2 };
            follower.deadline = Some(now + self.core.random(least));
        }
    }

    /// See `Protocol::is_candidate`.
    pub(crate) fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool {
        matches!(self.role, Role::Proposer(_)) && self.core.may_win(&Tally::default(), reaches)
    }

    /// See `Protocol::is_promise_large`.
    pub(crate) const fn is_promise_large(&self) -> bool {
        self.core.backoff.is_promise_large
    }

    /// A leader with a lower ballot is alive, so its followers have ignored this candidate. The response makes it
    /// step down, so the candidate retries soon.
    pub(super) fn on_old_leader(&mut self, now: Time) {
        if let Role::Proposer(Proposer { deadline, .. }) = &mut self.role {
            *deadline = (now + self.core.timing.heartbeat * 2).min(*deadline);
        }
    }

    pub(super) fn on_timeout(&mut self, now: Time, out: &mut Outbox) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        let Role::Leader(leader) = &mut self.role else {
            return self.on_election_timeout(now, out);
        };
        if handover::give_up(&mut leader.transfer, now) {
            out.lead = Some(self.lead);
        }
        if leader.quorum_deadline(&self.core).is_some_and(|deadline| deadline <= now) {
            sometimes!(QuorumLost);
            self.follow(now, None, out);
        }
    }

    /// Handles a non-leader's election timeout. It does not campaign if it cannot win, or if its last promise is not
    /// durable, since a new one would queue behind it. A proposer only resends its prepare.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox) {
        let promising = self.core.is_promising();
        // The quorum may be back before the vote is on disk, and a new attempt would cost another sync.
        let isolated = self.core.isolated && !promising;
        let cannot_win = self.core.non_voting || isolated || !self.core.may_lead();
        match &mut self.role {
            _ if cannot_win => self.follow(now, None, out),
            Role::Proposer(proposer) => {
                if !promising {
                    self.core.backoff.on_failure();
                    proposer.send_prepares(&self.core, |_| true, out);
                }
                proposer.deadline = now + self.core.retry_timeout();
            }
            _ if promising => self.follow(now, None, out),
            _ => self.canvass(now, out),
        }
    }

    /// The election coordinator lets this replica campaign.
    pub(super) fn on_claim(&mut self, now: Time, out: &mut Outbox) {
        if matches!(self.role, Role::Follower(_)) && self.core.backoff.is_yielding(now) {
            return out.drop_message("another candidate is campaigning");
        }
        self.on_campaign(now, out);
    }

    /// Starts a campaign, unless a prepare is in progress. A non-voting replica never campaigns, because a winner
    /// counts its own promise.
    pub(super) fn on_campaign(&mut self, now: Time, out: &mut Outbox) {
        match &self.role {
            _ if self.core.non_voting => out.drop_message("this replica is non-voting"),
            _ if !self.core.may_lead() => out.drop_message("it has no vote"),
            Role::Proposer(_) => out.drop_message("it is already a candidate"),
            _ if self.core.is_promising() => out.drop_message("its last promise is being written"),
            _ => self.canvass(now, out),
        }
    }

    /// Becomes an ordinary voter. The node has established that no promise was lost.
    pub(super) const fn regain_vote(&mut self, out: &mut Outbox) {
        if !self.core.non_voting {
            return out.drop_message("this replica votes already");
        }
        self.core.non_voting = false;
    }

    pub(super) fn lose_vote(&mut self, now: Time, out: &mut Outbox) {
        self.core.non_voting = true;
        if !matches!(self.role, Role::Follower(_)) {
            self.follow(now, None, out);
        }
    }

    /// If the link to the leader closed, forgets the leader and canvasses when it is this replica's turn.
    /// Only a hint: the leader is followed again if it makes contact.
    pub(super) fn on_link(&mut self, now: Time, peer: NodeId, up: bool, out: &mut Outbox) {
        let gone = !up && self.core.backoff.end_grace(peer);
        match &mut self.role {
            Role::Follower(follower) if gone || !up && follower.leader == Some(peer) => {
                let soon = now + self.core.succession_delay(peer);
                follower.leader = None;
                follower.heard = None;
                follower.deadline = follower.deadline.map(|deadline| deadline.min(soon));
                follower.reads.refuse(None, out);
            }
            Role::Leader(leader) => leader.on_link(peer, up),
            _ => {}
        }
    }

    /// Messages in flight to the peer may be lost.
    pub(super) fn on_lost(&mut self, peer: NodeId, bulk: bool, out: &mut Outbox) {
        match &mut self.role {
            Role::Leader(leader) => leader.on_lost(peer, bulk),
            Role::Follower(_) if !bulk => self.resend_read_request(peer, out),
            Role::Proposer(proposer) if !bulk && !self.core.is_promising() => {
                proposer.send_prepares(&self.core, |id| id == peer, out);
            }
            _ => {}
        }
    }

    /// Handles a leadership transfer: an ordinary prepare, except that it skips the canvass and overrides leader
    /// stickiness.
    pub(super) fn on_take_over(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        if self.core.non_voting {
            return out.drop_message("this replica is non-voting");
        }
        if !self.core.may_lead() {
            return out.drop_message("it has no vote");
        }
        self.on_leader(now, from, out);
        sometimes!(TransferRequested);
        self.leave_role(None, out);
        self.prepare(now, true, out);
    }

    /// Leader stickiness: while a leader is known to be alive, no candidate is supported. A leader that loses its
    /// quorum steps down by itself.
    pub(super) fn has_live_leader(&self, now: Time) -> bool {
        match &self.role {
            Role::Follower(follower) => {
                let election = self.core.timing.election;
                follower.heard.is_some_and(|heard| now.since(heard) < election)
            }
            Role::Canvasser(_) | Role::Proposer(_) => false,
            Role::Leader(_) => true,
        }
    }

    /// Follower -> Canvasser: asks whether a ballot would be promised. This changes no state, so a node that cannot
    /// win is not disruptive.
    fn canvass(&mut self, now: Time, out: &mut Outbox) {
        if matches!(self.role, Role::Leader(_)) {
            return;
        }
        if self.core.backoff.defers {
            return self.follow(now, None, out);
        }
        self.leave_role(None, out);
        let ballot = self.core.next_ballot();
        let mut tally = Tally::default();
        tally.note(self.core.me, true);
        let deadline = now + self.core.random(self.core.timing.heartbeat);
        self.role = Role::Canvasser(Canvasser { ballot, tally, deadline });
        let commit = self.core.log.commit();
        for peer in self.core.peers() {
            self.core.send_in(ballot, peer, Content::Canvass { commit }, Lsn::ZERO, out);
        }
        self.conclude_canvass(now, out);
    }

    /// A promise cannot carry entries that exist only in a checkpoint. A candidate that lacks such entries is
    /// rejected and reported as behind.
    pub(super) fn on_canvass(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        commit: Index,
        out: &mut Outbox,
    ) {
        let alive = self.has_live_leader(now);
        if alive {
            sometimes!(PreVoteRefused);
        }
        let lacks = commit.next() < self.core.log.first();
        if lacks && !alive {
            out.behind.push((from, commit));
        }
        // The candidate that has this replica's promise may still win, and a new promise would queue behind that one.
        let busy = self.core.is_promising() || self.core.backoff.is_bound(now, from);
        // A lagging candidate would have to fetch its backlog with the promise, while the group is unavailable.
        let better =
            !self.core.isolated && self.core.may_lead() && self.core.log.has_much_after(commit);
        let granted = !alive && !busy && !lacks && ballot > self.core.promised;
        let granted = granted && !(better && self.core.backoff.refuse_lagging());
        let about = if granted { ballot } else { self.core.promised };
        self.core.send_in(about, from, Content::CanvassAnswer { granted }, Lsn::ZERO, out);
        if granted {
            self.yield_to(now, from, out);
        }
    }

    /// Two simultaneous candidates would preempt each other, so the one with the higher id yields for a while, as
    /// followers do.
    fn yield_to(&mut self, now: Time, to: NodeId, out: &mut Outbox) {
        let until = now + self.core.retry_timeout();
        let withdraws = to < self.core.me && matches!(self.role, Role::Canvasser(_));
        if withdraws {
            self.follow(now, None, out);
        }
        if let Role::Follower(follower) = &mut self.role
            && (self.core.backoff.yield_to(to, until) || withdraws)
        {
            follower.deadline = Some(until);
        }
    }

    /// Steps down because another replica has a higher ballot.
    pub(super) fn step_back(&mut self, now: Time, out: &mut Outbox) {
        self.follow(now, None, out);
        let soon = now + self.core.retry_timeout();
        if let Role::Follower(follower) = &mut self.role {
            follower.deadline = Some(soon);
        }
    }

    pub(super) fn on_canvass_answer(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        granted: bool,
        out: &mut Outbox,
    ) {
        let Role::Canvasser(canvasser) = &mut self.role else {
            return out.drop_message("no canvass is open");
        };
        if granted && ballot != canvasser.ballot {
            return out.drop_message("a canvass for another ballot");
        }
        canvasser.tally.note(from, granted);
        self.conclude_canvass(now, out);
    }

    /// After a lost canvass, the replica waits for its deadline or for the winner.
    fn conclude_canvass(&mut self, now: Time, out: &mut Outbox) {
        if let Role::Canvasser(canvasser) = &self.role
            && !self.core.backoff.defers
            && self.core.members().vote_result(&canvasser.tally, Quorum::Lead) == VoteResult::Won
        {
            self.prepare(now, false, out);
        }
    }

    /// Any role -> Follower, of `leader` if one is known.
    pub(super) fn follow(&mut self, now: Time, leader: Option<NodeId>, out: &mut Outbox) {
        self.leave_role(leader, out);
        let deadline = Some(now + self.core.random(self.core.timing.election));
        let (heard, reads) = (leader.map(|_| now), ReadRequests::default());
        self.role = Role::Follower(Follower { leader, heard, deadline, reads });
    }

    /// Rejects the pending reads, which the next role cannot answer.
    pub(super) fn leave_role(&mut self, leader: Option<NodeId>, out: &mut Outbox) {
        match &mut self.role {
            Role::Follower(follower) => follower.reads.refuse(leader, out),
            Role::Canvasser(_) | Role::Proposer(_) => {}
            Role::Leader(Leader { rounds, .. }) => rounds.refuse(leader, out),
        }
    }
}
