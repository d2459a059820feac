//! Implements Zab as published (Junqueira, Reed and Serafini, "Zab: high-performance broadcast for primary-backup
//! systems", DSN 2011). This file dispatches inputs to the handlers in the submodules.
//!
//! ```text
//!               discovery                                    synchronization, broadcast
//!   Follower --deadline-> Candidate: Asking -> Claiming -> Pulling --> Leader
//!      ^                   CEPOCH       NEWEPOCH, ACKEPOCH  (the best history)  |
//!      |------ a leader is heard, or a higher epoch is promised, or no quorum is heard --|
//! ```
//!
//! A zxid is the epoch of an entry's ballot and its index; neither ever changes. One write of f.a retags the whole
//! log (see `Core::accepted`).

mod elect;
mod pull;
pub mod recover;
mod replicate;
mod restore;
mod state;
mod synchronize;
mod timeless;

pub use crate::message::zab as message;

use crate::contract::{Input, Lead, Outbox, Status};
use crate::entry::{Entry, Place};
use crate::log::chain::PulledEntries;
use crate::members::{Roster, Viewer};
use crate::message::zab::{Content, Message};
use crate::message::{ProtocolMessage, Responder};
use crate::replica::Replica;
use base::{Ballot, Index, Lsn, NodeId, Time};
use state::{Core, Follower, Role, SyncStage};

/// A Zab replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Zab {
    core: Core,
    role: Role,
    /// The value last reported in the outbox.
    lead: Lead,
}

impl Zab {
    fn new(core: Core, role: Role) -> Self {
        let lead = Lead { ballot: core.promised, leader: None };
        Self { core, role, lead }
    }

