//! Multi-Paxos (Lamport, "The part-time parliament" and "Paxos made simple").
//!
//! Paxos reaches agreement on a single value in two phases. Multi-Paxos runs one instance of it for
//! each index, or *slot*, in the log. The leader runs phase 1 only once, for all undecided slots
//! together, and then needs only phase 2 for each write. Every replica is an acceptor and a
//! learner. In Paxos terms, a committed entry is *chosen*.
//!
//! Compared with [Raft](crate::raft), any voter can become the leader even if its log is out of
//! date, and an acceptor can accept a slot before it has the preceding ones.
//!
//! # Electing a leader (phase 1)
//!
//! ```text
//!   Follower --timeout--> Canvasser --pre-votes--> Proposer --promises--> Leader
//!      ^                      |                       |                     |
//!      +----------------------+-----------------------+---------------------+
//!           hears from a leader, sees a higher ballot, or loses its quorum
//! ```
//!
//! 1. A follower that has lost contact with the leader sends `Canvass`, a pre-vote that changes no
//!    persistent state. An acceptor grants it if it has no live leader and has not promised a
//!    higher ballot. To keep elections short, it turns down a candidate that is far behind for a
//!    while, and one that needs a checkpoint until it has restored it.
//! 2. With a quorum of pre-votes, the replica picks a ballot higher than any it has seen. A ballot
//!    includes its owner's node ID, so two proposers never use the same one. The replica syncs its
//!    own promise and then sends `Prepare`.
//! 3. An acceptor syncs a promise to reject lower ballots. It responds with `Promise`, which lists
//!    every entry that it has above the proposer's commit index, and the ballot under which it
//!    accepted each one. It grants `Prepare` to only [one proposer per
//!    round](#one-proposer-per-round).
//! 4. With complete promises from a quorum, the proposer becomes the leader. It adopts the entries
//!    that are known to be chosen, proposes all other reported entries again under its own ballot,
//!    and appends an [`Open`](crate::entry::EntryKind::Open) entry. The exception is a [stale
//!    entry](#stale-entries), which it replaces with a no-op.
//!
//! An entry that is proposed again keeps its *original ballot*, the one under which it was first
//! proposed ([`Entry::ballot`]). Only its *accepted ballot*, which each acceptor stores separately,
//! changes. An index and an original ballot therefore identify an entry across leader changes.
//!
//! In step 4, the leader must not replace an entry that may already have been chosen. A chosen
//! entry was accepted by a quorum, so at least one promise reports it, and every higher ballot has
//! proposed the same entry in that slot. It is therefore safe to pick the entry with the highest
//! accepted ballot in each slot.
//!
//! In this example, the leader of ballot 3 merges two promises. `a@1` is the entry `a`, proposed
//! and accepted under ballot 1.
//!
//! ```text
//!   slot           1      2      3      4      5
//!   promise A      a@1    b@1    -      -      e@1
//!   promise B      a@1    x@2    -      z@2    -
//!   new leader     a      x      no-op  z      no-op     all proposed under ballot 3
//! ```
//!
//! In slot 2, the higher ballot wins. Slot 3 is empty in both promises, so nothing can have been
//! chosen there, and a no-op closes the gap.
//!
//! ## One proposer per round
//!
//! A ballot consists of a *round* number and a node ID. In the papers, an acceptor that has
//! promised `(5, A)` may later promise the higher `(5, E)`, so both proposers can complete phase 1.
//! Here, it rejects the second `Prepare` with `Nack`, and that proposer retries in a later round. A
//! round therefore has at most one winner, like a Raft term. [Log repair](crate::repair) depends on
//! this, because it compares only rounds.
//!
//! ## Stale entries
//!
//! Slot 5 shows a rule that is not in the papers. An entry is *stale* if its highest reported
//! accepted ballot is lower than the original ballot of an entry that is chosen or selected in an
//! earlier slot. The new leader replaces a stale entry with a no-op, where classic Paxos would
//! propose it again.
//!
//! No record says where a ballot started its own entries. The original ballots are enough, because
//! a leader places its own entries after every slot that its quorum reported. In the example, `x`
//! was first proposed under ballot 2 in slot 2, so the quorum of ballot 2 reported nothing in slot
//! 5. Thus `e` was not chosen under ballot 1, and that quorum's promises ensure that it never can
//! be. No-ops are ignored in this comparison, because they can precede inherited entries.
//!
//! Two things depend on this rule:
//!
//! - A leader creates some entries from its own state, and they must not take effect after a later
//!   leader's entries. For example, `e` could expire a lease that the leader of ballot 2 has since
//!   renewed.
//! - The `node` crate retries a write once the log has moved on to a later ballot without it. If a
//!   future leader could still revive the first attempt, the write would be applied twice.
//!
//! # Committing a write (phase 2)
//!
//! 1. The leader assigns the entry to the next free slot, accepts it locally, and sends `Accept` to
//!    the other replicas while its own write is in progress.
//! 2. An acceptor that has not promised a higher ballot stores the entry, even if earlier slots are
//!    empty. It responds with `Accepted` once the entry is on disk. Otherwise it responds with
//!    `Nack`, which makes the leader step down.
//! 3. The entry is chosen when a quorum has accepted it *under the same ballot*. Entries must be
//!    applied in order, so the commit index stops at the first slot that is not chosen.
//! 4. The leader announces the commit index in `Commit`, `Accept` and `Learn` (heartbeat) messages.
//!
//! An acceptor applies the leader's commit index only to slots that it accepted under that leader's
//! ballot. A slot that was accepted under a lower ballot may hold a different entry from the one
//! that was chosen. In the example, A must not apply `b` when it learns that slot 2 is chosen. It
//! has to wait until it receives `x`.
//!
//! # Invariants
//!
//! - An acceptor's promised ballot only increases (I130).
//! - An entry is never accepted under a lower ballot than the one that first proposed it (I131).
//! - A ballot has at most one leader (I133).
//! - An acceptor grants `Prepare` to only one proposer in each round, so a round also has at most
//!   one leader.
//! - A new leader proposes every undecided slot under its own ballot (I134), and places new entries
//!   after all of them (I135).
//!
//! The messages are defined in [`crate::message::paxos`].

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

