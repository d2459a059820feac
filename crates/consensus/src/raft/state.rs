//! What a replica knows: what is true in every role, and what only in one.

use super::message::{Content, Message};
use crate::contract::{Outbox, Timing, Write};
use crate::entry::Place;
use crate::leader::Common;
use crate::leader::Knowledge;
use crate::log::Log;
use crate::message::ProtocolMessage;
use crate::patience::Patience;
use crate::progress::Progress;
use crate::quorum::Tally;
use crate::trim::Trim;
use crate::waiting::Asked;
use crate::waiting::next_ctx;
use alloc::vec::Vec;
use base::codec::Writer;
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant};
use core::time::Duration;

/// The version of the vote record that this code writes, and the only one it reads.
pub(super) const VOTE_VERSION: u8 = 1;

/// What a replica knows in every role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Core {
    pub(super) me: NodeId,
    /// Whether its promises are lost: it votes for nobody and nobody counts it.
    pub(super) non_voting: bool,
    /// Whether it was told that it reaches no majority.
    pub(super) stranded: bool,
    pub(super) timing: Timing,
    pub(super) prng: Prng,
    /// Never goes back. Every entry of the log has a term up to it.
    pub(super) term: u64,
    /// Whom this node voted for in `term`; once set it stays.
    pub(super) vote: Option<NodeId>,
    /// The write that holds `term` and `vote`.
    pub(super) promised: Lsn,
    /// The term was only heard of, or is that of a non-voting replica's checkpoint: no record says
    /// so yet. One does before this replica does anything in it.
    pub(super) owed: bool,
    /// The newest term whose promise is durable. durable_term <= term.
    pub(super) durable_term: u64,
    /// Who was seen to lead `term`; there is one at most.
    pub(super) led: Option<NodeId>,
    pub(super) patience: Patience,
    /// Writes up to here are durable.
    pub(super) durable: Lsn,
    pub(super) log: Log,
    pub(super) trim: Trim,
    /// The newest context of a read that went to a leader.
    pub(super) ctx: Option<u64>,
}

/// What a replica is. A field that means nothing in a role does not exist in it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    CatchingUp(CatchingUp),
    Leader(Leader),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Follower {
    /// Whom it follows.
    pub(super) leader: Option<NodeId>,
    /// When that leader was heard; nothing once it is forgotten.
    pub(super) heard: Option<Time>,
    /// When it stands for leader; nothing before the first step.
    pub(super) deadline: Option<Time>,
    /// The log agrees with that of the term's leader up to here. commit <= held <= last.
    pub(super) held: Index,
    /// The leader has said that all up to here is chosen, and it has not come yet.
    pub(super) told: Place,
    pub(super) asked: Asked,
}

/// One who asks for votes in its term. It stays one until somebody refuses: a vote that did not
/// come yet is being written, or on its way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Candidate {
    pub(super) tally: Tally,
    /// Whether a leader that hands over wants it.
    pub(super) forced: bool,
    pub(super) deadline: Time,
}

/// One who asks whether there would be votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PreCandidate {
    pub(super) tally: Tally,
    pub(super) deadline: Time,
    /// Whether it may fetch what its log lacks, because nobody else is there to stand.
    pub(super) claims: bool,
    /// The votes of its present term, if it asked for them: those that come late still count.
    pub(super) votes: Option<Tally>,
    /// Who refused it with the log that goes farthest beyond its own.
    pub(super) ahead: Option<(Place, NodeId)>,
}

/// One who fetches what its log lacks, in a term in which it follows nobody.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct CatchingUp {
    /// From whom.
    pub(super) from: NodeId,
    pub(super) deadline: Time,
}

/// A leader, whose first entry is the no-op that makes it serve (Raft, 8).
pub(super) type Leader = crate::leader::Leader<Progress>;

impl crate::leader::Peer for Progress {}

impl Knowledge for Core {
    fn me(&self) -> NodeId {
        self.me
    }

    fn timing(&self) -> Timing {
        self.timing
    }

    fn log(&self) -> &Log {
        &self.log
    }

    fn trimmed(&mut self) -> (&mut Trim, &mut Log) {
        (&mut self.trim, &mut self.log)
    }

    fn next_question(&mut self, now: Time) -> u64 {
        next_ctx(now, self.term, &mut self.prng, &mut self.ctx)
    }

    fn send_common(&self, to: NodeId, content: Common, out: &mut Outbox) {
        let (content, after) = match content {
            Common::ReadAsk { ctx } => (Content::ReadAsk { ctx }, Lsn::ZERO),
            Common::ReadAnswer { ctx, index } => (Content::ReadAnswer { ctx, index }, Lsn::ZERO),
            Common::HandOver => (Content::TimeoutNow, self.promised),
        };
        self.send(to, content, after, out);
    }
}

impl Core {
    /// Sends what must not overtake the write `after`.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        self.send_in(self.term, to, content, after, out);
    }

    /// The same in a term that is not this node's: a pre-vote and what is pulled have that.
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

    /// Whether the last promise is not on disk yet: nobody is helped to another one before.
    pub(super) fn is_promising(&self) -> bool {
        mutant!(PromisesPileUp, self.promised > self.durable, false)
    }

    /// Somebody is in this later term. A crash may forget that, as long as nothing was done in
    /// it: to write it down would only keep the disk from the vote that will be asked for.
    pub(super) fn hear_of(&mut self, term: u64) {
        invariant!(I11, term > self.term, "{term} after {}", self.term);
        (self.term, self.vote, self.led, self.owed) = (term, None, None, true);
    }

    /// Writes down the term and the vote in it (Raft, figure 2: persistent state).
    pub(super) fn promise(&mut self, term: u64, vote: Option<NodeId>, out: &mut Outbox) {
        invariant!(I11, term >= self.term, "{term} after {}", self.term);
        let persist_vote = vote == self.led && term == self.term;
        invariant!(
            I107,
            vote.is_none() || !self.non_voting || persist_vote,
            "a non-voting replica votes in {term}"
        );
        if term > self.term {
            self.led = None;
        } else {
            invariant!(I12, self.vote.is_none() || self.vote == vote, "two votes in {term}");
        }
        (self.term, self.vote, self.owed) = (term, vote, false);
        let vote = mutant!(VoteNotWritten, vote, None);
        let ballot = Ballot::new(term, vote.unwrap_or_default());
        self.promised = out.write(Write::Vote { ballot, body: vote_body(term, vote).into() });
    }

    /// Writes the term down, if no record says it yet.
    pub(super) fn write_owed(&mut self, out: &mut Outbox) {
        if self.owed {
            self.promise(self.term, self.vote, out);
        }
    }

    /// The write that a granted vote or a request for one must not overtake.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(VoteBeforeSync, self.promised, Lsn::ZERO)
    }

    /// How long an election may take before the next one.
    pub(super) fn retry(&mut self) -> Duration {
        self.patience.draw(self.timing, &mut self.prng)
    }

    /// A time to wait, longer than `least` and up to twice that.
    pub(super) fn random(&mut self, least: Duration) -> Duration {
        self.prng.span(least, least * 2)
    }
}

pub(super) fn vote_body(term: u64, vote: Option<NodeId>) -> Vec<u8> {
    let mut body = Vec::with_capacity(17);
    body.put_u8(VOTE_VERSION);
    body.put_u64(term);
    body.put_u64(vote.unwrap_or_default().0);
    body
}
