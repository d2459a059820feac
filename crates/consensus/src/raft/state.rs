//! Defines a replica's state: the part common to all roles, and that of each role.

use crate::contract::{Outbox, Timing, Write};
use crate::election::backoff::ElectionBackoff;
use crate::entry::Place;
use crate::log::Log;
use crate::members::quorum::Tally;
use crate::message::ProtocolMessage;
use crate::message::raft::{Content, Message};
use crate::replica::leader::CommonMessage;
use crate::replica::leader::ReplicaCore;
use crate::replica::progress::Progress;
use crate::replica::read_index::ReadRequests;
use crate::replica::read_index::next_ctx;
use crate::replica::trim::Trim;
use alloc::vec::Vec;
use base::codec::Writer;
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant};
use core::time::Duration;

/// The version of the vote record that this code writes, and the only one it reads.
pub(super) const VOTE_VERSION: u8 = 1;

/// The replica state that exists in every role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Core {
    pub(super) me: NodeId,
    /// Whether its promises are lost. If so, it does not vote and counts towards no quorum.
    pub(super) non_voting: bool,
    /// Whether the node reported that no majority is reachable.
    pub(super) isolated: bool,
    pub(super) timing: Timing,
    pub(super) prng: Prng,
    /// Never decreases. No entry in the log has a higher term.
    pub(super) term: u64,
    /// This node's vote in `term`. Once set, it does not change.
    pub(super) vote: Option<NodeId>,
    /// The write that holds `term` and `vote`.
    pub(super) promised: Lsn,
    /// The term came from a message or a non-voting replica's checkpoint, and is not written yet. It is written
    /// before this replica acts in it.
    pub(super) promise_unwritten: bool,
    /// The newest term whose promise is durable. durable_term <= term.
    pub(super) durable_term: u64,
    /// The leader seen in `term`; there is at most one.
    pub(super) led: Option<NodeId>,
    pub(super) backoff: ElectionBackoff,
    /// Writes up to here are durable.
    pub(super) durable: Lsn,
    pub(super) log: Log,
    pub(super) trim: Trim,
    /// The id of the last read index request.
    pub(super) ctx: Option<u64>,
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

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Follower {
    /// The leader, if known.
    pub(super) leader: Option<NodeId>,
    /// The time of the last contact with the leader; `None` once the leader is forgotten.
    pub(super) heard: Option<Time>,
    /// The election deadline; `None` before the first step.
    pub(super) deadline: Option<Time>,
    /// The log agrees with that of the term's leader up to here. commit <= held <= last.
    pub(super) held: Index,
    /// A commit position announced by the leader, whose entry has not arrived yet.
    pub(super) pending_commit: Place,
    pub(super) reads: ReadRequests,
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

impl ReplicaCore for Core {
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

    fn next_read_ctx(&mut self, now: Time) -> u64 {
        next_ctx(now, self.term, &mut self.prng, &mut self.ctx)
    }

    fn send_common(&self, to: NodeId, content: CommonMessage, out: &mut Outbox) {
        let (content, after) = match content {
            CommonMessage::ReadAsk { ctx } => (Content::ReadAsk { ctx }, Lsn::ZERO),
            CommonMessage::ReadAnswer { ctx, index } => {
                (Content::ReadAnswer { ctx, index }, Lsn::ZERO)
            }
            CommonMessage::HandOver => (Content::TimeoutNow, self.promised),
        };
        self.send(to, content, after, out);
    }
}

impl Core {
    /// Sends a message once the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        self.send_in(self.term, to, content, after, out);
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

    /// Whether the last promise is not durable yet. Until it is, no other candidate is supported.
    pub(super) fn is_promising(&self) -> bool {
        self.promised > self.durable
    }

    /// Adopts a later term without writing it. A crash may lose the term as long as nothing was done in it, and a
    /// write would delay the vote that is about to be requested.
    pub(super) fn observe_term(&mut self, term: u64) {
        invariant!(I11, term > self.term, "{term} after {}", self.term);
        (self.term, self.vote, self.led, self.promise_unwritten) = (term, None, None, true);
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
        (self.term, self.vote, self.promise_unwritten) = (term, vote, false);
        let vote = mutant!(VoteNotWritten, vote, None);
        let ballot = Ballot::new(term, vote.unwrap_or_default());
        self.promised = out.write(Write::Vote { ballot, body: vote_body(term, vote).into() });
    }

    /// Persists the term if that is still pending.
    pub(super) fn write_pending(&mut self, out: &mut Outbox) {
        if self.promise_unwritten {
            self.promise(self.term, self.vote, out);
        }
    }

    /// The write that a granted vote or a request for one must not overtake.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(VoteBeforeSync, self.promised, Lsn::ZERO)
    }

    /// How long an election may take before the next one.
    pub(super) fn retry_timeout(&mut self) -> Duration {
        self.backoff.draw(self.timing, &mut self.prng)
    }

    /// A random duration between `least` and twice that.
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
