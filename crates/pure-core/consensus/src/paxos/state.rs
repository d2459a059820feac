//! Defines a replica's state: acceptor and learner state in every role, proposer state only in some.

use super::inherited::Inherited;
use super::window::{AcceptedSlot, SlotWindow};
use crate::contract::{Outbox, Write};
use crate::entry::{Entry, Place};
use crate::members::Members;
use crate::members::quorum::Tally;
use crate::message::ProtocolMessage;
use crate::message::paxos::{Accepted, Content, Message};
use crate::replica::open::vote_body;
use crate::replica::progress::Progress;
use crate::replica::state::{CommonMessage, ProtocolState};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::{UNCOMMITTED_BYTES_MAX, WINDOW_SLOTS_MAX};
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant, sometimes};

pub(super) type Core = crate::replica::state::Core<PaxosState>;

/// The acceptor's and the learner's state beside the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PaxosState {
    /// The acceptor's promise: lower ballots are rejected. Never decreases.
    pub(super) promised: Ballot,
    /// Whether any promise is durable.
    pub(super) kept: bool,
    /// The highest round seen in a message; the next ballot is above it. It is not a promise.
    pub(super) seen: u64,
    /// Whether the owner of the promised ballot was seen to be past its prepare.
    pub(super) led: bool,
    /// The newest write of an entry or a checkpoint.
    pub(super) written: Lsn,
    /// What the acceptor has accepted above that.
    pub(super) window: SlotWindow,
    /// Everything up to here is chosen or was accepted under the promised ballot.
    /// commit <= held <= end of the window.
    pub(super) held: Index,
    /// The durable part of `held`, as last computed. Never above `held`.
    pub(super) durable_held: Index,
    /// A commit index announced by a leader. Zero once the local one has reached it.
    pub(super) pending_commit: Index,
    /// The record that starts the log at the checkpoint is still to be written.
    pub(super) restore_unwritten: bool,
}

/// A replica's role in addition to acceptor and learner.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Follower(Follower),
    Canvasser(Canvasser),
    Proposer(Proposer),
    Leader(Leader),
}

pub(super) type Follower = crate::replica::role::Follower<()>;

/// A replica in the pre-vote phase.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Canvasser {
    /// The ballot that it would prepare.
    pub(super) ballot: Ballot,
    pub(super) tally: Tally,
    pub(super) deadline: Time,
}

/// A replica that collects promises and accepted entries. It keeps this role until it sees a higher ballot, since a
/// missing promise is still being written or in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Proposer {
    /// The progress of each peer's promise.
    pub(super) promises: BTreeMap<NodeId, PromiseProgress>,
    /// Whether its own promise is on its disk.
    pub(super) own: bool,
    /// What it and they have accepted.
    pub(super) inherited: Inherited,
    pub(super) forced: bool,
    pub(super) deadline: Time,
}

/// How far the promise of one acceptor has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PromiseProgress {
    /// The next part begins here.
    pub(super) next: Index,
    /// The acceptor's commit index.
    pub(super) commit: Index,
    /// Whether all parts have arrived.
    pub(super) done: bool,
}

/// One part of an acceptor's promise.
pub(super) struct PromisePart {
    pub(super) from: Index,
    pub(super) upto: Index,
    pub(super) last: Index,
    pub(super) commit: Index,
    pub(super) slots: Vec<Accepted>,
}

/// A leader. Its first entry follows all inherited ones, so they are chosen once it is.
pub(super) type Leader = crate::replica::leader::Leader<PeerProgress>;

/// A leader's state for one acceptor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PeerProgress {
    pub(super) progress: Progress,
    /// The ranges that it accepted after a gap, if they count towards quorums.
    pub(super) after_gap: Vec<(Index, Index)>,
}

impl From<Progress> for PeerProgress {
    fn from(progress: Progress) -> Self {
        Self { progress, after_gap: Vec::new() }
    }
}

impl AsRef<Progress> for PeerProgress {
    fn as_ref(&self) -> &Progress {
        &self.progress
    }
}

impl AsMut<Progress> for PeerProgress {
    fn as_mut(&mut self) -> &mut Progress {
        &mut self.progress
    }
}

impl crate::replica::leader::PeerState for PeerProgress {}

impl ProtocolState for PaxosState {
    fn ballot(&self) -> Ballot {
        self.promised
    }

    fn send(core: &Core, to: NodeId, message: CommonMessage, after: Lsn, out: &mut Outbox) {
        let content = match message {
            CommonMessage::ReadRequest { ctx } => Content::ReadRequest { ctx },
            CommonMessage::ReadResponse { ctx, index } => Content::ReadResponse { ctx, index },
            CommonMessage::HandOver => Content::TakeOver,
        };
        core.send(to, content, after, out);
    }

    fn on_promise_durable(core: &mut Core) {
        core.state.kept |= core.state.promised.round > 0;
    }

    fn members_above_log(&self) -> &[(Index, Members)] {
        self.window.named()
    }

    fn newest_place(core: &Core) -> Place {
        Place { ballot: core.state.promised, index: core.end() }
    }

    fn is_full(core: &Core, bytes: usize) -> bool {
        let open = core.end().0 - core.log.commit().0;
        open >= WINDOW_SLOTS_MAX || core.state.window.bytes() + bytes > UNCOMMITTED_BYTES_MAX
    }
}

