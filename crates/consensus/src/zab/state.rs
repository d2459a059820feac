//! What a replica knows: what is true in every role, and what only in one.

use super::message::{Content, History, Message};
use crate::contract::{Outbox, Timing, Write};
use crate::entry::Place;
use crate::leader::Common;
use crate::leader::Knowledge;
use crate::log::Log;
use crate::message::ProtocolMessage;
use crate::patience::Patience;
use crate::pause::Pause;
use crate::progress::Progress;
use crate::quorum::Tally;
use crate::trim::Trim;
use crate::waiting::Asked;
use crate::waiting::next_ctx;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::Writer;
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant};
use core::time::Duration;

/// The version of the vote record that this code writes, and the only one it reads.
pub(super) const VOTE_VERSION: u8 = 1;

/// What a replica knows in every role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Core {
    pub(super) me: NodeId,
    /// Whether its promises are lost: it answers no claim and nobody counts it.
    pub(super) non_voting: bool,
    /// Whether it was told that it reaches no majority.
    pub(super) stranded: bool,
    pub(super) timing: Timing,
    pub(super) prng: Prng,
    /// f.p (`acceptedEpoch`): nothing of an earlier epoch is served, nor this one if
    /// somebody else claims it. Its epoch never goes back.
    pub(super) promised: Ballot,
    /// f.a (`currentEpoch`): the epoch in which the log as a whole was accepted last;
    /// with it every entry is tagged anew, and none is rewritten. accepted <= promised.
    /// If they are one, the log is a prefix of the log of that epoch's leader.
    pub(super) accepted: Ballot,
    /// The write that holds `promised`.
    pub(super) promised_by: Lsn,
    /// The write that holds `accepted`. All that was accepted with it was written before.
    pub(super) accepted_by: Lsn,
    /// A non-voting replica's promise is the epoch of its checkpoint, and no record says so yet.
    pub(super) owed: bool,
    /// The newest epoch whose promise is durable. `durable_epoch` <= promised.
    pub(super) durable_epoch: u64,
    /// The highest epoch that anybody has named who refused something: a number to
    /// begin above, and no promise.
    pub(super) seen: u64,
    pub(super) patience: Patience,
    /// Writes up to here are durable.
    pub(super) durable: Lsn,
    pub(super) log: Log,
    pub(super) trim: Trim,
    /// The leader that is followed in sync has said that all up to here is committed. Zero once
    /// that is known here.
    pub(super) told: Index,
    /// The newest context of a read that went to a leader.
    pub(super) ctx: Option<u64>,
}

/// What a replica is. A field that means nothing in a role does not exist in it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Follower {
    /// Whom it follows.
    pub(super) leader: Option<NodeId>,
    /// When that leader was heard; nothing once it is forgotten.
    pub(super) heard: Option<Time>,
    /// When it claims; nothing before the first step.
    pub(super) deadline: Option<Time>,
    /// Whether that leader has said that it serves (UPTODATE).
    pub(super) up_to_date: bool,
    pub(super) asked: Asked,
}

/// A prospective leader (DSN 2011, phase 1).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Candidate {
    pub(super) phase: Phase,
    pub(super) deadline: Time,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Phase {
    /// It asks who would follow, and what they promised (CEPOCH).
    Asking {
        tally: Tally,
        /// The highest epoch that was named.
        highest: u64,
        /// The epoch that it has, if it asked for that: promises that come late still count.
        claimed: Option<Claimed>,
    },
    /// It has an epoch, and asks for the promise (NEWEPOCH). It goes on until somebody
    /// refuses: a promise that did not come yet is being written, or on its way.
    Claiming {
        claimed: Claimed,
        /// Whether a leader that hands over wants it.
        forced: bool,
    },
    /// A quorum has promised; it fetches the best of their histories.
    Pulling {
        from: NodeId,
        /// Which that is, and where it ends.
        goal: History,
        joined: BTreeMap<NodeId, History>,
    },
}

/// The answers to NEWEPOCH.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Claimed {
    pub(super) tally: Tally,
    pub(super) joined: BTreeMap<NodeId, History>,
}

/// The leader of an epoch: a quorum has promised it, and the log is the history with which the
/// epoch begins, up to its `opening`. It is `established` when a quorum has accepted that history
/// (DSN 2011, phase 3).
pub(super) type Leader = crate::leader::Leader<Peer>;

/// A leader's knowledge of another voter.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Peer {
    pub(super) progress: Progress,
    pub(super) stage: Stage,
    /// Whether it has accepted the history of this epoch and said so while it could
    /// keep promises: only then what it has on disk counts.
    pub(super) counts: bool,
}

/// How far a follower has come with its leader (DSN 2011, phases 1 to 3).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Stage {
    /// It has not promised this epoch, as far as is known.
    Unknown,
    /// Its log is made equal to the leader's history.
    Syncing {
        /// NEWLEADER is on its way behind the history, if there is one, for so long.
        told: Option<Pause>,
    },
    /// Its log is a prefix of the leader's.
    Synced,
}

impl From<Progress> for Peer {
    fn from(progress: Progress) -> Self {
        Self { progress, stage: Stage::Unknown, counts: false }
    }
}

