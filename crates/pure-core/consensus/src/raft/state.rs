//! Defines a replica's state: the part common to all roles, and that of each role.

use crate::contract::{Outbox, Write};
use crate::entry::Place;
use crate::members::quorum::Tally;
use crate::message::ProtocolMessage;
use crate::message::raft::{Content, Message};
use crate::replica::open::vote_body;
use crate::replica::progress::Progress;
use crate::replica::state::{CommonMessage, ProtocolState};
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant};

pub(super) type Core = crate::replica::state::Core<RaftState>;

/// The persistent state of Raft (figure 2) beside the log, and what is known of the term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RaftState {
    /// Never decreases. No entry in the log has a higher term.
    pub(super) term: u64,
    /// This node's vote in `term`. Once set, it does not change.
    pub(super) vote: Option<NodeId>,
    /// The newest term whose promise is durable. durable_term <= term.
    pub(super) durable_term: u64,
    /// The leader seen in `term`; there is at most one.
    pub(super) led: Option<NodeId>,
}

/// A replica's role, with the state that exists only in that role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    CatchingUp(CatchingUp),
    Leader(Leader),
}

pub(super) type Follower = crate::replica::role::Follower<Following>;

/// What a follower knows of its leader's log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Following {
    /// The log agrees with that of the term's leader up to here. commit <= held <= last.
    pub(super) held: Index,
    /// A commit position announced by the leader, whose entry has not arrived yet.
    pub(super) pending_commit: Place,
}

/// A replica that requests votes in its term. It keeps this role until a voter rejects it, since a missing vote is
/// still being written or in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Candidate {
    pub(super) tally: Tally,
    /// Whether a leadership transfer started this election.
    pub(super) forced: bool,
    pub(super) deadline: Time,
}

/// A replica in the pre-vote phase.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PreCandidate {
    pub(super) tally: Tally,
    pub(super) deadline: Time,
    /// Whether it may fetch missing entries, because no other replica can campaign.
    pub(super) claims: bool,
    /// The votes of its current term, if it requested any. Late votes still count.
    pub(super) votes: Option<Tally>,
    /// The rejecting peer whose log is furthest ahead.
    pub(super) ahead: Option<(Place, NodeId)>,
}

/// A replica that fetches missing entries, in a term in which it follows no leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct CatchingUp {
    /// The source of the entries.
    pub(super) from: NodeId,
    pub(super) deadline: Time,
}

/// A leader, whose first entry is the no-op that makes it serve (Raft, 8).
pub(super) type Leader = crate::replica::leader::Leader<Progress>;

impl crate::replica::leader::PeerState for Progress {}

impl ProtocolState for RaftState {
    fn ballot(&self) -> Ballot {
        Ballot::new(self.term, self.led.unwrap_or_default())
    }

    fn send(core: &Core, to: NodeId, message: CommonMessage, after: Lsn, out: &mut Outbox) {
        let content = match message {
            CommonMessage::ReadRequest { ctx } => Content::ReadRequest { ctx },
            CommonMessage::ReadResponse { ctx, index } => Content::ReadResponse { ctx, index },
            CommonMessage::HandOver => Content::TimeoutNow,
        };
        core.send(to, content, after, out);
    }

    fn on_promise_durable(core: &mut Core) {
        if !core.promise_unwritten {
            core.state.durable_term = core.state.term;
        }
    }
}

impl Core {
    /// Sends a message once the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        self.send_in(self.state.term, to, content, after, out);
    }

    /// Like `send`, with another term: for pre-votes and pull responses.
    pub(super) fn send_in(
        &self,
        term: u64,
        to: NodeId,
        content: Content,
        after: Lsn,
        out: &mut Outbox,
    ) {
        invariant!(I25, after <= out.lsn, "{after} is not written, {} is", out.lsn);
        let non_voting = self.non_voting && content.counts();
        out.send(to, ProtocolMessage::Raft(Message { term, non_voting, content }), after);
    }

    /// Adopts a later term without writing it. A crash may lose the term as long as nothing was done in it, and a
    /// write would delay the vote that is about to be requested.
    pub(super) fn observe_term(&mut self, term: u64) {
        invariant!(I11, term > self.state.term, "{term} after {}", self.state.term);
        self.state.term = term;
        self.state.vote = None;
        self.state.led = None;
        self.promise_unwritten = true;
    }

    /// Writes down the term and the vote in it (Raft, figure 2: persistent state).
    pub(super) fn promise(&mut self, term: u64, vote: Option<NodeId>, out: &mut Outbox) {
        invariant!(I11, term >= self.state.term, "{term} after {}", self.state.term);
        let persist_vote = vote == self.state.led && term == self.state.term;
        invariant!(
            I107,
            vote.is_none() || !self.non_voting || persist_vote,
            "a non-voting replica votes in {term}"
        );
        if term > self.state.term {
            self.state.led = None;
        } else {
            invariant!(
                I12,
                self.state.vote.is_none() || self.state.vote == vote,
                "two votes in {term}"
            );
        }
        self.state.term = term;
        self.state.vote = vote;
        self.promise_unwritten = false;
        let vote = mutant!(VoteNotWritten, vote, None);
        let ballot = Ballot::new(term, vote.unwrap_or_default());
        self.promise_lsn = out.write(Write::Vote { ballot, body: vote_body(term, ballot.node) });
    }

    /// Persists the term if that is still pending.
    pub(super) fn write_pending(&mut self, out: &mut Outbox) {
        if self.promise_unwritten {
            self.promise(self.state.term, self.state.vote, out);
        }
    }

    /// The write that a granted vote or a request for one must not overtake.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(VoteBeforeSync, self.promise_lsn, Lsn::ZERO)
    }
}
