//! Defines a replica's state: the part common to all roles, and that of each role.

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

/// The persistent state of Zab beside the history, and what is known of the epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ZabState {
    /// f.p (`acceptedEpoch`): earlier epochs are rejected, as are other claims for this one. The epoch never
    /// decreases.
    pub(super) promised: Ballot,
    /// f.a (`currentEpoch`): the epoch in which the whole log was last accepted. It retags every entry without
    /// rewriting any. accepted <= promised. If they are equal, the log is a prefix of that epoch's leader's log.
    pub(super) accepted: Ballot,
    /// The write that holds `accepted`. All that was accepted with it was written before.
    pub(super) accepted_by: Lsn,
    /// The newest epoch whose promise is durable. `durable_epoch` <= promised.
    pub(super) durable_epoch: u64,
    /// The highest epoch seen in a rejection; the next claim is above it. It is not a promise.
    pub(super) seen: u64,
    /// A commit index announced by the leader while in sync. Zero once the local one has reached it.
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

/// What a follower knows of its leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Following {
    /// Whether the leader has announced that it serves (UPTODATE).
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
    /// Collects the promised epochs of potential followers (CEPOCH).
    Asking {
        tally: Tally,
        /// The highest epoch reported.
        highest: u64,
        /// The promises for its current epoch, if it requested any. Late promises still count.
        claimed: Option<EpochPromises>,
    },
    /// Requests promises for its epoch (NEWEPOCH). It continues until a voter rejects it, since a missing promise is
    /// still being written or in flight.
    Claiming {
        claimed: EpochPromises,
        /// Whether a leadership transfer started this election.
        forced: bool,
    },
    /// A quorum has promised; it fetches the best of their histories.
    Pulling {
        from: NodeId,
        /// The history being fetched.
        goal: History,
        joined: BTreeMap<NodeId, History>,
    },
}

/// The answers to NEWEPOCH.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct EpochPromises {
    pub(super) tally: Tally,
    pub(super) joined: BTreeMap<NodeId, History>,
}

/// The leader of an epoch: a quorum has promised it, and the log is the history with which the
/// epoch begins, up to its `opening`. It is `established` when a quorum has accepted that history
/// (DSN 2011, phase 3).
pub(super) type Leader = crate::replica::leader::Leader<PeerProgress>;

/// A leader's state for one follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PeerProgress {
    pub(super) progress: Progress,
    pub(super) stage: SyncStage,
    /// Whether it acknowledged this epoch's history while it was not non-voting. Only then does its log count towards
    /// quorums.
    pub(super) counts: bool,
}

/// A follower's synchronization stage (DSN 2011, phases 1 to 3).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum SyncStage {
    /// It has not promised this epoch, as far as is known.
    Unknown,
    /// Its log is made equal to the leader's history.
    Syncing {
        /// The retry timer of NEWLEADER, once that was sent after the history.
        new_leader_sent: Option<ProbeTimer>,
    },
    /// Its log is a prefix of the leader's.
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
            CommonMessage::HandOver => Content::HandOver,
        };
        core.send(to, content, after, out);
    }

    fn on_promise_durable(core: &mut Core) {
        core.state.durable_epoch = core.state.promised.round;
    }
}

impl Core {
    /// Sends a message of the promised epoch once the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        invariant!(I25, after <= out.lsn, "{after} is not written, {} is", out.lsn);
        let non_voting = self.non_voting && content.counts();
        out.send(
            to,
            ProtocolMessage::Zab(Message { ballot: self.state.promised, non_voting, content }),
            after,
        );
    }

    /// The log and the epoch that it was accepted in.
    pub(super) fn history(&self) -> History {
        History { accepted: self.state.accepted, last: self.log.last() }
    }

    /// Whether the log was accepted in the promised epoch, so that the leader's proposals extend it.
    pub(super) fn in_sync(&self) -> bool {
        self.state.accepted == self.state.promised
    }

    /// Whether the log is in sync and that fact is durable.
    pub(super) fn accepted_here(&self) -> bool {
        self.in_sync() && mutant!(ZabOwnSyncEarly, self.state.accepted_by <= self.durable, true)
    }

    /// Persists the promise to reject earlier epochs (DSN 2011, step f.1.1). `settled` means that the ballot's owner
    /// already has a quorum. No other candidate can win the epoch then, so a promise to one is no longer binding.
    pub(super) fn promise(&mut self, ballot: Ballot, settled: bool, out: &mut Outbox) {
        let newer = ballot.round > self.state.promised.round;
        let moved = settled && ballot.round == self.state.promised.round && !self.in_sync();
        invariant!(I140, newer || moved, "{ballot} after {}", self.state.promised);
        self.state.promised = ballot;
        self.promise_lsn = self.write_vote(out);
    }

    /// Accepts the current log in the promised epoch (step f.2.1). The entries were written earlier, so they are
    /// durable before this record.
    pub(super) fn accept(&mut self, out: &mut Outbox) {
        invariant!(
            I141,
            self.state.accepted.round < self.state.promised.round,
            "{}",
            self.state.accepted
        );
        self.state.accepted = self.state.promised;
        self.state.accepted_by = self.write_vote(out);
    }

    /// Writes a pending promise: a voter that restarts without this record counts as having lost promises.
    pub(super) fn write_pending(&mut self, out: &mut Outbox) {
        if core::mem::take(&mut self.promise_unwritten) {
            self.promise_lsn = self.write_vote(out);
        }
    }

    fn write_vote(&self, out: &mut Outbox) -> Lsn {
        let promised = mutant!(ZabPromiseNotWritten, self.state.promised, self.state.accepted);
        let body = vote_body(promised, self.state.accepted);
        out.write(Write::Vote { ballot: self.state.promised, body })
    }

    /// The write that a message asserting the promise waits for.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(ZabAckEpochBeforeSync, self.promise_lsn, Lsn::ZERO)
    }

    /// The write that a message asserting acceptance waits for. It also covers the accepted log.
    pub(super) fn after_accept(&self) -> Lsn {
        self.state.accepted_by.max(self.promise_lsn)
    }

    /// Whether the log contains `place`, or a checkpoint covers it.
    pub(super) fn holds(&self, place: Place) -> bool {
        place.index < self.log.base().index || self.log.place(place.index) == Some(place)
    }

    /// Makes the log end at `place`, which it holds, or where its checkpoint does
    /// (TRUNC). Not if that would cut what is committed.
    pub(super) fn end_at(&mut self, place: Place, out: &mut Outbox) -> Result<(), &'static str> {
        let end = place.index.max(self.log.base().index);
        if !self.holds(place) {
            return Err("the history is not here yet");
        }
        if end < self.log.commit() {
            return Err("would cut what was committed");
        }
        if mutant!(ZabNoTrunc, self.log.cut_above(end, out), false) {
            base::sometimes!(LogTruncated);
        }
        Ok(())
    }
}
