//! Implements Raft (Ongaro and Ousterhout, "In search of an understandable consensus algorithm", extended version;
//! Ongaro's dissertation). This file dispatches inputs to the handlers in the submodules.
//!
//! ```text
//!   Follower --deadline--> PreCandidate --majority--> Candidate --majority--> Leader
//!      ^------ a leader is heard, or a higher term is seen, or no quorum is heard --|
//!
//!   PreCandidate --refused for its log, and no other can be elected-----> CatchingUp
//!      ^------------------------- has what it lacked ------------------------|
//! ```

mod elect;
mod pull;
pub mod recover;
mod replicate;
mod restore;
mod state;

use crate::contract::{Outbox, Status};
use crate::entry::Place;
use crate::log::chain::PulledEntries;
use crate::members::quorum::Tally;
use crate::message::raft::{Content, Message};
use crate::message::{ProtocolMessage, ResponseOrigin};
use crate::replica::Replica;
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use crate::replica::role::{RoleMut, RoleRef, RoleView, Roles};
use base::{Ballot, Lsn, NodeId, Time, mutant};
use state::{Core, Follower, Following, RaftState, Role};

/// A Raft replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Raft {
    core: Core,
    role: Role,
}

impl Roles for Raft {
    type State = RaftState;
    type Following = Following;
    type Peer = Progress;

    fn core(&self) -> &Core {
        &self.core
    }

    fn role(&self) -> RoleRef<'_, Self> {
        match &self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::PreCandidate(it) => RoleView::Candidate(it.deadline),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::CatchingUp(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        }
    }

    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core) {
        let role = match &mut self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::PreCandidate(it) => RoleView::Candidate(it.deadline),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::CatchingUp(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        };
        (role, &mut self.core)
    }

    fn set_follower(&mut self, mut follower: Follower) {
        follower.state.held = self.core.log.commit();
        self.role = Role::Follower(follower);
    }
}

impl Replica for Raft {
    fn write_recovered(&mut self, out: &mut Outbox) {
        self.core.log.write_pending_restore(out);
        // Only in the first step: a term seen later in a message stays unwritten until it is needed.
        if let Role::Follower(Follower { deadline: None, .. }) = self.role {
            self.core.write_pending(out);
        }
    }

    /// The term rules are those of Raft, 5.1.
    fn on_message(&mut self, now: Time, from: NodeId, message: ProtocolMessage, out: &mut Outbox) {
        let ProtocolMessage::Raft(Message { term, non_voting, content }) = message else {
            return out.drop_message("of another protocol");
        };
        match content {
            Content::PreVote { .. } | Content::Vote { .. } | Content::VoteForced { .. }
                if mutant!(NonVotingVotes, self.core.non_voting, false) =>
            {
                return out.drop_message("this replica is non-voting");
            }
            Content::PreVote { last } => return self.on_pre_vote(now, from, term, last, out),
            Content::PreVoteResponse { granted, last }
                if granted || term <= self.core.state.term =>
            {
                return self.on_pre_vote_response(now, from, term, granted, last, out);
            }
            Content::Pull { near } => return self.on_pull(now, from, term, near, out),
            Content::Pulled { prev, last, entries } => {
                return self.on_pulled(now, from, term, PulledEntries { prev, last, entries }, out);
            }
            Content::Vote { .. } if self.has_live_leader(now) => {
                return out.drop_message("a leader is alive");
            }
            _ => {}
        }
        let counts = matches!(content, Content::VoteResponse { .. });
        if term < self.core.state.term && mutant!(StaleVoteCounts, true, !counts) {
            if matches!(content, Content::Heartbeat { .. }) {
                self.on_old_leader(now);
            }
            return self.on_old_term(from, &content, out);
        }
        if term > self.core.state.term
            && !matches!(content, Content::Vote { .. } | Content::VoteForced { .. })
        {
            self.core.observe_term(term);
            self.follow(now, None, out);
        }
        let heard = ResponseOrigin { from, at: now, non_voting };
        match content {
            Content::VoteForced { .. } if mutant!(TransferIgnoresLog, false, true) => {
                let last = Place { ballot: Ballot::new(term, from), ..Place::default() };
                self.on_vote(now, from, term, last, out);
            }
            Content::Vote { last } | Content::VoteForced { last } => {
                self.on_vote(now, from, term, last, out);
            }
            Content::TimeoutNow => self.on_timeout_now(now, from, out),
            Content::VoteResponse { granted, .. } => self.on_vote_response(now, from, granted, out),
            Content::Append { prev, commit, entries } => {
                self.on_append(now, from, prev, commit, entries, out);
            }
            Content::Commit { place } => self.on_commit(now, from, place, out),
            Content::AppendResponse { matched } => self.on_append_response(heard, matched, out),
            Content::Reject { tried, near } => self.on_reject(heard, tried, near, out),
            Content::Heartbeat { commit, round } => {
                self.on_heartbeat(now, from, commit, round, out)
            }
            Content::HeartbeatResponse { held, matched, round } => {
                self.on_heartbeat_response(heard, held, matched, round, out);
            }
            Content::ReadRequest { ctx } => self.on_read_request(heard, ctx, out),
            Content::ReadResponse { ctx, index } => self.on_read_response(from, ctx, index, out),
            Content::PreVoteResponse { .. } | Content::TermOver | Content::PreVote { .. } => {}
            Content::Pull { .. } | Content::Pulled { .. } => {}
        }
    }

    fn normalize(&mut self, now: Time, _: Lsn) {
        match &mut self.role {
            Role::PreCandidate(candidate) => {
                candidate.deadline = now;
                candidate.tally.order();
                candidate.votes.iter_mut().for_each(Tally::order);
            }
            Role::Candidate(candidate) => {
                candidate.deadline = now;
                candidate.tally.order();
            }
            Role::CatchingUp(catching_up) => catching_up.deadline = now,
            Role::Follower(_) | Role::Leader(_) => {}
        }
    }
}

impl Raft {
    pub(crate) fn status(&self) -> Status {
        let log = &self.core.log;
        self.common_status(match &self.role {
            Role::Follower(follower) => follower.state.held.min(log.durable()),
            Role::Leader(_) => log.durable(),
            _ => log.commit().min(log.durable()),
        })
    }
}
