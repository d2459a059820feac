//! Raft leader election: pre-votes, votes and role changes (Raft, 5.2 and 5.4.1; Ongaro's
//! dissertation, 9.6). Pre-vote and check-quorum are always enabled.

use super::Raft;
use super::state::{Candidate, Core, Leader, PreCandidate, Role};
use crate::contract::Outbox;
use crate::entry::{EntryKind, Place};
use crate::members::quorum::{Tally, VoteResult};
use crate::message::raft::Content;
use crate::replica::elect::Elect;
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use crate::replica::role::Roles;
use base::{Ballot, Lsn, NodeId, Time, invariant, mutant, sometimes};

impl Elect for Raft {
    /// Starts a new election. A candidate that no voter has rejected keeps its term and resends its
    /// vote requests instead.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox) {
        let promising = self.core.is_promising();
        match &mut self.role {
            Role::CatchingUp(catching_up) if promising => {
                catching_up.deadline = now + self.core.retry_timeout();
                return;
            }
            // The link may be too slow to deliver the entries within the timeout, so back off.
            Role::CatchingUp(_) => self.core.backoff.on_failure(),
            Role::Candidate(candidate) if promising || !candidate.tally.is_rejected() => {
                if !promising {
                    self.core.backoff.on_failure();
                    candidate.request_votes(&self.core, |_| true, out);
                }
                candidate.deadline = now + self.core.retry_timeout();
                return;
            }
            Role::Candidate(_) => {
                self.core.backoff.on_failure();
                return self.campaign(now, false, out);
            }
            Role::PreCandidate(PreCandidate { claims, .. }) => {
                let claims = *claims;
                if !claims || self.core.backoff.defers || !self.maybe_pull(now, out) {
                    self.campaign(now, claims, out);
                }
                return;
            }
            Role::Follower(_) if !promising => return self.campaign(now, false, out),
            _ => {}
        }
        self.follow(now, None, out);
    }

    fn maybe_campaign(&mut self, now: Time, claims: bool, out: &mut Outbox) {
        match &self.role {
            _ if self.core.is_promising() => {
                out.drop_message("previous promise is still being synced")
            }
            _ if !claims => self.campaign(now, false, out),
            Role::Follower(_) | Role::PreCandidate(PreCandidate { claims: false, .. }) => {
                self.campaign(now, true, out);
            }
            // The vote may be split, so start over.
            Role::Candidate(it) if it.tally.is_rejected() => self.campaign(now, false, out),
            _ => out.drop_message("already campaigning"),
        }
    }

    fn resend_requests(&mut self, _: Time, peer: NodeId, bulk: bool, out: &mut Outbox) {
        if let Role::Candidate(candidate) = &self.role
            && !bulk
            && !self.core.is_promising()
        {
            candidate.request_votes(&self.core, |id| id == peer, out);
        }
    }

    fn on_promised(&mut self, now: Time, out: &mut Outbox) {
        let core = &mut self.core;
        let until = match &mut self.role {
            Role::Candidate(candidate) => {
                candidate.tally.note(core.me, true);
                candidate.deadline = now + core.retry_timeout() + core.backoff.slack(now);
                candidate.deadline
            }
            Role::CatchingUp(catching_up) => {
                catching_up.deadline = now + core.retry_timeout();
                return;
            }
            // If the vote was for this replica's own abandoned election, there is no candidate to
            // wait for.
            Role::Follower(follower)
                if follower.leader.is_none() && core.state.vote != Some(core.me) =>
            {
                // Give the candidate time to collect the other votes, which may take as long to
                // sync as this one did.
                let until = now + core.random(core.timing.election) + core.backoff.slack(now) / 2;
                follower.deadline = Some(until);
                until
            }
            _ => return,
        };
        if let Some(vote) = core.state.vote {
            core.backoff.on_promised(vote, until);
        }
        self.conclude(now, out);
    }

    fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool {
        match &self.role {
            Role::Candidate(candidate) => self.core.may_win(&candidate.tally, reaches),
            Role::CatchingUp(catching_up) => reaches(catching_up.from),
            _ => false,
        }
    }

    /// Votes for the current leader before a repaired replica becomes a voter again.
    ///
    /// The only lost promise that the replica could still break is a vote in the current term.
    /// Voting for the leader, which has already won, rules that out. This is a second line of
    /// defense: a repaired replica has the leader's first entry, so it would reject any other
    /// candidate in this term as not up to date.
    fn persist_vote(&mut self, out: &mut Outbox) {
        let led =
            self.core.state.led.filter(|_| self.core.non_voting && self.core.state.vote.is_none());
        if led.is_some() {
            self.core.promise(self.core.state.term, led, out);
        }
    }
}

