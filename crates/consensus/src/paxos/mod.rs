//! Implements Multi-Paxos (Lamport, "The part-time parliament" and "Paxos made simple"). This file dispatches inputs
//! to the handlers in the submodules.
//!
//! Every replica is an acceptor and a learner. One at a time is the proposer, or leader. It prepares its ballot once
//! for all following slots.
//!
//! ```text
//!   Follower --deadline--> Canvasser --majority--> Proposer --promises--> Leader
//!      ^------ a leader is heard, or a higher ballot is, or no quorum is heard ----|
//! ```
//!
//! An acceptor accepts each slot independently: the previous one may be empty, and a higher ballot may overwrite a
//! slot, even with another entry. A commit index therefore applies only to slots accepted under the ballot of the
//! leader that announces it.

mod elect;
mod inherited;
mod prepare;
pub(crate) mod recover;
mod replicate;
mod restore;
mod state;
mod timeless;
mod window;

pub use crate::message::paxos as message;

use crate::contract::{Input, Lead, Outbox, Status};
use crate::entry::{Entry, Place};
use crate::members::{Roster, Viewer};
use crate::message::paxos::{Content, Message};
use crate::message::{ProtocolMessage, Responder};
use crate::replica::Replica;
use base::{Ballot, Index, Lsn, NodeId, Time, mutant};
use bytes::Bytes;
use state::{Core, PromisePart, Role};

/// A Multi-Paxos replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Paxos {
    core: Core,
    role: Role,
    /// The value last reported in the outbox.
    lead: Lead,
    /// The body of its first entry as a leader.
    pub(crate) opening_body: Bytes,
}

impl Paxos {
    const fn new(core: Core, role: Role) -> Self {
        let lead = Lead { ballot: core.promised, leader: None };
        Self { core, role, lead, opening_body: Bytes::new() }
    }

    /// Processes one input.
    pub fn step(&mut self, now: Time, input: Input, out: &mut Outbox) {
        out.dropped = None;
        self.arm_timer(now, out);
        self.core.log.report_recovered_commit(&input, out);
        match input {
            Input::Timeout => self.on_timeout(now, out),
            Input::Tick => self.tick(now, out),
            Input::ProtocolMessage { from, message: ProtocolMessage::Paxos(message) } => {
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
            Input::LoseVote => self.lose_vote(now, out),
            Input::RegainVote => self.regain_vote(out),
            // A promise includes its ballot, and the promise to the leader is already written.
            Input::PersistVote => {}
            Input::Flush => self.flush(now, out),
        }
        let lead = Lead { ballot: self.core.promised, leader: self.leader() };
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
            Role::Canvasser(canvasser) => Some(canvasser.deadline),
            Role::Proposer(proposer) => Some(proposer.deadline),
            Role::Leader(leader) => leader.deadline(&self.core),
        }
    }

    /// The state exposed to operators and tests.
    #[must_use]
    pub fn status(&self) -> Status {
        let core = &self.core;
        let leading = self.leading();
        Status {
            ballot: core.promised,
            leader: self.leader(),
            leads: leading.is_some(),
            serves: leading.is_some_and(|leader| leader.serves(&core.log)),
            non_voting: core.non_voting,
            transfer: leading.and_then(|leader| Some(leader.transfer.as_ref()?.to)),
            first: core.log.first(),
            last: core.held,
            commit: core.log.commit(),
            confirmed: core.compute_durable_held(),
            synchronizing: false,
        }
    }

