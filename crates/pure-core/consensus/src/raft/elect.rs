//! Handles pre-votes, votes and the four role changes (Raft, 5.2 and 5.4.1; dissertation, 9.6). Pre-vote and
//! check-quorum are always on.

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
    /// A candidate without rejections only resends its requests.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox) {
        let promising = self.core.is_promising();
        match &mut self.role {
            Role::CatchingUp(catching_up) if promising => {
                catching_up.deadline = now + self.core.retry_timeout();
                return;
            }
            // The entries may take longer on their link than it has waited.
            Role::CatchingUp(_) => self.core.backoff.on_failure(),
            Role::Candidate(candidate) if promising || !candidate.tally.is_refused() => {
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
            _ if self.core.is_promising() => out.drop_message("its last promise is being written"),
            _ if !claims => self.campaign(now, false, out),
            Role::Follower(_) | Role::PreCandidate(PreCandidate { claims: false, .. }) => {
                self.campaign(now, true, out);
            }
            // The vote is split.
            Role::Candidate(it) if it.tally.is_refused() => self.campaign(now, false, out),
            _ => out.drop_message("it claims already"),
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
            // A replica that abandoned its own election has no candidate to wait for.
            Role::Follower(follower)
                if follower.leader.is_none() && core.state.vote != Some(core.me) =>
            {
                // The candidate waits for others' votes, which may take as long as this one.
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

    /// The only lost promise that could still be broken is a vote in the current term, so this votes for the term's
    /// leader, which has already won. It is a second safeguard: a repaired replica has the leader's first entry and
    /// would reject any other candidate of the term for lacking it.
    fn persist_vote(&mut self, out: &mut Outbox) {
        let led =
            self.core.state.led.filter(|_| self.core.non_voting && self.core.state.vote.is_none());
        if led.is_some() {
            self.core.promise(self.core.state.term, led, out);
        }
    }
}

impl Raft {
    /// A leader with a lower ballot is alive, so its followers have ignored this candidate. The response makes it
    /// step down, so the candidate retries soon.
    pub(super) fn on_old_leader(&mut self, now: Time) {
        if let Role::Candidate(Candidate { deadline, .. }) = &mut self.role {
            *deadline = (now + self.core.timing.heartbeat * 2).min(*deadline);
        }
    }

    /// Handles a leadership transfer: an ordinary election, except that it skips the pre-vote and overrides leader
    /// stickiness.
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

    /// Follower -> `PreCandidate`: asks whether an election could be won. The term is unchanged, so a node that
    /// cannot win is not disruptive. With `claims`, it may fetch missing entries.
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
            sometimes!(PreVoteRefused);
        }
        let mine = self.core.log.last();
        // The candidate that has this replica's vote may still win, and a new vote would queue behind that one.
        let busy = self.core.is_promising() || self.core.backoff.is_bound(now, from);
        let granted = !alive && !busy && term > self.core.state.term && last >= mine;
        let term = if granted { term } else { self.core.state.term };
        if mutant!(PreVoteRaisesTerm, false, term > self.core.state.term) {
            self.core.promise(term, None, out);
        }
        // While a leader is alive or being elected, the candidate must not pull entries.
        let longer = last > mine;
        let last = if alive || busy { Place::default() } else { mine };
        let content = Content::PreVoteResponse { granted, last };
        self.core.send_in(term, from, content, Lsn::ZERO, out);
        if granted {
            // Of two candidates, the one with the longer log goes first, then the lower id.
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
            return out.drop_message("no pre-vote is open");
        };
        if granted && term != self.core.state.term + 1 {
            return out.drop_message("a pre-vote for another term");
        }
        candidate.tally.note(from, granted);
        if candidate.claims && !granted && last > self.core.log.last() {
            candidate.ahead = candidate.ahead.max(Some((last, from)));
        }
        self.conclude(now, out);
    }

    /// Acts on the election result, if there is one. A loser waits for its deadline or for the winner, unless it can
    /// fetch the entries it lacks.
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

    /// `PreCandidate` -> Candidate: starts a new term and votes for itself. It counts that vote and requests others
    /// once the vote is durable. `forced` is set by a leadership transfer.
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

    /// Grants one vote per term, first come first served, and only to a log at least as up to date as this one (Raft,
    /// 5.2 and 5.4.1). The vote is durable before it is sent.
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
            return out.drop_message("the vote for it is being written");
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
        let Some(votes) = self.votes() else { return out.drop_message("no vote is open") };
        votes.note(from, granted);
        if !granted {
            self.core.backoff.end_grace(self.core.me);
        }
        self.conclude(now, out);
    }

    /// The tally, if this replica has requested votes in this term.
    const fn votes(&mut self) -> Option<&mut Tally> {
        match &mut self.role {
            Role::Candidate(candidate) => Some(&mut candidate.tally),
            Role::PreCandidate(candidate) => candidate.votes.as_mut(),
            _ => None,
        }
    }

    /// Candidate -> Leader. Appends an entry of its own term, which it needs to commit inherited entries (Raft, 5.4.2
    /// and 8).
    fn lead(&mut self, now: Time, out: &mut Outbox) {
        sometimes!(ElectionWon);
        invariant!(
            I10,
            self.core.state.led.is_none(),
            "two leaders in term {}",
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

    /// Responds to a message of an old term with the current term (Raft, 5.1), so that no node stays stuck behind or
    /// ahead. Drops it while a promise is pending, because a leader that is transferring leadership is needed until
    /// then.
    pub(super) fn on_old_term(&self, from: NodeId, content: &Content, out: &mut Outbox) {
        if self.core.is_promising() {
            return out.drop_message("from a term that will be over");
        }
        let content = match content {
            Content::Vote { .. } | Content::VoteForced { .. } => {
                Content::VoteResponse { granted: false, last: self.core.log.last() }
            }
            Content::Append { .. } | Content::Commit { .. } | Content::Heartbeat { .. } => {
                Content::TermOver
            }
            Content::ReadRequest { .. } | Content::TimeoutNow => Content::TermOver,
            _ => return out.drop_message("an answer from a term that is over"),
        };
        self.core.send(from, content, Lsn::ZERO, out);
    }
}

impl Candidate {
    /// Requests votes from the selected peers that have not responded, once the local vote is durable.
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
