//! The Multi-Paxos pre-vote, called a *canvass*, and the role changes around it.
//!
//! As in Raft, pre-vote and check-quorum are always enabled (Ongaro's dissertation, 9.6). Phase 1
//! itself is in `prepare`.

use super::Paxos;
use super::state::{Canvasser, Proposer, Role};
use crate::contract::Outbox;
use crate::members::quorum::{Tally, VoteResult};
use crate::message::paxos::Content;
use crate::replica::elect::Elect;
use crate::replica::role::Roles;
use base::{Ballot, Index, Lsn, NodeId, Time, sometimes};

impl Elect for Paxos {
    /// Starts a canvass. A replica that is already a proposer keeps its ballot and resends its
    /// `Prepare` requests instead.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox) {
        let promising = self.core.is_promising();
        match &mut self.role {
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

    fn maybe_campaign(&mut self, now: Time, _: bool, out: &mut Outbox) {
        match &self.role {
            Role::Proposer(_) => out.drop_message("already campaigning"),
            _ if self.core.is_promising() => {
                out.drop_message("previous promise is still being synced")
            }
            _ => self.canvass(now, out),
        }
    }

    fn resend_requests(&mut self, _: Time, peer: NodeId, bulk: bool, out: &mut Outbox) {
        if let Role::Proposer(proposer) = &self.role
            && !bulk
            && !self.core.is_promising()
        {
            proposer.send_prepares(&self.core, |id| id == peer, out);
        }
    }

    fn on_promised(&mut self, now: Time, out: &mut Outbox) {
        let core = &mut self.core;
        let until = match &mut self.role {
            Role::Proposer(proposer) => {
                proposer.own = true;
                proposer.deadline = now + core.retry_timeout() + core.backoff.slack(now);
                proposer.deadline
            }
            // If the promise was for this replica's own abandoned election, there is no candidate
            // to wait for.
            Role::Follower(follower)
                if follower.leader.is_none() && core.state.promised.node != core.me =>
            {
                // Give the candidate time to collect the other promises, which may take as long to
                // sync as this one did.
                let until = now + core.random(core.timing.election) + core.backoff.slack(now) / 2;
                follower.deadline = Some(until);
                until
            }
            _ => return,
        };
        core.backoff.on_promised(core.state.promised.node, until);
        self.conclude_prepare(now, out);
    }

    fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool {
        matches!(self.role, Role::Proposer(_)) && self.core.may_win(&Tally::default(), reaches)
    }
}

impl Paxos {
    /// Shortens a proposer's retry timeout after a heartbeat from a leader with a lower ballot.
    /// That leader's followers have been ignoring the proposer, but the leader will step down when
    /// its heartbeat is rejected, so a prompt retry can succeed.
    pub(super) fn on_old_leader(&mut self, now: Time) {
        if let Role::Proposer(Proposer { deadline, .. }) = &mut self.role {
            *deadline = (now + self.core.timing.heartbeat * 2).min(*deadline);
        }
    }

    /// Starts phase 1 as the transferee of a leadership transfer. This skips the canvass and
    /// overrides leader stickiness.
    pub(super) fn on_take_over(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        if let Err(why) = self.core.check_eligible() {
            return out.drop_message(why);
        }
        self.on_leader(now, from, out);
        sometimes!(TransferRequested);
        self.leave_role(None, out);
        self.prepare(now, true, out);
    }

    /// Becomes a canvasser and checks whether a quorum would promise a new ballot. No promises are
    /// made yet, so a node that cannot win does not disrupt the group.
    fn canvass(&mut self, now: Time, out: &mut Outbox) {
        if matches!(self.role, Role::Leader(_)) {
            return;
        }
        let Some((tally, deadline)) = self.begin_pre_vote(now, out) else { return };
        let ballot = self.core.next_ballot();
        self.role = Role::Canvasser(Canvasser { ballot, tally, deadline });
        let commit = self.core.log.commit();
        for peer in self.core.peers() {
            self.core.send_in(ballot, peer, Content::Canvass { commit }, Lsn::ZERO, out);
        }
        self.conclude_canvass(now, out);
    }

    /// Handles a pre-vote request.
    ///
    /// A promise can only carry entries that are still in memory. If the candidate needs entries
    /// that have been evicted, it is rejected and reported as needing a checkpoint.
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
            sometimes!(PreVoteRejected);
        }
        let is_missing = commit.next() < self.core.log.first();
        if is_missing && !alive {
            out.behind.push((from, commit));
        }
        // A candidate that already has this replica's promise may still win, and a new promise
        // would have to wait for that one to sync.
        let busy = self.core.is_promising() || self.core.backoff.is_bound(now, from);
        // Prefer not to elect a candidate that is far behind. The promises would have to carry all
        // of its missing entries, and the group would be unavailable in the meantime.
        let better = !self.core.isolated
            && self.core.may_lead()
            && self.core.log.has_large_suffix_after(commit);
        let granted = !alive && !busy && !is_missing && ballot > self.core.state.promised;
        let granted = granted && !(better && self.core.backoff.reject_lagging());
        let about = if granted { ballot } else { self.core.state.promised };
        self.core.send_in(about, from, Content::CanvassResponse { granted }, Lsn::ZERO, out);
        if granted {
            // If both replicas are canvassing, the one with the lower ID goes first.
            let withdraws = from < self.core.me && matches!(self.role, Role::Canvasser(_));
            self.yield_to(now, from, withdraws, out);
        }
    }

    /// Steps down because another replica has a competing ballot.
    pub(super) fn step_back(&mut self, now: Time, out: &mut Outbox) {
        self.follow(now, None, out);
        let soon = now + self.core.retry_timeout();
        if let Role::Follower(follower) = &mut self.role {
            follower.deadline = Some(soon);
        }
    }

    pub(super) fn on_canvass_response(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        granted: bool,
        out: &mut Outbox,
    ) {
        let Role::Canvasser(canvasser) = &mut self.role else {
            return out.drop_message("no canvass in progress");
        };
        if granted && ballot != canvasser.ballot {
            return out.drop_message("canvass response is for a different ballot");
        }
        canvasser.tally.note(from, granted);
        self.conclude_canvass(now, out);
    }

    /// Starts phase 1 if the canvass has been won. After a lost canvass, the replica waits until
    /// its deadline expires or a leader makes contact.
    fn conclude_canvass(&mut self, now: Time, out: &mut Outbox) {
        if let Role::Canvasser(canvasser) = &self.role
            && !self.core.backoff.defers
            && self.core.members().vote_result(&canvasser.tally) == VoteResult::Won
        {
            self.prepare(now, false, out);
        }
    }
}
