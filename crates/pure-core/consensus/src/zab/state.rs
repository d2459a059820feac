//! The state of a Zab replica, both role-independent and role-specific.

use crate::contract::{Outbox, Write};
use crate::entry::Place;
use crate::members::quorum::Tally;
use crate::message::ProtocolMessage;
use crate::message::zab::{Content, History, Message};
use crate::replica::open::vote_body;
use crate::replica::progress::Progress;
use crate::replica::progress::probe_timer::ProbeTimer;
use crate::replica::state::{CommonMessage, ProtocolState};
use alloc::collections::BTreeMap;
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant};

pub(super) type Core = crate::replica::state::Core<ZabState>;

/// Zab's persistent state apart from the log, along with volatile state about the current epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ZabState {
    /// The promised epoch and its owner (f.p, or `acceptedEpoch`). Earlier epochs are rejected, as
    /// are other candidates for this epoch. The epoch never decreases (I140).
    pub(super) promised: Ballot,
    /// The epoch in which the log was last accepted (f.a, or `currentEpoch`). It applies to the
    /// whole log, so no entries need to be rewritten when it changes. It never exceeds `promised`
    /// (I141). If the two are equal, the log is a prefix of the current leader's log.
    pub(super) accepted: Ballot,
    /// The LSN of the write that recorded `accepted`. All of the accepted entries were written
    /// before it.
    pub(super) accepted_by: Lsn,
    /// The highest epoch whose promise has been synced to disk. It never exceeds `promised`.
    pub(super) durable_epoch: u64,
    /// The highest epoch seen in a rejection. This is not a promise, and only ensures that the next
    /// claim is high enough.
    pub(super) seen: u64,
    /// A commit index that the leader has announced but this replica has not reached yet, or zero.
    pub(super) pending_commit: Index,
}

/// A replica's role, with the state that exists only in that role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

pub(super) type Follower = crate::replica::role::Follower<Following>;

/// The Zab-specific state of a follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Following {
    /// True once the leader has announced that it is serving requests (UPTODATE).
    pub(super) up_to_date: bool,
}

/// A prospective leader (DSN 2011, phase 1).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Candidate {
    pub(super) phase: Phase,
    pub(super) deadline: Time,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Phase {
    /// The candidate is collecting the promised epochs of its potential followers (CEPOCH).
    Querying {
        tally: Tally,
        /// The highest epoch reported so far.
        highest: u64,
        /// The promises from the candidate's previous attempt, if that was for its current epoch.
        /// Late promises can still complete that quorum.
        claimed: Option<EpochPromises>,
    },
    /// The candidate is requesting promises for its epoch (NEWEPOCH). It keeps the epoch until a
    /// voter rejects it, on the assumption that a missing promise is still being synced or in
    /// flight.
    Claiming {
        claimed: EpochPromises,
        /// True if a leadership transfer started this election.
        forced: bool,
    },
    /// A quorum has promised the epoch, and the candidate is fetching the best history in that
    /// quorum.
    Pulling {
        from: NodeId,
        /// The history being fetched.
        goal: History,
        joined: BTreeMap<NodeId, History>,
    },
}

/// The responses to NEWEPOCH.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct EpochPromises {
    pub(super) tally: Tally,
    pub(super) joined: BTreeMap<NodeId, History>,
}

/// The state of a Zab leader. A quorum has promised its epoch, and its log up to `opening` is the
/// epoch's initial history. It becomes `established` when a quorum has accepted that history (DSN
/// 2011, phase 3).
pub(super) type Leader = crate::replica::leader::Leader<PeerProgress>;

/// The leader's replication state for one follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PeerProgress {
    pub(super) progress: Progress,
    pub(super) stage: SyncStage,
    /// True if the follower acknowledged this epoch's history while it was a voter. Its log only
    /// counts toward quorums after that.
    pub(super) counts: bool,
}

/// A follower's synchronization stage (DSN 2011, phases 1 to 3).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum SyncStage {
    /// The follower is not known to have promised this epoch.
    Unknown,
    /// The follower's log is being brought in line with the leader's history.
    Syncing {
        /// The retry timer for NEWLEADER, or `None` if NEWLEADER has not been sent yet.
        new_leader_sent: Option<ProbeTimer>,
    },
    /// The follower's log is a prefix of the leader's log.
    Synced,
}