impl Core {
    /// Sends a message of the promised ballot once the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        self.send_in(self.state.promised, to, content, after, out);
    }

    /// Like `send`, for another ballot.
    pub(super) fn send_in(
        &self,
        ballot: Ballot,
        to: NodeId,
        content: Content,
        after: Lsn,
        out: &mut Outbox,
    ) {
        invariant!(I25, after <= out.lsn, "{after} is not written, {} is", out.lsn);
        let non_voting = self.non_voting && content.counts();
        out.send(to, ProtocolMessage::Paxos(Message { ballot, non_voting, content }), after);
    }

    /// Promises to reject lower ballots. Slots accepted under them are kept, but only chosen ones count as `held`.
    /// The commit index is persisted too, because the ballot's owner relies on it and will not resend those entries.
    pub(super) fn promise(&mut self, ballot: Ballot, out: &mut Outbox) {
        invariant!(I130, ballot > self.state.promised, "{ballot} after {}", self.state.promised);
        let before = core::mem::replace(&mut self.state.promised, ballot);
        self.state.seen = self.state.seen.max(ballot.round);
        self.state.led = false;
        let chosen = self.log.commit();
        self.state.held = mutant!(AcceptedIndexSurvivesBallot, chosen, self.state.held);
        self.state.durable_held = chosen;
        let written = mutant!(PaxosPromiseNotWritten, ballot, before);
        let body = vote_body(written, chosen);
        self.promise_lsn = out.write(Write::Vote { ballot, body });
    }

    /// Writes the records that have been pending since recovery.
    pub(super) fn write_pending(&mut self, out: &mut Outbox) {
        // First, because the promise carries a commit index that must not cover the slots below the checkpoint.
        if core::mem::take(&mut self.state.restore_unwritten) {
            self.state.written = out.write(Write::Restore { place: self.log.base(), keep: true });
        }
        if core::mem::take(&mut self.promise_unwritten) {
            let ballot = self.state.promised;
            let chosen = self.log.commit();
            let body = vote_body(ballot, chosen);
            self.promise_lsn = out.write(Write::Vote { ballot, body });
        }
    }

    /// This node's lowest ballot above all that it has seen. Rounds are assigned round-robin, so a round identifies
    /// its owner unless the membership changes.
    pub(super) fn next_ballot(&self) -> Ballot {
        let all = self.members().voters();
        let voters = all.len().max(1) as u64;
        let mine = all.iter().position(|voter| *voter == self.me).unwrap_or(0) as u64;
        let least = self.state.seen.max(self.state.promised.round) + 1;
        let ahead = (mine + voters - least % voters) % voters;
        Ballot::new(least + ahead, self.me)
    }

    /// The last index of which this replica has anything.
    pub(super) fn end(&self) -> Index {
        self.state.window.end().max(self.log.commit())
    }

    /// The entry at `index`, chosen or accepted, if it is in memory.
    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.entry(index).or_else(|| self.state.window.get(index).map(|slot| &slot.entry))
    }

    /// Accepts `entry` under the promised ballot (phase 2b); it must be durable before it is acknowledged. A ballot
    /// has only one entry per slot. An entry already present from an earlier ballot is not rewritten: a few bytes
    /// re-accept a whole range, which spares a slow disk.
    pub(super) fn accept(&mut self, entry: Entry, out: &mut Outbox) {
        let index = entry.index;
        let accepted = self.state.promised;
        invariant!(I131, entry.ballot <= accepted, "{} under {accepted}", entry.ballot);
        let chosen = self.log.commit();
        let is_present =
            self.state.window.get(index).is_some_and(|it| it.entry.ballot == entry.ballot);
        if is_present {
            sometimes!(AcceptedAgain);
            let written = self.state.written;
            self.state.written =
                mutant!(ReacceptNotPersisted, out.write_again(index, accepted, chosen), written);
            self.state.window.accept_again(index, accepted, self.state.written);
        } else {
            self.state.written =
                out.write(Write::Slot { entry: entry.clone(), accepted, committed: chosen });
            self.state.window.put(AcceptedSlot { entry, accepted, lsn: self.state.written });
        }
        if index == self.state.held.next() {
            self.state.held = index;
            if self.state.window.end() > index {
                self.advance_held();
            }
        }
    }

    /// Advances `held` to the next gap.
    pub(super) fn advance_held(&mut self) {
        let here = |slot: &AcceptedSlot| slot.accepted == self.state.promised;
        while self.state.window.get(self.state.held.next()).is_some_and(here) {
            self.state.held = self.state.held.next();
        }
    }

    /// Marks the local entries up to `index` as chosen.
    pub(super) fn learn(&mut self, index: Index, out: &mut Outbox) {
        while self.log.last().index < index {
            let Some(AcceptedSlot { entry, lsn, .. }) = self.state.window.pop() else {
                invariant!(I132, false, "{index} is chosen, {} is here", self.log.last().index);
                return;
            };
            self.log.learn(entry, Some(lsn).filter(|lsn| *lsn > self.durable));
        }
        self.log.commit_to(index, out);
        let commit = self.log.commit();
        self.state.durable_held = self.state.durable_held.max(commit);
        if self.state.held < commit {
            self.state.held = commit;
            self.advance_held();
        }
    }

    /// Up to where everything is chosen or accepted under the promised ballot, and
    /// on this disk.
    pub(super) fn durable_held(&mut self) -> Index {
        let durable_held = self.compute_durable_held();
        if durable_held > self.log.commit() {
            self.state.durable_held = durable_held;
        }
        durable_held
    }

    /// Like `durable_held`, without caching the result.
    pub(super) fn compute_durable_held(&self) -> Index {
        if self.log.durable() < self.log.commit() {
            return self.log.durable();
        }
        let durable = |slot: &AcceptedSlot| slot.lsn <= self.durable;
        let mut durable_held = self.state.durable_held;
        while durable_held < self.state.held
            && self.state.window.get(durable_held.next()).is_some_and(durable)
        {
            durable_held = durable_held.next();
        }
        durable_held
    }
}