impl Raft {
    /// Shortens a candidate's retry timeout after a heartbeat from a leader of an earlier term.
    /// That leader's followers have been ignoring the candidate, but the leader will step down when
    /// its heartbeat is rejected, so a prompt retry can succeed.
    pub(super) fn on_old_leader(&mut self, now: Time) {
        if let Role::Candidate(Candidate { deadline, .. }) = &mut self.role {
            *deadline = (now + self.core.timing.heartbeat * 2).min(*deadline);
        }
    }

    /// Starts an election as the transferee of a leadership transfer. This skips the pre-vote and
    /// overrides leader stickiness.
    pub(super) fn on_timeout_now(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        if self.on_leader(now, from, out).is_none() {
            return;
        }
        if let Err(why) = self.core.check_eligible() {
            return out.drop_message(why);
        }
        sometimes!(TransferRequested);
        self.leave_role(None, out);
        self.become_candidate(now, true, out);
    }

    /// Becomes a pre-candidate and checks whether it could win an election. The term does not
    /// change yet, so a node that cannot win does not disrupt the group. If `claims` is true, the
    /// replica may fetch missing entries when it is rejected.
    pub(super) fn campaign(&mut self, now: Time, claims: bool, out: &mut Outbox) {
        if matches!(self.role, Role::Leader(_)) {
            return;
        }
        let Some((tally, deadline)) = self.begin_pre_vote(now, out) else { return };
        let votes = self.votes().map(core::mem::take);
        self.role =
            Role::PreCandidate(PreCandidate { tally, deadline, claims, votes, ahead: None });
        let last = self.core.log.last();
        for peer in self.core.peers() {
            let term = self.core.state.term + 1;
            self.core.send_in(term, peer, Content::PreVote { last }, Lsn::ZERO, out);
        }
        self.conclude(now, out);
    }

    pub(super) fn on_pre_vote(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        last: Place,
        out: &mut Outbox,
    ) {
        let alive = self.has_live_leader(now);
        if alive {
            sometimes!(PreVoteRejected);
        }
        let mine = self.core.log.last();
        // A candidate that already has this replica's vote may still win, and a new vote would have
        // to wait for that one to sync.
        let busy = self.core.is_promising() || self.core.backoff.is_bound(now, from);
        let granted = !alive && !busy && term > self.core.state.term && last >= mine;
        let term = if granted { term } else { self.core.state.term };
        if mutant!(PreVoteRaisesTerm, false, term > self.core.state.term) {
            self.core.promise(term, None, out);
        }
        // Hide the end of the local log while a leader is alive or being elected, so that the
        // candidate does not start pulling entries.
        let longer = last > mine;
        let last = if alive || busy { Place::default() } else { mine };
        let content = Content::PreVoteResponse { granted, last };
        self.core.send_in(term, from, content, Lsn::ZERO, out);
        if granted {
            // If both replicas are pre-candidates, the one with the more up-to-date log goes first.
            // Ties go to the lower ID.
            let withdraws =
                (longer || from < self.core.me) && matches!(self.role, Role::PreCandidate(_));
            self.yield_to(now, from, withdraws, out);
        }
    }

    pub(super) fn on_pre_vote_response(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        granted: bool,
        last: Place,
        out: &mut Outbox,
    ) {
        let Role::PreCandidate(candidate) = &mut self.role else {
            return out.drop_message("no pre-vote in progress");
        };
        if granted && term != self.core.state.term + 1 {
            return out.drop_message("pre-vote response is for a different term");
        }
        candidate.tally.note(from, granted);
        if candidate.claims && !granted && last > self.core.log.last() {
            candidate.ahead = candidate.ahead.max(Some((last, from)));
        }
        self.conclude(now, out);
    }

    /// Moves to the next role if the election or pre-vote has been decided. After a loss, the
    /// replica fetches its missing entries if it is allowed to. Otherwise it waits until its
    /// deadline expires or a leader makes contact.
    pub(super) fn conclude(&mut self, now: Time, out: &mut Outbox) {
        let vote_result = |tally: &Tally| self.core.members().vote_result(tally);
        match &self.role {
            Role::Candidate(Candidate { tally: votes, .. })
            | Role::PreCandidate(PreCandidate { votes: Some(votes), .. })
                if vote_result(votes) == VoteResult::Won =>
            {
                self.lead(now, out);
            }
            _ if self.core.backoff.defers => {}
            Role::PreCandidate(c) if vote_result(&c.tally) == VoteResult::Won => {
                self.become_candidate(now, false, out);
            }
            Role::PreCandidate(c) if vote_result(&c.tally) == VoteResult::Lost => {
                self.maybe_pull(now, out);
            }
            _ => {}
        }
    }

