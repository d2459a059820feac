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
mod timeless;

pub use crate::message::raft as message;

use crate::contract::{Input, Lead, Outbox, Status};
use crate::entry::{Entry, Place};
use crate::log::chain::PulledEntries;
use crate::members::{Roster, Viewer};
use crate::message::raft::{Content, Message};
use crate::message::{ProtocolMessage, Responder};
use crate::replica::Replica;
use base::{Ballot, Index, NodeId, Time, mutant};
use bytes::Bytes;
use state::{Core, Role};

/// A Raft replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Raft {
    core: Core,
    role: Role,
    /// The value last reported in the outbox.
    lead: Lead,
    /// The body of its first entry as a leader.
    pub(crate) opening_body: Bytes,
}

impl Raft {
    fn new(core: Core, role: Role) -> Self {
        let lead = Lead { ballot: Ballot::new(core.term, NodeId::ZERO), leader: None };
        Self { core, role, lead, opening_body: Bytes::new() }
    }

    /// Processes one input.
    pub fn step(&mut self, now: Time, input: Input, out: &mut Outbox) {
        out.dropped = None;
        self.core.log.void_stale(out);
        self.arm_timer(now, out);
        self.core.log.report_recovered_commit(&input, out);
        match input {
            Input::Timeout => self.on_timeout(now, out),
            Input::Tick => self.tick(now, out),
            Input::ProtocolMessage { from, message: ProtocolMessage::Raft(message) } => {
                self.on_message(now, from, message, out);
            }
            Input::ProtocolMessage { .. } => out.drop_message("of another protocol"),
            Input::Propose { id, kind, body } => self.propose(now, id, kind, body, out),
            Input::Read { id } => self.read(id, out),
            Input::Durable(lsn) => self.on_durable(now, lsn, out),
            Input::Link { peer, up } => self.on_link(now, peer, up, out),
            Input::Lost { peer, bulk } => self.on_lost(peer, bulk, out),
            Input::Campaign => self.on_campaign(now, out),
            Input::Claim => self.on_claim(now, out),
            Input::Reach { quorum } => self.core.isolated = !quorum,
            Input::Defer(defers) => self.core.backoff.defers = defers,
            Input::Trim { upto } => self.trim(now, upto),
            Input::Restore { place, clock, members } => {
                self.restore(now, (place, clock), members, out);
            }
            Input::Change { id, change } => self.change(now, id, change, out),
            Input::Transfer { to } => self.transfer(now, to, out),
            Input::PersistVote => self.persist_vote(out),
            Input::LoseVote => self.lose_vote(now, out),
            Input::RegainVote => self.regain_vote(out),
            Input::Flush => self.flush(now, out),
        }
        let lead = Lead { ballot: self.ballot(), leader: self.leader() };
        if lead != self.lead {
            self.lead = lead;
            out.lead = Some(lead);
        }
    }

