//! The state of a Raft replica, both role-independent and role-specific.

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

/// Raft's persistent state apart from the log (figure 2), along with volatile state about the
/// current term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RaftState {
    /// The current term. It never decreases (I11), and no entry in the log has a higher term (I24).
    pub(super) term: u64,
    /// The candidate that this replica voted for in `term`. Once set, it does not change within the
    /// term (I12).
    pub(super) vote: Option<NodeId>,
    /// The highest term that has been synced to disk. It never exceeds `term`.
    pub(super) durable_term: u64,
    /// The leader of `term`, if one has been seen. There is at most one (I10).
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

/// A follower's knowledge of the leader's log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Following {
    /// The index up to which the log is known to match the current leader's log. It lies between
    /// the commit index and the last index.
    pub(super) held: Index,
    /// A commit position that the leader has announced, but whose entry has not arrived yet.
    pub(super) pending_commit: Place,
}

/// A replica that is requesting votes. It keeps its term until a voter rejects it, on the
/// assumption that a missing vote is still being synced or in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Candidate {
    pub(super) tally: Tally,
    /// True if a leadership transfer started this election.
    pub(super) forced: bool,
    pub(super) deadline: Time,
}

/// A replica in the pre-vote phase.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PreCandidate {
    pub(super) tally: Tally,
    pub(super) deadline: Time,
    /// True if the election coordinator picked this replica, which allows it to fetch missing
    /// entries.
    pub(super) claims: bool,
    /// The tally of the replica's previous election, if that was in the current term. Late votes
    /// can still win it.
    pub(super) votes: Option<Tally>,
    /// The log end and ID of the most up-to-date peer that rejected the pre-vote.
    pub(super) ahead: Option<(Place, NodeId)>,
}

/// A replica that is fetching missing entries before it campaigns. It does not follow any leader in
/// its current term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct CatchingUp {
    /// The peer from which the entries are fetched.
    pub(super) from: NodeId,
    pub(super) deadline: Time,
}

/// The state of a Raft leader. It serves reads once its initial no-op entry is committed (Raft, 8).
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
            CommonMessage::TransferLeadership => Content::TimeoutNow,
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

    /// Like `send`, but with the given term. Used for pre-votes and pull responses.
    pub(super) fn send_in(
        &self,
        term: u64,
        to: NodeId,
        content: Content,
        after: Lsn,
        out: &mut Outbox,
    ) {
        let non_voting = self.non_voting && content.counts();
        out.send(to, ProtocolMessage::Raft(Message { term, non_voting, content }), after);
    }

    /// Adopts a higher term without persisting it. It is safe to lose the term in a crash as long
    /// as the replica has not acted on it, and an extra write would delay the vote that is likely
    /// to be requested next.
    pub(super) fn observe_term(&mut self, term: u64) {
        invariant!(
            I11,
            term > self.state.term,
            "observed term {term} is not above the current term {}",
            self.state.term
        );
        self.state.term = term;
        self.state.vote = None;
        self.state.led = None;
        self.promise_unwritten = true;
    }

    /// Sets the term and vote, and writes them to disk (Raft, figure 2, persistent state).
    pub(super) fn promise(&mut self, term: u64, vote: Option<NodeId>, out: &mut Outbox) {
        invariant!(
            I11,
            term >= self.state.term,
            "term decreased to {term} from {}",
            self.state.term
        );
        let persist_vote = vote == self.state.led && term == self.state.term;
        invariant!(
            I107,
            vote.is_none() || !self.non_voting || persist_vote,
            "non-voting replica voted in term {term}"
        );
        if term > self.state.term {
            self.state.led = None;
        } else {
            invariant!(
                I12,
                self.state.vote.is_none() || self.state.vote == vote,
                "voted twice in term {term}"
            );
        }
        self.state.term = term;
        self.state.vote = vote;
        self.promise_unwritten = false;
        let vote = mutant!(VoteNotWritten, vote, None);
        let ballot = Ballot::new(term, vote.unwrap_or_default());
        self.promise_lsn = out.write(Write::Vote { ballot, body: vote_body(term, ballot.node) });
    }

    /// Persists the current term if it has not been written yet.
    pub(super) fn write_pending(&mut self, out: &mut Outbox) {
        if self.promise_unwritten {
            self.promise(self.state.term, self.state.vote, out);
        }
    }

    /// Returns the LSN that must be durable before a vote or a vote request is sent.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(VoteBeforeSync, self.promise_lsn, Lsn::ZERO)
    }
}
