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
mod window;

use crate::contract::{Outbox, Status, Write};
use crate::entry::{Entry, Place};
use crate::members::Viewer;
use crate::message::paxos::{Content, Message};
use crate::message::{ProtocolMessage, ResponseOrigin};
use crate::replica::Replica;
use crate::replica::replicate::Replicate;
use crate::replica::role::{RoleMut, RoleRef, RoleView, Roles};
use alloc::vec::Vec;
use base::{Ballot, Index, Lsn, NodeId, Time, mutant};
use state::{Core, Follower, PaxosState, PeerProgress, PromisePart, Role};

/// A Multi-Paxos replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Paxos {
    core: Core,
    role: Role,
}

impl Roles for Paxos {
    type State = PaxosState;
    type Following = ();
    type Peer = PeerProgress;

    fn core(&self) -> &Core {
        &self.core
    }

    fn role(&self) -> RoleRef<'_, Self> {
        match &self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::Canvasser(it) => RoleView::Candidate(it.deadline),
            Role::Proposer(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        }
    }

    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core) {
        let role = match &mut self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::Canvasser(it) => RoleView::Candidate(it.deadline),
            Role::Proposer(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        };
        (role, &mut self.core)
    }

    fn set_follower(&mut self, follower: Follower) {
        self.role = Role::Follower(follower);
    }
}

impl Replica for Paxos {
    fn write_recovered(&mut self, out: &mut Outbox) {
        self.core.write_pending(out);
    }

    fn on_message(&mut self, now: Time, from: NodeId, message: ProtocolMessage, out: &mut Outbox) {
        let ProtocolMessage::Paxos(Message { ballot, non_voting, content }) = message else {
            return out.drop_message("of another protocol");
        };
        // The ballot of a canvass is hypothetical, and a grant only echoes it.
        if !matches!(content, Content::Canvass { .. } | Content::CanvassResponse { granted: true })
        {
            self.core.state.seen = self.core.state.seen.max(ballot.round);
        }
        let heard = ResponseOrigin { from, at: now, non_voting };
        match content {
            Content::Canvass { .. } | Content::Prepare { .. }
                if mutant!(NonVotingVotes, self.core.non_voting, false) =>
            {
                out.drop_message("this replica is non-voting");
            }
            Content::Canvass { commit } => self.on_canvass(now, from, ballot, commit, out),
            Content::CanvassResponse { granted } => {
                self.on_canvass_response(now, from, ballot, granted, out);
            }
            Content::Prepare { forced: false, .. }
                if self.has_live_leader(now) && ballot > self.core.state.promised =>
            {
                out.drop_message("a leader is alive");
            }
            Content::Nack => self.on_nack(now, ballot, out),
            Content::Prepare { .. }
            | Content::Accept { .. }
            | Content::Commit { .. }
            | Content::Learn { .. }
            | Content::ReadRequest { .. }
            | Content::TakeOver
                if ballot < self.core.state.promised =>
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
                if ballot > self.core.state.promised =>
            {
                self.core.promise(ballot, out);
                self.on_current_message(heard, content, out);
            }
            _ if ballot != self.core.state.promised => out.drop_message("about another ballot"),
            content => self.on_current_message(heard, content, out),
        }
    }

    fn normalize(&mut self, now: Time, zero: Lsn) {
        self.core.state.written = Lsn(self.core.state.written.0.saturating_sub(zero.0));
        self.core.state.window.count_from(zero);
        match &mut self.role {
            Role::Canvasser(canvasser) => {
                canvasser.deadline = now;
                canvasser.tally.order();
            }
            Role::Proposer(proposer) => proposer.deadline = now,
            Role::Follower(_) | Role::Leader(_) => {}
        }
    }
}

impl Paxos {
    pub(crate) fn status(&self) -> Status {
        Status {
            last: self.core.state.held,
            ..self.common_status(self.core.compute_durable_held())
        }
    }

    /// See `Protocol::set_incarnation`.
    pub(crate) fn view_window_as(&mut self, viewer: Viewer) {
        self.core.state.window.view_as(viewer);
    }

    /// The end of the log, for ranking candidates. Any replica may lead, so the ballot is omitted: the longest log
    /// needs the least catch-up.
    pub(crate) const fn last(&self) -> Place {
        Place { ballot: Ballot::ZERO, index: self.core.state.held }
    }

    /// The entry at `index`, chosen or only accepted, if it is in memory.
    pub(crate) fn entry(&self, index: Index) -> Option<&Entry> {
        self.core.entry(index)
    }

    /// The records of the slots after the last chosen one.
    pub(crate) fn accepted_after(&self, committed: Index) -> Vec<Write> {
        let slots = self.core.state.window.from(committed.next());
        slots
            .map(|it| Write::Slot { entry: it.entry.clone(), accepted: it.accepted, committed })
            .collect()
    }

    /// Dispatches a message of the promised ballot.
    fn on_current_message(&mut self, heard: ResponseOrigin, content: Content, out: &mut Outbox) {
        let ResponseOrigin { from, at: now, .. } = heard;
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
            Content::LearnResponse { held, matched, round } => {
                self.on_heartbeat_response(heard, held, matched, round, out);
            }
            Content::ReadRequest { ctx } => self.on_read_request(heard, ctx, out),
            Content::ReadResponse { ctx, index } => self.on_read_response(from, ctx, index, out),
            Content::TakeOver => self.on_take_over(now, from, out),
            Content::Canvass { .. } | Content::CanvassResponse { .. } => {}
            Content::Prepare { .. } | Content::Nack => {}
        }
    }

    /// An acceptor has promised a higher ballot and will not accept this one again. The proposer gives that ballot's
    /// owner time to win before it tries a higher one.
    fn on_nack(&mut self, now: Time, promised: Ballot, out: &mut Outbox) {
        let proposes = matches!(self.role, Role::Proposer(_) | Role::Leader(_));
        if !proposes || promised <= self.core.state.promised {
            return out.drop_message("no news");
        }
        self.step_back(now, out);
    }
}