    /// When to step with a timeout: a leader's check-quorum or transfer deadline, otherwise the election deadline.
    /// Due immediately before the first step, which supplies the time.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        match &self.role {
            Role::Follower(follower) => Some(follower.deadline.unwrap_or_default()),
            Role::PreCandidate(candidate) => Some(candidate.deadline),
            Role::Candidate(candidate) => Some(candidate.deadline),
            Role::CatchingUp(catching_up) => Some(catching_up.deadline),
            Role::Leader(leader) => leader.deadline(&self.core),
        }
    }

    /// The state exposed to operators and tests.
    #[must_use]
    pub fn status(&self) -> Status {
        let log = &self.core.log;
        let leading = self.leading();
        Status {
            ballot: self.ballot(),
            leader: self.leader(),
            leads: leading.is_some(),
            serves: leading.is_some_and(|leader| leader.serves(log)),
            non_voting: self.core.non_voting,
            transfer: leading.and_then(|leader| Some(leader.transfer.as_ref()?.to)),
            first: log.first(),
            last: log.last().index,
            commit: log.commit(),
            confirmed: self.confirmed(),
            synchronizing: false,
        }
    }

    /// Whether a checkpoint at `place` would advance this replica without conflict.
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        self.has_promised(place.ballot) && self.core.log.takes(place)
    }

    /// Sets the incarnation, which distinguishes this replica from earlier ones on its node.
    pub fn set_incarnation(&mut self, incarnation: u64) {
        let viewer = Viewer { node: self.core.me, incarnation };
        self.core.log.view_as(viewer);
    }

    /// The membership history in the log.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        self.core.log.roster()
    }

    /// The index up to which committed entries are in the durable log.
    #[must_use]
    pub const fn durable(&self) -> Index {
        self.core.log.durable()
    }

    /// Whether this term is on disk, or a later one.
    const fn has_promised(&self, ballot: Ballot) -> bool {
        ballot.round <= self.core.durable_term
    }

    /// The time of the last contact with the current leader, if there is one.
    #[must_use]
    pub const fn heard(&self) -> Option<Time> {
        match &self.role {
            Role::Follower(follower) => follower.heard,
            _ => None,
        }
    }

    /// Where the log ends.
    #[must_use]
    pub fn last(&self) -> Place {
        self.core.log.last()
    }

    /// The entry at `index`, if the log in memory reaches there.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.core.log.entry(index)
    }

    /// The term, and its leader if known.
    fn ballot(&self) -> Ballot {
        Ballot::new(self.core.term, self.core.led.unwrap_or_default())
    }

    fn confirmed(&self) -> Index {
        let durable = self.core.log.durable();
        match &self.role {
            Role::Follower(follower) => follower.held.min(durable),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::CatchingUp(_) => {
                self.core.log.commit().min(durable)
            }
            Role::Leader(_) => durable,
        }
    }

    fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::PreCandidate(_) | Role::Candidate(_) | Role::CatchingUp(_) => None,
            Role::Leader(_) => Some(self.core.me),
        }
    }

    /// Dispatches a message. The term rules (Raft, 5.1) come first, so that handlers see only the current term.
    fn on_message(&mut self, now: Time, from: NodeId, message: Message, out: &mut Outbox) {
        let Message { term, non_voting, content } = message;
        if from == self.core.me {
            return out.drop_message("from this very node");
        }
        match content {
            Content::PreVote { .. } | Content::Vote { .. } | Content::VoteForced { .. }
                if mutant!(NonVotingVotes, self.core.non_voting, false) =>
            {
                return out.drop_message("this replica is non-voting");
            }
            Content::PreVote { last } => return self.on_pre_vote(now, from, term, last, out),
            Content::PreVoteAnswer { granted, last } if granted || term <= self.core.term => {
                return self.on_pre_vote_answer(now, from, term, granted, last, out);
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
        let counts = matches!(content, Content::VoteAnswer { .. });
        if term < self.core.term && mutant!(StaleVoteCounts, true, !counts) {
            if matches!(content, Content::Heartbeat { .. }) {
                self.on_old_leader(now);
            }
            return self.on_old_term(from, &content, out);
        }
        if term > self.core.term
            && !matches!(content, Content::Vote { .. } | Content::VoteForced { .. })
        {
            self.core.observe_term(term);
            self.follow(now, None, out);
        }
        let heard = Responder { from, at: now, non_voting };
        match content {
            Content::VoteForced { .. } if mutant!(TransferIgnoresLog, false, true) => {
                let last = Place { ballot: Ballot::new(term, from), ..Place::default() };
                self.on_vote(now, from, term, last, out);
            }
            Content::Vote { last } | Content::VoteForced { last } => {
                self.on_vote(now, from, term, last, out);
            }
            Content::TimeoutNow => self.on_timeout_now(now, from, out),
            Content::VoteAnswer { granted, .. } => self.on_vote_answer(now, from, granted, out),
            Content::Append { prev, commit, entries } => {
                self.on_append(now, from, prev, commit, entries, out);
            }
            Content::Commit { place } => self.on_commit(now, from, place, out),
            Content::AppendAnswer { matched } => self.on_append_answer(heard, matched, out),
            Content::Reject { tried, near } => self.on_reject(heard, tried, near, out),
            Content::Heartbeat { commit, round } => {
                self.on_heartbeat(now, from, commit, round, out)
            }
            Content::HeartbeatAnswer { held, matched, round } => {
                self.on_heartbeat_answer(heard, held, matched, round, out);
            }
            Content::ReadAsk { ctx } => self.on_read_ask(heard, ctx, out),
            Content::ReadAnswer { ctx, index } => self.on_read_answer(from, ctx, index, out),
            Content::PreVoteAnswer { .. } | Content::TermOver | Content::PreVote { .. } => {}
            Content::Pull { .. } | Content::Pulled { .. } => {}
        }
    }
}