impl From<Progress> for PeerProgress {
    fn from(progress: Progress) -> Self {
        Self { progress, stage: SyncStage::Unknown, counts: false }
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

impl ProtocolState for ZabState {
    fn ballot(&self) -> Ballot {
        self.promised
    }

    fn send(core: &Core, to: NodeId, message: CommonMessage, after: Lsn, out: &mut Outbox) {
        let content = match message {
            CommonMessage::ReadRequest { ctx } => Content::ReadRequest { ctx },
            CommonMessage::ReadResponse { ctx, index } => Content::ReadResponse { ctx, index },
            CommonMessage::TransferLeadership => Content::TransferLeadership,
        };
        core.send(to, content, after, out);
    }

    fn on_promise_durable(core: &mut Core) {
        core.state.durable_epoch = core.state.promised.round;
    }
}

impl Core {
    /// Sends a message under the promised epoch, once the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        let non_voting = self.non_voting && content.counts();
        out.send(
            to,
            ProtocolMessage::Zab(Message { ballot: self.state.promised, non_voting, content }),
            after,
        );
    }

    /// Returns the accepted epoch and the end of the log.
    pub(super) fn history(&self) -> History {
        History { accepted: self.state.accepted, last: self.log.last() }
    }

    /// Returns true if the log was accepted in the promised epoch, so that the leader's proposals
    /// can be appended to it.
    pub(super) fn in_sync(&self) -> bool {
        self.state.accepted == self.state.promised
    }

    /// Returns true if the log is in sync and the accepted epoch is durable.
    pub(super) fn accepted_here(&self) -> bool {
        self.in_sync() && mutant!(ZabOwnSyncEarly, self.state.accepted_by <= self.durable, true)
    }

    /// Promises to reject earlier epochs, and writes the promise (DSN 2011, step f.1.1).
    ///
    /// `settled` is true if the ballot's owner already has a quorum. No other candidate can win the
    /// epoch in that case, so an earlier promise of the same epoch to another candidate no longer
    /// binds this replica.
    pub(super) fn promise(&mut self, ballot: Ballot, settled: bool, out: &mut Outbox) {
        let newer = ballot.round > self.state.promised.round;
        let moved = settled && ballot.round == self.state.promised.round && !self.in_sync();
        invariant!(
            I140,
            newer || moved,
            "cannot promise {ballot} after promising {}",
            self.state.promised
        );
        self.state.promised = ballot;
        self.promise_lsn = self.write_vote(out);
    }

    /// Accepts the current log in the promised epoch (step f.2.1). The entries were written
    /// earlier, so they become durable no later than this record.
    pub(super) fn accept(&mut self, out: &mut Outbox) {
        invariant!(
            I141,
            self.state.accepted.round < self.state.promised.round,
            "the log is already accepted in epoch {}",
            self.state.accepted
        );
        self.state.accepted = self.state.promised;
        self.state.accepted_by = self.write_vote(out);
    }

    /// Writes the promise if recovery left it pending. A voter that restarted without this record
    /// would be treated as having lost its promises.
    pub(super) fn write_pending(&mut self, out: &mut Outbox) {
        if core::mem::take(&mut self.promise_unwritten) {
            self.promise_lsn = self.write_vote(out);
        }
    }

    fn write_vote(&self, out: &mut Outbox) -> Lsn {
        // `read_vote` checks the same condition when the record is read back.
        let is_ordered = self.in_sync() || self.state.accepted.round < self.state.promised.round;
        invariant!(I141, is_ordered, "accepted epoch {} was not promised", self.state.accepted);
        let promised = mutant!(ZabPromiseNotWritten, self.state.promised, self.state.accepted);
        let body = vote_body(promised, self.state.accepted);
        out.write(Write::Vote { ballot: self.state.promised, body })
    }

    /// Returns the LSN that must be durable before a message that relies on the promise is sent.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(ZabAckEpochBeforeSync, self.promise_lsn, Lsn::ZERO)
    }

    /// Returns the LSN that must be durable before a message that relies on the accepted epoch is
    /// sent. It also covers the accepted entries.
    pub(super) fn after_accept(&self) -> Lsn {
        self.state.accepted_by.max(self.promise_lsn)
    }

    /// Returns true if the log contains `place` or a checkpoint covers it.
    pub(super) fn holds(&self, place: Place) -> bool {
        place.index < self.log.base().index || self.log.place(place.index) == Some(place)
    }

    /// Truncates the log after `place`, or after the base if that is later (TRUNC). Fails if the
    /// log does not contain `place`, or if committed entries would be removed.
    pub(super) fn end_at(&mut self, place: Place, out: &mut Outbox) -> Result<(), &'static str> {
        let end = place.index.max(self.log.base().index);
        if !self.holds(place) {
            return Err("leader's history has not been received yet");
        }
        if end < self.log.commit() {
            return Err("truncation would remove committed entries");
        }
        if mutant!(ZabNoTrunc, self.log.cut_above(end, out), false) {
            base::sometimes!(LogTruncated);
        }
        Ok(())
    }
}
