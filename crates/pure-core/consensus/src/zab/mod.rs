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

use crate::contract::{Outbox, Status};
use crate::entry::Place;
use crate::log::chain::PulledEntries;
use crate::message::zab::{Content, Message};
use crate::message::{ProtocolMessage, ResponseOrigin};
use crate::replica::Replica;
use crate::replica::replicate::Replicate;
use crate::replica::role::{RoleMut, RoleRef, RoleView, Roles};
use base::{Ballot, Lsn, NodeId, Time};
use state::{Core, Follower, Following, PeerProgress, Phase, Role, SyncStage, ZabState};

/// A Zab replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Zab {
    core: Core,
    role: Role,
}

impl Roles for Zab {
    type State = ZabState;
    type Following = Following;
    type Peer = PeerProgress;

    fn core(&self) -> &Core {
        &self.core
    }

    fn role(&self) -> RoleRef<'_, Self> {
        match &self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        }
    }

    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core) {
        let role = match &mut self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        };
        (role, &mut self.core)
    }

    fn set_follower(&mut self, follower: Follower) {
        self.role = Role::Follower(follower);
    }

    fn serving(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader.filter(|_| follower.state.up_to_date),
            Role::Candidate(_) => None,
            Role::Leader(leader) => Some(self.core.me).filter(|_| leader.established),
        }
    }
}

impl Replica for Zab {
    fn write_recovered(&mut self, out: &mut Outbox) {
        self.core.log.write_pending_restore(out);
        self.core.write_pending(out);
    }

    fn on_message(&mut self, now: Time, from: NodeId, message: ProtocolMessage, out: &mut Outbox) {
        let ProtocolMessage::Zab(Message { ballot, non_voting, content }) = message else {
            return out.drop_message("of another protocol");
        };
        let heard = ResponseOrigin { from, at: now, non_voting };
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
        } else if ballot != self.core.state.promised {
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
            Content::Ack { matched } => self.on_append_response(heard, matched, out),
            Content::Reject { tried, near } => self.on_reject(heard, tried, near, out),
            Content::Ping => self.on_ping(from, 0, out),
            Content::UpToDate { commit, round } => self.on_up_to_date(from, commit, round, out),
            Content::Pong { held, matched, round } => {
                self.on_pong(heard, held, matched, round, out)
            }
            Content::ReadRequest { ctx } => self.on_read_request(heard, ctx, out),
            Content::ReadResponse { ctx, index } => self.on_read_response(from, ctx, index, out),
            Content::HandOver => self.on_hand_over(now, out),
            Content::Claim { .. }
            | Content::CEpoch
            | Content::NewEpoch { .. }
            | Content::EpochOver => {}
        }
    }

    fn normalize(&mut self, now: Time, zero: Lsn) {
        self.core.state.accepted_by = Lsn(self.core.state.accepted_by.0.saturating_sub(zero.0));
        let Role::Candidate(candidate) = &mut self.role else { return };
        candidate.deadline = now;
        match &mut candidate.phase {
            Phase::Asking { tally, claimed, .. } => {
                tally.order();
                claimed.iter_mut().for_each(|claimed| claimed.tally.order());
            }
            Phase::Claiming { claimed, .. } => claimed.tally.order(),
            Phase::Pulling { .. } => {}
        }
    }
}

impl Zab {
    /// Until its history is committed, a leader reports itself as `leader` but not `leads`.
    pub(crate) fn status(&self) -> Status {
        let log = &self.core.log;
        let accepted = self.core.accepted_here();
        // A log that is in sync is a prefix of the leader's.
        let confirmed = if accepted { log.durable() } else { log.commit().min(log.durable()) };
        let status = self.common_status(confirmed);
        Status { serves: status.leads, synchronizing: !accepted, ..status }
    }

    /// Where the log ends, in the order in which histories are compared: all of it
    /// was accepted in one epoch.
    pub(crate) fn last(&self) -> Place {
        Place { ballot: self.core.state.accepted, index: self.core.log.last().index }
    }

    /// What a follower has acknowledged, once it has accepted this leader's history, in the order of [`Self::last`].
    pub(crate) fn accepted_by(&self, peer: NodeId) -> Option<Place> {
        let known = self.leading()?.peers.get(&peer)?;
        let has_accepted = known.counts || known.stage == SyncStage::Synced;
        let place = self.acknowledged(peer).filter(|_| has_accepted)?;
        Some(Place { ballot: self.core.state.promised, ..place })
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
        let promised = self.core.state.promised;
        if ballot.node != from {
            out.drop_message("not the leader of its epoch");
            return false;
        }
        if ballot.round < promised.round {
            self.on_old_leader(now);
            self.on_other_epoch(from, ballot, content, out);
            return false;
        }
        if matches!(content, Content::ReadResponse { .. }) {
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
        self.hear_leader(now, from, out);
        true
    }

    /// Handles a message of an epoch that is over, was promised to another node (Z2: an equal epoch never counts
    /// twice), or is not promised here.
    fn on_other_epoch(&self, from: NodeId, ballot: Ballot, content: &Content, out: &mut Outbox) {
        if ballot.round > self.core.state.promised.round {
            return out.drop_message("of an epoch that was not promised");
        }
        match content {
            Content::ReadRequest { .. } => self.core.send(from, Content::EpochOver, Lsn::ZERO, out),
            content if content.counts() => out.drop_message("an answer from an epoch that is over"),
            Content::Pulled { .. } | Content::ReadResponse { .. } => {
                out.drop_message("an answer from an epoch that is over");
            }
            // Until the promise is on disk, a leader that hands over is needed.
            _ if self.core.is_promising() => out.drop_message("of an epoch that will be over"),
            _ => self.core.send(from, Content::EpochOver, Lsn::ZERO, out),
        }
    }
}