    /// Processes one input.
    pub fn step(&mut self, now: Time, input: Input, out: &mut Outbox) {
        out.dropped = None;
        self.arm_timer(now);
        self.core.log.void_stale(out);
        self.core.write_pending(out);
        self.core.log.report_recovered_commit(&input, out);
        match input {
            Input::Timeout => self.on_timeout(now, out),
            Input::Tick => self.tick(now, out),
            Input::ProtocolMessage { from, message: ProtocolMessage::Zab(message) } => {
                self.on_message(now, from, message, out);
            }
            Input::ProtocolMessage { .. } => out.drop_message("of another protocol"),
            Input::Propose { id, kind, body } => self.propose(now, id, kind, body, out),
            Input::Read { id } => self.read(id, out),
            Input::Durable(lsn) => self.on_durable(now, lsn, out),
            Input::Link { peer, up } => self.on_link(now, peer, up, out),
            Input::Lost { peer, bulk } => self.on_lost(now, peer, bulk, out),
            Input::Campaign => self.on_campaign(now, out),
            Input::Claim => self.on_turn(now, out),
            Input::Reach { quorum } => self.core.isolated = !quorum,
            Input::Defer(defers) => self.core.backoff.defers = defers,
            Input::Trim { upto } => self.trim(now, upto),
            Input::Restore { place, clock, members } => {
                self.restore(now, (place, clock), members, out);
            }
            Input::Change { id, change } => self.change(now, id, change, out),
            Input::Transfer { to } => self.transfer(now, to, out),
            // It has already promised the epoch to its leader alone.
            Input::PersistVote => {}
            Input::LoseVote => self.lose_vote(now, out),
            Input::RegainVote => self.regain_vote(out),
            Input::Flush => self.flush(now, out),
        }
        let lead = Lead { ballot: self.core.promised, leader: self.serving() };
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
            Role::Candidate(candidate) => Some(candidate.deadline),
            Role::Leader(leader) => leader.deadline(&self.core),
        }
    }

    /// The state exposed to operators and tests. Until its history is committed, a leader reports itself as `leader`
    /// but not `leads`.
    #[must_use]
    pub fn status(&self) -> Status {
        let log = &self.core.log;
        let leading = self.leading().filter(|leader| leader.established);
        Status {
            ballot: self.core.promised,
            leader: self.leader(),
            leads: leading.is_some(),
            serves: leading.is_some(),
            non_voting: self.core.non_voting,
            transfer: leading.and_then(|leader| Some(leader.transfer.as_ref()?.to)),
            first: log.first(),
            last: log.last().index,
            commit: log.commit(),
            confirmed: self.confirmed(),
            synchronizing: !self.core.accepted_here(),
        }
    }

    /// Whether a checkpoint at `place` would advance this replica without conflict. A log that is not in sync may
    /// come from a failed epoch, so committed state replaces it wherever it ends (SNAP).
    #[must_use]
    pub fn takes(&self, place: Place) -> bool {
        let (core, log) = (&self.core, &self.core.log);
        let fits = log.takes(place) || !core.in_sync() && place.index > log.commit();
        self.has_promised(place.ballot) && fits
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

    /// Whether a promise of this epoch is on disk, or of a later one.
    const fn has_promised(&self, ballot: Ballot) -> bool {
        ballot.round <= self.core.durable_epoch
    }

    /// The time of the last contact with the current leader, if there is one.
    #[must_use]
    pub const fn heard(&self) -> Option<Time> {
        match &self.role {
            Role::Follower(follower) => follower.heard,
            _ => None,
        }
    }

    /// Where the log ends, in the order in which histories are compared: all of it
    /// was accepted in one epoch.
    #[must_use]
    pub fn last(&self) -> Place {
        Place { ballot: self.core.accepted, index: self.core.log.last().index }
    }

    /// What a follower has acknowledged, once it has accepted this leader's history, in the order of [`Self::last`].
    pub(crate) fn accepted_by(&self, peer: NodeId) -> Option<Place> {
        let known = self.leading()?.peers.get(&peer)?;
        let has_accepted = known.counts || known.stage == SyncStage::Synced;
        let place = self.acknowledged(peer).filter(|_| has_accepted)?;
        Some(Place { ballot: self.core.promised, ..place })
    }

    /// The entry at `index`, if the log in memory reaches there.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.core.log.entry(index)
    }

    /// A log that is in sync is a prefix of the leader's.
    fn confirmed(&self) -> Index {
        let log = &self.core.log;
        if self.core.accepted_here() { log.durable() } else { log.commit().min(log.durable()) }
    }

    fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::Candidate(_) => None,
            Role::Leader(_) => Some(self.core.me),
        }
    }

    /// Dispatches a message. The epoch rules come first, so that handlers see only the promised epoch.
    fn on_message(&mut self, now: Time, from: NodeId, message: Message, out: &mut Outbox) {
        let Message { ballot, non_voting, content } = message;
        if from == self.core.me {
            return out.drop_message("from this very node");
        }
        let heard = Responder { from, at: now, non_voting };
        match content {
            Content::Claim { history } => return self.on_claim(now, from, history, out),
            Content::CEpoch => return self.on_cepoch(now, from, ballot, out),
            Content::EpochOver => return self.on_epoch_over(now, from, ballot, out),
            Content::NewEpoch { forced } => {
                return self.on_new_epoch(now, from, ballot, forced, out);
            }
            _ => {}
        }
        if content.is_leaders() {
            if !self.on_epoch(now, from, ballot, &content, out) {
                return;
            }
        } else if ballot != self.core.promised {
            return self.on_other_epoch(from, ballot, &content, out);
        }
        match content {
            Content::AckEpoch { history } => self.on_ack_epoch(heard, history, out),
            Content::Pull { near } => self.on_pull(from, near, out),
            Content::Pulled { prev, last, entries } => {
                self.on_pulled(now, from, PulledEntries { prev, last, entries }, out);
            }
            Content::Diff { prev, entries } => self.on_diff(from, prev, entries, out),
            Content::NewLeader { history } => self.on_new_leader(from, history, out),
            Content::AckNewLeader { matched } => self.on_ack_new_leader(heard, matched, out),
            Content::Proposal { prev, commit, entries }
            | Content::Inform { prev, commit, entries } => {
                self.on_proposal(from, prev, commit, entries, out);
            }
            Content::Commit { commit } => self.on_commit(commit, out),
            Content::Ack { matched } => self.on_ack(heard, matched, out),
            Content::Reject { tried, near } => self.on_reject(heard, tried, near, out),
            Content::Ping => self.on_ping(from, 0, out),
            Content::UpToDate { commit, round } => self.on_up_to_date(from, commit, round, out),
            Content::Pong { held, matched, round } => {
                self.on_pong(heard, held, matched, round, out)
            }
            Content::ReadAsk { ctx } => self.on_read_ask(heard, ctx, out),
            Content::ReadAnswer { ctx, index } => self.on_read_answer(from, ctx, index, out),
            Content::HandOver => self.on_hand_over(now, out),
            Content::Claim { .. }
            | Content::CEpoch
            | Content::NewEpoch { .. }
            | Content::EpochOver => {}
        }
    }

    /// Checks the epoch of a message from a leader, which has a quorum of promises. Promises the epoch if it is
    /// later, or if it was promised to a candidate that can no longer win it. Returns whether the message belongs to
    /// the epoch that this replica was already in.
    fn on_epoch(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        content: &Content,
        out: &mut Outbox,
    ) -> bool {
        let promised = self.core.promised;
        if ballot.node != from {
            out.drop_message("not the leader of its epoch");
            return false;
        }
        if ballot.round < promised.round {
            self.on_old_leader(now);
            self.on_other_epoch(from, ballot, content, out);
            return false;
        }
        if matches!(content, Content::ReadAnswer { .. }) {
            return ballot == promised;
        }
        if ballot != promised {
            if ballot.round == promised.round && self.core.in_sync() {
                out.drop_message("a second leader of the epoch");
                return false;
            }
            // A follower that comes late passes through all phases (step f.1).
            self.core.promise(ballot, true, out);
            self.follow(now, Some(from), out);
            self.core.ack_epoch(from, out);
            return false;
        }
        self.on_leader(now, from, out);
        true
    }

    /// Follows the leader of the promised epoch and resets the election timer.
    fn on_leader(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        if self.leader() != Some(from) {
            self.follow(now, Some(from), out);
        }
        self.core.backoff.on_leader();
        if let Role::Follower(follower) = &mut self.role {
            follower.heard = Some(now);
            follower.deadline = Some(now + self.core.random(self.core.timing.election));
        }
    }

    /// Handles a message of an epoch that is over, was promised to another node (Z2: an equal epoch never counts
    /// twice), or is not promised here.
    fn on_other_epoch(&self, from: NodeId, ballot: Ballot, content: &Content, out: &mut Outbox) {
        if ballot.round > self.core.promised.round {
            return out.drop_message("of an epoch that was not promised");
        }
        match content {
            Content::ReadAsk { .. } => self.core.send(from, Content::EpochOver, Lsn::ZERO, out),
            content if content.counts() => out.drop_message("an answer from an epoch that is over"),
            Content::Pulled { .. } | Content::ReadAnswer { .. } => {
                out.drop_message("an answer from an epoch that is over");
            }
            // Until the promise is on disk, a leader that hands over is needed.
            _ if self.core.is_promising() => out.drop_message("of an epoch that will be over"),
            _ => self.core.send(from, Content::EpochOver, Lsn::ZERO, out),
        }
    }

    fn following(&mut self) -> Option<&mut Follower> {
        if let Role::Follower(follower) = &mut self.role { Some(follower) } else { None }
    }
}
