//! The state of a Multi-Paxos replica. Every role has acceptor and learner state, and some roles
//! add proposer state.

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

/// The acceptor and learner state, apart from the log of chosen entries.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PaxosState {
    /// The highest ballot that this acceptor has promised. Lower ballots are rejected. It never
    /// decreases (I130).
    pub(super) promised: Ballot,
    /// True if at least one promise has been synced to disk.
    pub(super) kept: bool,
    /// The highest round seen in any message. This is not a promise, and only ensures that the next
    /// ballot is high enough.
    pub(super) seen: u64,
    /// True if the owner of the promised ballot is known to have completed phase 1.
    pub(super) led: bool,
    /// The LSN of the most recent write of a slot or a restore record.
    pub(super) written: Lsn,
    /// The accepted slots above the commit index.
    pub(super) window: SlotWindow,
    /// Every slot up to this index is either chosen or accepted under the promised ballot. It lies
    /// between the commit index and the end of the window (I137).
    pub(super) held: Index,
    /// A cached lower bound on the durable part of `held`. It never exceeds `held` (I137).
    pub(super) durable_held: Index,
    /// A commit index that a leader has announced but this replica has not reached yet, or zero.
    pub(super) pending_commit: Index,
    /// True if the restore record for the checkpoint has not been written yet.
    pub(super) restore_unwritten: bool,
}

/// The role that a replica has in addition to being an acceptor and a learner.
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
    /// The ballot that the replica intends to prepare.
    pub(super) ballot: Ballot,
    pub(super) tally: Tally,
    pub(super) deadline: Time,
}

/// A replica that is collecting promises in phase 1. It keeps its ballot until it sees a rival
/// one, on the assumption that a missing promise is still being synced or in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Proposer {
    /// The progress of each peer's promise.
    pub(super) promises: BTreeMap<NodeId, PromiseProgress>,
    /// True once the proposer's own promise is durable.
    pub(super) own: bool,
    /// The accepted entries reported so far, including the proposer's own.
    pub(super) inherited: Inherited,
    pub(super) forced: bool,
    pub(super) deadline: Time,
}

/// Tracks how much of an acceptor's promise has been received.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PromiseProgress {
    /// The first slot of the next part to request.
    pub(super) next: Index,
    /// The acceptor's commit index.
    pub(super) commit: Index,
    /// True if all parts have arrived.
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

/// The state of a Multi-Paxos leader. Its first entry follows all inherited entries, so those are
/// chosen by the time the commit index reaches it.
pub(super) type Leader = crate::replica::leader::Leader<PeerProgress>;

/// The leader's replication state for one acceptor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PeerProgress {
    pub(super) progress: Progress,
    /// The ranges of slots that the acceptor has accepted beyond a gap. Reports from a non-voting
    /// acceptor are not recorded.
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
            CommonMessage::TransferLeadership => Content::TakeOver,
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
    /// Sends a message under the promised ballot, once the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        self.send_in(self.state.promised, to, content, after, out);
    }

    /// Like `send`, but under the given ballot.
    pub(super) fn send_in(
        &self,
        ballot: Ballot,
        to: NodeId,
        content: Content,
        after: Lsn,
        out: &mut Outbox,
    ) {
        let non_voting = self.non_voting && content.counts();
        out.send(to, ProtocolMessage::Paxos(Message { ballot, non_voting, content }), after);
    }

    /// Promises to reject ballots below `ballot`, and writes the promise.
    ///
    /// Slots that were accepted under lower ballots are kept, but `held` falls back to the commit
    /// index. The commit index is persisted with the promise, because the new leader relies on it
    /// and will not resend those entries.
    pub(super) fn promise(&mut self, ballot: Ballot, out: &mut Outbox) {
        invariant!(
            I130,
            ballot > self.state.promised,
            "cannot promise {ballot} after promising {}",
            self.state.promised
        );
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
        // The restore record must come first. The promise contains a commit index, which must not
        // be applied to stale slots below the checkpoint.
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

    /// Returns this node's lowest ballot that is above every ballot it has seen. Rounds are
    /// assigned to the voters round-robin, so each round has a single owner unless the membership
    /// changes.
    pub(super) fn next_ballot(&self) -> Ballot {
        let all = self.members().voters();
        let voters = all.len().max(1) as u64;
        let mine = all.iter().position(|voter| *voter == self.me).unwrap_or(0) as u64;
        let least = self.state.seen.max(self.state.promised.round) + 1;
        let ahead = (mine + voters - least % voters) % voters;
        Ballot::new(least + ahead, self.me)
    }

    /// Returns the highest index at which this replica has a chosen or accepted entry.
    pub(super) fn end(&self) -> Index {
        self.state.window.end().max(self.log.commit())
    }

    /// Returns the entry at `index` if it is in memory, whether it is chosen or only accepted.
    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.entry(index).or_else(|| self.state.window.get(index).map(|slot| &slot.entry))
    }

    /// Accepts `entry` under the promised ballot (phase 2b). The caller must not acknowledge it
    /// until the write is durable.
    ///
    /// A ballot proposes only one entry per slot, so an entry in the slot with the same original
    /// ballot is the same entry. In that case it is not rewritten. A small record re-accepts a
    /// whole range of slots instead, which matters on a slow disk.
    pub(super) fn accept(&mut self, entry: Entry, out: &mut Outbox) {
        let index = entry.index;
        let accepted = self.state.promised;
        invariant!(
            I131,
            entry.ballot <= accepted,
            "entry from ballot {} accepted under lower ballot {accepted}",
            entry.ballot
        );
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

    /// Advances `held` over consecutive slots that were accepted under the promised ballot.
    pub(super) fn advance_held(&mut self) {
        let here = |slot: &AcceptedSlot| slot.accepted == self.state.promised;
        while self.state.window.get(self.state.held.next()).is_some_and(here) {
            self.state.held = self.state.held.next();
        }
    }

    /// Marks the slots up to `index` as chosen, and moves their entries from the window to the log.
    pub(super) fn learn(&mut self, index: Index, out: &mut Outbox) {
        while self.log.last().index < index {
            let Some(AcceptedSlot { entry, lsn, .. }) = self.state.window.pop() else {
                invariant!(
                    I132,
                    false,
                    "{index} is chosen, but the log ends at {}",
                    self.log.last().index
                );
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
        let held = self.state.held;
        invariant!(I137, held <= self.end(), "accepted up to {held}, beyond the last slot");
        invariant!(I137, self.state.durable_held <= held, "durable beyond accepted index {held}");
    }

    /// Returns the index up to which every slot is durable and either chosen or accepted under the
    /// promised ballot.
    pub(super) fn durable_held(&mut self) -> Index {
        let durable_held = self.compute_durable_held();
        if durable_held > self.log.commit() {
            self.state.durable_held = durable_held;
        }
        durable_held
    }

    /// Like `durable_held`, but does not cache the result.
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