impl AsRef<Progress> for Peer {
    fn as_ref(&self) -> &Progress {
        &self.progress
    }
}

impl AsMut<Progress> for Peer {
    fn as_mut(&mut self) -> &mut Progress {
        &mut self.progress
    }
}

impl Knowledge for Core {
    fn me(&self) -> NodeId {
        self.me
    }

    fn timing(&self) -> Timing {
        self.timing
    }

    fn log(&self) -> &Log {
        &self.log
    }

    fn trimmed(&mut self) -> (&mut Trim, &mut Log) {
        (&mut self.trim, &mut self.log)
    }

    fn next_question(&mut self, now: Time) -> u64 {
        next_ctx(now, self.promised.round, &mut self.prng, &mut self.ctx)
    }

    fn send_common(&self, to: NodeId, content: Common, out: &mut Outbox) {
        let (content, after) = match content {
            Common::ReadAsk { ctx } => (Content::ReadAsk { ctx }, Lsn::ZERO),
            Common::ReadAnswer { ctx, index } => (Content::ReadAnswer { ctx, index }, Lsn::ZERO),
            Common::HandOver => (Content::HandOver, self.promised_by),
        };
        self.send(to, content, after, out);
    }
}

impl Core {
    /// Says something about the epoch that this replica has promised to, not before
    /// the write `after` is durable.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        invariant!(I25, after <= out.lsn, "{after} is not written, {} is", out.lsn);
        let non_voting = self.non_voting && content.counts();
        out.send(
            to,
            ProtocolMessage::Zab(Message { ballot: self.promised, non_voting, content }),
            after,
        );
    }

    /// The log and the epoch that it was accepted in.
    pub(super) fn history(&self) -> History {
        History { accepted: self.accepted, last: self.log.last() }
    }

    /// Whether the log was accepted in the epoch that was promised: whatever its
    /// leader proposes follows on it.
    pub(super) fn in_sync(&self) -> bool {
        self.accepted == self.promised
    }

    /// Whether this replica's own disk says so too.
    pub(super) fn accepted_here(&self) -> bool {
        self.in_sync() && mutant!(ZabOwnSyncEarly, self.accepted_by <= self.durable, true)
    }

    /// Writes down that nothing of an earlier epoch is served any more (DSN 2011,
    /// step f.1.1). `settled`: by a leader whom a quorum has promised that epoch, so
    /// that nobody else can come to lead it: then a promise to somebody else who
    /// claimed the same epoch binds nobody any more.
    pub(super) fn promise(&mut self, ballot: Ballot, settled: bool, out: &mut Outbox) {
        let newer = ballot.round > self.promised.round;
        let moved = settled && ballot.round == self.promised.round && !self.in_sync();
        invariant!(I140, newer || moved, "{ballot} after {}", self.promised);
        self.promised = ballot;
        self.promised_by = self.write_vote(out);
    }

    /// Whether the last promise is not on disk yet: nobody is helped to another one before.
    pub(super) fn is_promising(&self) -> bool {
        mutant!(PromisesPileUp, self.promised_by > self.durable, false)
    }

    /// The log as it is now is accepted in the epoch that was promised (step f.2.1).
    /// What makes it so was written before: this write is durable after that.
    pub(super) fn accept(&mut self, out: &mut Outbox) {
        invariant!(I141, self.accepted.round < self.promised.round, "{}", self.accepted);
        self.accepted = self.promised;
        self.accepted_by = self.write_vote(out);
    }

    /// Whoever starts without this record when it is non-voting no more has lost promises.
    pub(super) fn write_owed(&mut self, out: &mut Outbox) {
        if core::mem::take(&mut self.owed) {
            self.promised_by = self.write_vote(out);
        }
    }

    fn write_vote(&self, out: &mut Outbox) -> Lsn {
        let promised = mutant!(ZabPromiseNotWritten, self.promised, self.accepted);
        let body = vote_body(promised, self.accepted).into();
        out.write(Write::Vote { ballot: self.promised, body })
    }

    /// What says that this replica has promised must not overtake that.
    pub(super) fn after_promise(&self) -> Lsn {
        mutant!(ZabAckEpochBeforeSync, self.promised_by, Lsn::ZERO)
    }

    /// What says that the log was accepted must not overtake that, nor the log.
    pub(super) fn after_accept(&self) -> Lsn {
        self.accepted_by.max(self.promised_by)
    }

    /// Whether the log has `place`, or a checkpoint what is there.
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

    /// How long a claim may take before the next one.
    pub(super) fn retry(&mut self) -> Duration {
        self.patience.draw(self.timing, &mut self.prng)
    }

    /// A time to wait, longer than `least` and up to twice that.
    pub(super) fn random(&mut self, least: Duration) -> Duration {
        self.prng.span(least, least * 2)
    }
}

pub(super) fn vote_body(promised: Ballot, accepted: Ballot) -> Vec<u8> {
    let mut body = Vec::with_capacity(33);
    body.put_u8(VOTE_VERSION);
    for ballot in [promised, accepted] {
        body.put_u64(ballot.round);
        body.put_u64(ballot.node.0);
    }
    body
}