/// A Multi-Paxos replica. Use it through [`Protocol`](crate::protocol::Protocol).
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
            return out.drop_message("message is for a different protocol");
        };
        // The ballot in a canvass is hypothetical, and a granted response only echoes it, so
        // neither counts as a ballot that is in use.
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
                out.drop_message("current leader is still active");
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
                // Do not depose the old leader until the new promise is durable. During a
                // leadership transfer, it is still needed until then.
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
                out.drop_message("sender does not own the ballot");
            }
            // The paper would allow this promise. Log repair identifies a leader by its round, so a
            // round must have at most one winner. The rejection makes the proposer pick a later round.
            Content::Prepare { .. }
                if ballot > self.core.state.promised
                    && ballot.round == self.core.state.promised.round =>
            {
                if !self.core.is_promising() {
                    self.core.send(from, Content::Nack, Lsn::ZERO, out);
                }
            }
            Content::Prepare { from: first, .. } => self.on_prepare(now, from, ballot, first, out),
            Content::Accept { .. } | Content::Commit { .. } | Content::Learn { .. }
                if ballot > self.core.state.promised =>
            {
                self.core.promise(ballot, out);
                self.on_current_message(heard, content, out);
            }
            _ if ballot != self.core.state.promised => {
                out.drop_message("message is for a different ballot")
            }
            content => self.on_current_message(heard, content, out),
        }
    }

    fn normalize(&mut self, now: Time, zero: Lsn) {
        self.core.state.written = Lsn(self.core.state.written.0.saturating_sub(zero.0));
        self.core.state.window.rebase_lsns(zero);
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
    /// Returns the memory used by the slots that are accepted but not chosen, in bytes.
    pub(crate) fn window_bytes(&self) -> usize {
        self.core.state.window.bytes()
    }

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

    /// Returns the end of the log, for ranking candidates. The ballot is left at zero because any
    /// replica can lead, and the one with the longest log has the least to catch up on.
    pub(crate) const fn last(&self) -> Place {
        Place { ballot: Ballot::ZERO, index: self.core.state.held }
    }

    /// Returns the entry at `index` if it is in memory, whether it is chosen or only accepted.
    pub(crate) fn entry(&self, index: Index) -> Option<&Entry> {
        self.core.entry(index)
    }

    /// Returns records that rewrite the accepted slots above the commit index `committed`.
    pub(crate) fn accepted_after(&self, committed: Index) -> Vec<Write> {
        let slots = self.core.state.window.from(committed.next());
        slots
            .map(|it| Write::Slot { entry: it.entry.clone(), accepted: it.accepted, committed })
            .collect()
    }

    /// Dispatches a message whose ballot equals the promised ballot.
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

    /// Steps down because an acceptor has promised a higher ballot, or has promised this round to
    /// another proposer. The replica gives that proposer time to win before it campaigns again.
    fn on_nack(&mut self, now: Time, promised: Ballot, out: &mut Outbox) {
        let proposes = matches!(self.role, Role::Proposer(_) | Role::Leader(_));
        let own = self.core.state.promised;
        // A leader has already won its round, so a promise to a lower rival does not affect it.
        let has_rival = matches!(self.role, Role::Proposer(_))
            && promised.round == own.round
            && promised != own;
        if !(proposes && promised > own || has_rival) {
            return out.drop_message("stale rejection");
        }
        self.step_back(now, out);
    }
}