    /// Whether a checkpoint at `place` would advance this replica. It holds only chosen entries, so it cannot
    /// conflict.
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        self.has_promised() && place.index > self.core.log.commit()
    }

    /// Sets the incarnation, which distinguishes this replica from earlier ones on its node.
    pub fn set_incarnation(&mut self, incarnation: u64) {
        let viewer = Viewer { node: self.core.me, incarnation };
        self.core.window.view_as(viewer);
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

    /// Whether any promise is durable. Entries chosen under a later ballot imply nothing about this replica's
    /// promises.
    const fn has_promised(&self) -> bool {
        self.core.kept
    }

    /// The time of the last contact with the current leader, if there is one.
    #[must_use]
    pub const fn heard(&self) -> Option<Time> {
        match &self.role {
            Role::Follower(follower) => follower.heard,
            _ => None,
        }
    }

    /// The end of the log, for ranking candidates. Any replica may lead, so the ballot is omitted: the longest log
    /// needs the least catch-up.
    #[must_use]
    pub const fn last(&self) -> Place {
        Place { ballot: Ballot::ZERO, index: self.core.held }
    }

    /// The entry at `index`, chosen or only accepted, if it is in memory.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.core.entry(index)
    }

    fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::Canvasser(_) | Role::Proposer(_) => None,
            Role::Leader(_) => Some(self.core.me),
        }
    }

    /// Dispatches a message. The ballot rules come first, so that handlers see only the current ballot.
    fn on_message(&mut self, now: Time, from: NodeId, message: Message, out: &mut Outbox) {
        let Message { ballot, non_voting, content } = message;
        if from == self.core.me {
            return out.drop_message("from this very node");
        }
        // The ballot of a canvass is hypothetical, and a grant only echoes it.
        if !matches!(content, Content::Canvass { .. } | Content::CanvassAnswer { granted: true }) {
            self.core.seen = self.core.seen.max(ballot.round);
        }
        match content {
            Content::Canvass { .. } | Content::Prepare { .. }
                if mutant!(NonVotingVotes, self.core.non_voting, false) =>
            {
                out.drop_message("this replica is non-voting");
            }
            Content::Canvass { commit } => self.on_canvass(now, from, ballot, commit, out),
            Content::CanvassAnswer { granted } => {
                self.on_canvass_answer(now, from, ballot, granted, out);
            }
            Content::Prepare { forced: false, .. }
                if self.has_live_leader(now) && ballot > self.core.promised =>
            {
                out.drop_message("a leader is alive");
            }
            Content::Nack => self.on_nack(now, ballot, out),
            Content::Prepare { .. }
            | Content::Accept { .. }
            | Content::Commit { .. }
            | Content::Learn { .. }
            | Content::ReadAsk { .. }
            | Content::TakeOver
                if ballot < self.core.promised =>
            {
                if matches!(content, Content::Learn { .. }) {
                    self.on_old_leader(now);
                }
                // A leader that hands over is needed until the promise is on disk.
                if !self.core.is_promising() {
                    self.core.send(from, Content::Nack, Lsn::ZERO, out);
                }
            }
            Content::Prepare { .. }
            | Content::Accept { .. }
            | Content::Commit { .. }
            | Content::Learn { .. }
            | Content::TakeOver
                if ballot.node != from =>
            {
                out.drop_message("a ballot of another proposer");
            }
            Content::Prepare { from: first, .. } => self.on_prepare(now, from, ballot, first, out),
            Content::Accept { .. } | Content::Commit { .. } | Content::Learn { .. }
                if ballot > self.core.promised =>
            {
                self.core.promise(ballot, out);
                self.on_current_message(now, Responder { from, at: now, non_voting }, content, out);
            }
            _ if ballot != self.core.promised => out.drop_message("about another ballot"),
            content => {
                self.on_current_message(now, Responder { from, at: now, non_voting }, content, out)
            }
        }
    }

    /// Dispatches a message of the promised ballot.
    fn on_current_message(
        &mut self,
        now: Time,
        heard: Responder,
        content: Content,
        out: &mut Outbox,
    ) {
        let from = heard.from;
        match content {
            Content::Promise { from: first, upto, last, commit, slots } => {
                let part = PromisePart { from: first, upto, last, commit, slots };
                self.on_promise(now, from, part, out);
            }
            Content::Accept { prev, commit, entries } => {
                self.on_accept(now, from, prev, commit, entries, out);
            }
            Content::Commit { commit } => self.on_commit(now, from, commit, out),
            Content::Accepted { prev, matched, after_gap } => {
                self.on_accepted(heard, prev, matched, after_gap, out);
            }
            Content::Learn { commit, round } => self.on_learn(now, from, commit, round, out),
            Content::LearnAnswer { held, matched, round } => {
                self.on_learn_answer(heard, held, matched, round, out);
            }
            Content::ReadAsk { ctx } => self.on_read_ask(heard, ctx, out),
            Content::ReadAnswer { ctx, index } => self.on_read_answer(from, ctx, index, out),
            Content::TakeOver => self.on_take_over(now, from, out),
            Content::Canvass { .. } | Content::CanvassAnswer { .. } => {}
            Content::Prepare { .. } | Content::Nack => {}
        }
    }

    /// An acceptor has promised a higher ballot and will not accept this one again. The proposer gives that ballot's
    /// owner time to win before it tries a higher one.
    fn on_nack(&mut self, now: Time, promised: Ballot, out: &mut Outbox) {
        let proposes = matches!(self.role, Role::Proposer(_) | Role::Leader(_));
        if !proposes || promised <= self.core.promised {
            return out.drop_message("no news");
        }
        self.step_back(now, out);
    }
}