    /// Becomes a candidate, starts a new term and votes for itself. That vote is counted, and the
    /// vote requests are sent, only once it is durable. `forced` is true for a leadership transfer.
    pub(super) fn become_candidate(&mut self, now: Time, forced: bool, out: &mut Outbox) {
        let me = self.core.me;
        self.core.promise(self.core.state.term + 1, Some(me), out);
        self.core.backoff.on_written(now);
        let tally = Tally::default();
        let deadline = now + self.core.retry_timeout();
        let candidate = Candidate { tally, forced, deadline };
        candidate.request_votes(&self.core, |_| true, out);
        self.role = Role::Candidate(candidate);
    }

    /// Handles a vote request. A replica grants one vote per term on a first-come, first-served
    /// basis, and only if the candidate's log is at least as up to date as its own (Raft, 5.2 and
    /// 5.4.1). The response waits until the vote is durable.
    pub(super) fn on_vote(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        last: Place,
        out: &mut Outbox,
    ) {
        let mine = self.core.log.last();
        let newer = term > self.core.state.term;
        let vote = self.core.state.vote.filter(|_| !newer);
        if vote == Some(from) && self.core.is_promising() {
            return out.drop_message("requested vote is still being synced");
        }
        let free = mutant!(VoteTwice, vote.is_none_or(|voted| voted == from), true);
        let granted = free && mutant!(VoteIgnoresLog, last >= mine, true);
        if granted && vote.is_none() {
            self.core.promise(term, Some(from), out);
            self.core.backoff.on_written(now);
            self.follow(now, None, out);
        } else if newer {
            self.core.observe_term(term);
            self.follow(now, None, out);
        }
        let after = if granted { self.core.after_promise() } else { Lsn::ZERO };
        self.core.send(from, Content::VoteResponse { granted, last: mine }, after, out);
    }

    pub(super) fn on_vote_response(
        &mut self,
        now: Time,
        from: NodeId,
        granted: bool,
        out: &mut Outbox,
    ) {
        let Some(votes) = self.votes() else { return out.drop_message("no election in progress") };
        votes.note(from, granted);
        if !granted {
            self.core.backoff.end_grace(self.core.me);
        }
        self.conclude(now, out);
    }

    /// Returns the vote tally, if this replica has requested votes in the current term.
    const fn votes(&mut self) -> Option<&mut Tally> {
        match &mut self.role {
            Role::Candidate(candidate) => Some(&mut candidate.tally),
            Role::PreCandidate(candidate) => candidate.votes.as_mut(),
            _ => None,
        }
    }

    /// Becomes the leader and appends an entry in the new term. Inherited entries can only be
    /// committed through such an entry (Raft, 5.4.2 and 8).
    fn lead(&mut self, now: Time, out: &mut Outbox) {
        sometimes!(ElectionWon);
        invariant!(
            I10,
            self.core.state.led.is_none(),
            "term {} already has a leader",
            self.core.state.term
        );
        self.core.state.led = Some(self.core.me);
        self.core.backoff.on_leader();
        let index = self.core.log.last().index.next();
        let opening = Place { ballot: Ballot::new(self.core.state.term, self.core.me), index };
        let peers = self.core.peers().into_iter().map(|peer| (peer, Progress::new(index, now)));
        let log_time = self.core.log.log_time();
        self.role = Role::Leader(Leader::new(peers.collect(), opening, true, log_time, now));
        self.append(now, EntryKind::Open, self.core.opening_body.clone(), out);
    }

    /// Responds to a request from an earlier term with the current term, so that the sender can
    /// catch up (Raft, 5.1).
    ///
    /// The request is dropped instead if a promise is still being written. During a leadership
    /// transfer, the old leader is needed until that promise is durable.
    pub(super) fn on_old_term(&self, from: NodeId, content: &Content, out: &mut Outbox) {
        if self.core.is_promising() {
            return out.drop_message("message is from an earlier term");
        }
        let content = match content {
            Content::Vote { .. } | Content::VoteForced { .. } => {
                Content::VoteResponse { granted: false, last: self.core.log.last() }
            }
            Content::Append { .. } | Content::Commit { .. } | Content::Heartbeat { .. } => {
                Content::TermOver
            }
            Content::ReadRequest { .. } | Content::TimeoutNow => Content::TermOver,
            _ => return out.drop_message("response is from an earlier term"),
        };
        self.core.send(from, content, Lsn::ZERO, out);
    }
}

impl Candidate {
    /// Requests votes from the selected peers that have not responded yet. The requests wait until
    /// the candidate's own vote is durable.
    fn request_votes(&self, core: &Core, selected: impl Fn(NodeId) -> bool, out: &mut Outbox) {
        let last = core.log.last();
        for peer in
            core.peers().into_iter().filter(|id| selected(*id) && self.tally.vote_of(*id).is_none())
        {
            let content =
                if self.forced { Content::VoteForced { last } } else { Content::Vote { last } };
            core.send(peer, content, core.after_promise(), out);
        }
    }
}
