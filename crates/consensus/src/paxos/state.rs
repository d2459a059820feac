//! What a replica knows: as acceptor and learner in every role, and as proposer
//! only in some.

use super::found::Found;
use super::message::{Accepted, Content, Message};
use super::window::{Slot, Window};
use crate::contract::{Outbox, Timing, Write};
use crate::entry::{Entry, Place};
use crate::leader::Common;
use crate::leader::Knowledge;
use crate::log::Log;
use crate::members::{Members, Named};
use crate::message::ProtocolMessage;
use crate::patience::Patience;
use crate::progress::Progress;
use crate::quorum::Tally;
use crate::trim::Trim;
use crate::waiting::Asked;
use crate::waiting::next_ctx;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::Writer;
use base::limits::UNCOMMITTED_BYTES_MAX;
use base::limits::WINDOW_SLOTS_MAX;
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId, Time, invariant, mutant, sometimes};
use core::time::Duration;

/// The version of the promise record that this code writes, and the only one it reads.
pub(super) const PROMISE_VERSION: u8 = 1;

/// What a replica knows in every role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Core {
    pub(super) me: NodeId,
    /// Whether its promises are lost: it promises nobody and nobody counts it.
    pub(super) non_voting: bool,
    /// Whether it was told that it reaches no majority.
    pub(super) stranded: bool,
    pub(super) timing: Timing,
    pub(super) prng: Prng,
    /// The acceptor's promise: nothing lower is served. Never goes back.
    pub(super) promised: Ballot,
    /// The write that holds it, and whether any such write is durable.
    pub(super) promise: Lsn,
    pub(super) kept: bool,
    /// The highest round that anybody named: the next ballot is above it. Hearsay,
    /// hence no promise.
    pub(super) seen: u64,
    /// Whether the owner of the promised ballot was seen to be past its prepare.
    pub(super) led: bool,
    pub(super) patience: Patience,
    /// Writes up to here are durable.
    pub(super) durable: Lsn,
    /// The newest write of an entry or a checkpoint.
    pub(super) written: Lsn,
    /// The learner's log: all of it is chosen.
    pub(super) log: Log,
    /// What the acceptor has accepted above that.
    pub(super) window: Window,
    /// Everything up to here is chosen or was accepted under the promised ballot.
    /// commit <= held <= end of the window.
    pub(super) held: Index,
    /// The same on this disk, as far as was looked. Never above `held`.
    pub(super) sound: Index,
    /// A leader has said that all up to here is chosen. Zero once that is known here.
    pub(super) told: Index,
    /// The log does not say that it begins at the checkpoint: a record is owed.
    pub(super) stale: bool,
    /// A non-voting replica's promise is that of its checkpoint, and no record says so yet.
    pub(super) owed: bool,
    pub(super) trim: Trim,
    /// The newest context of a read that went to a leader.
    pub(super) ctx: Option<u64>,
}

/// What a replica is beside acceptor and learner.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Follower(Follower),
    Canvasser(Canvasser),
    Proposer(Proposer),
    Leader(Leader),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Follower {
    /// Whom it follows.
    pub(super) leader: Option<NodeId>,
    /// When that leader was heard; nothing once it is forgotten.
    pub(super) heard: Option<Time>,
    /// When it stands for leader; nothing before the first step.
    pub(super) deadline: Option<Time>,
    pub(super) asked: Asked,
}

/// One who asks whether a prepare would be answered.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Canvasser {
    /// The ballot that it would prepare.
    pub(super) ballot: Ballot,
    pub(super) tally: Tally,
    pub(super) deadline: Time,
}

/// One who has asked for promises of its ballot, and gathers what was accepted. It stays one
/// until somebody names a higher ballot: a promise that did not come yet is being written, or
/// on its way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Proposer {
    /// What the others have said so far.
    pub(super) promises: BTreeMap<NodeId, PromiseProgress>,
    /// Whether its own promise is on its disk.
    pub(super) own: bool,
    /// What it and they have accepted.
    pub(super) found: Found,
    pub(super) forced: bool,
    pub(super) deadline: Time,
}

/// How far the promise of one acceptor has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PromiseProgress {
    /// The next part begins here.
    pub(super) next: Index,
    /// What it knows to be chosen.
    pub(super) commit: Index,
    /// Whether it has said all.
    pub(super) done: bool,
}

/// One part of an acceptor's promise.
pub(super) struct Part {
    pub(super) from: Index,
    pub(super) upto: Index,
    pub(super) last: Index,
    pub(super) commit: Index,
    pub(super) slots: Vec<Accepted>,
}

/// A leader, whose first entry is above everything that it inherited: once that is chosen, so is
/// all of this.
pub(super) type Leader = crate::leader::Leader<Peer>;

/// A leader's knowledge of one acceptor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Peer {
    pub(super) progress: Progress,
    /// What it has accepted beyond a gap, if that counts.
    pub(super) beyond: Vec<(Index, Index)>,
}

impl From<Progress> for Peer {
    fn from(progress: Progress) -> Self {
        Self { progress, beyond: Vec::new() }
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

impl crate::leader::Peer for Peer {}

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
            Common::HandOver => (Content::TakeOver, self.promise),
        };
        self.send(to, content, after, out);
    }

    /// In the log, or above it.
    fn named(&self) -> Named<'_> {
        let roster = self.log.roster();
        let open = self.window.named().map(|(since, members)| Named { members, since });
        open.unwrap_or(Named { members: roster.newest(), since: roster.since() })
    }

    fn newest_place(&self) -> Place {
        Place { ballot: self.promised, index: self.end() }
    }

    fn may_lead(&self) -> bool {
        self.log.roster().votes_since(self.log.commit(), self.me)
            || self.window.all_named().any(|members| members.votes(self.me))
    }

    fn peers(&self) -> Vec<NodeId> {
        let mut all = self.log.roster().all_since(self.log.commit());
        all.extend(self.window.all_named().flat_map(Members::all));
        all.retain(|id| *id != self.me);
        all.sort_unstable();
        all.dedup();
        all
    }

    fn is_full(&self, bytes: usize) -> bool {
        let open = self.end().0 - self.log.commit().0;
        open >= WINDOW_SLOTS_MAX || self.window.bytes() + bytes > UNCOMMITTED_BYTES_MAX
    }
}

impl Core {
    /// Sends what must not overtake the write `after`, about the promised ballot.
    pub(super) fn send(&self, to: NodeId, content: Content, after: Lsn, out: &mut Outbox) {
        self.send_in(self.promised, to, content, after, out);
    }

    /// The same about another ballot.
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

    /// Promises a ballot: nothing lower is served from now on. What was accepted
    /// under lower ones stays; nothing of it is held under this one, but for what is
    /// chosen. How far that is, is written down too: the owner of the ballot will
    /// count on it, and it will not come again under this ballot.
    pub(super) fn promise(&mut self, ballot: Ballot, out: &mut Outbox) {
        invariant!(I130, ballot > self.promised, "{ballot} after {}", self.promised);
        let before = core::mem::replace(&mut self.promised, ballot);
        self.seen = self.seen.max(ballot.round);
        self.led = false;
        let chosen = self.log.commit();
        self.held = mutant!(HeldUnderTheNext, chosen, self.held);
        self.sound = chosen;
        let written = mutant!(PaxosPromiseNotWritten, ballot, before);
        let body = promise_body(written, chosen).into();
        self.promise = out.write(Write::Vote { ballot, body });
    }

    /// Whether the last promise is not on disk yet: nobody is helped to another one before.
    pub(super) fn is_promising(&self) -> bool {
        mutant!(PromisesPileUp, self.promise > self.durable, false)
    }

    /// Writes what a replica owes its disk since it was opened.
    pub(super) fn write_owed(&mut self, out: &mut Outbox) {
        if core::mem::take(&mut self.owed) {
            let (ballot, chosen) = (self.promised, self.log.commit());
            let body = promise_body(ballot, chosen).into();
            self.promise = out.write(Write::Vote { ballot, body });
        }
        if core::mem::take(&mut self.stale) {
            self.written = out.write(Write::Restore { place: self.log.base(), keep: true });
        }
    }

    /// The lowest ballot of this node above all that it knows of. Rounds are dealt
    /// out in turn, so a round alone names its owner, unless members change meanwhile.
    pub(super) fn next_ballot(&self) -> Ballot {
        let all = self.members().voters();
        let voters = all.len().max(1) as u64;
        let mine = all.iter().position(|voter| *voter == self.me).unwrap_or(0) as u64;
        let least = self.seen.max(self.promised.round) + 1;
        let ahead = (mine + voters - least % voters) % voters;
        Ballot::new(least + ahead, self.me)
    }

    /// The last index of which this replica has anything.
    pub(super) fn end(&self) -> Index {
        self.window.end().max(self.log.commit())
    }

    /// The entry at `index`, chosen or accepted, if it is in memory.
    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.entry(index).or_else(|| self.window.get(index).map(|slot| &slot.entry))
    }

    /// Accepts `entry` under the promised ballot (phase 2b): on disk before anybody
    /// is told. What is accepted under it already is the same. An entry that stands here
    /// from an earlier ballot is not written a second time: that it is accepted once more
    /// is a few bytes for a whole row, or a slow disk would be busy with what it has.
    pub(super) fn accept(&mut self, entry: Entry, out: &mut Outbox) {
        let (index, accepted) = (entry.index, self.promised);
        invariant!(I131, entry.ballot <= accepted, "{} under {accepted}", entry.ballot);
        let chosen = self.log.commit();
        let stands = self.window.get(index).is_some_and(|it| it.entry.ballot == entry.ballot);
        if stands {
            sometimes!(AcceptedAgain);
            let written = self.written;
            self.written =
                mutant!(AgainNotWritten, out.write_again(index, accepted, chosen), written);
            self.window.accept_again(index, accepted, self.written);
        } else {
            self.written = out.write(Write::Slot { entry: entry.clone(), accepted, chosen });
            self.window.put(Slot { entry, accepted, lsn: self.written });
        }
        if index == self.held.next() {
            self.held = index;
            if self.window.end() > index {
                self.hold();
            }
        }
    }

    /// What is held goes on as far as there is no gap.
    pub(super) fn hold(&mut self) {
        let here = |slot: &Slot| slot.accepted == self.promised;
        while self.window.get(self.held.next()).is_some_and(here) {
            self.held = self.held.next();
        }
    }

    /// Everything up to `index` is chosen, with the entries that stand here.
    pub(super) fn learn(&mut self, index: Index, out: &mut Outbox) {
        while self.log.last().index < index {
            let Some(Slot { entry, lsn, .. }) = self.window.pop() else {
                invariant!(I132, false, "{index} is chosen, {} is here", self.log.last().index);
                return;
            };
            self.log.learn(entry, Some(lsn).filter(|lsn| *lsn > self.durable));
        }
        self.log.commit_to(index, out);
        let commit = self.log.commit();
        self.sound = self.sound.max(commit);
        if self.held < commit {
            self.held = commit;
            self.hold();
        }
    }

    /// Up to where everything is chosen or accepted under the promised ballot, and
    /// on this disk.
    pub(super) fn sound(&mut self) -> Index {
        let sound = self.sound_now();
        if sound > self.log.commit() {
            self.sound = sound;
        }
        sound
    }

    /// The same, and it is not remembered how far that was looked at.
    pub(super) fn sound_now(&self) -> Index {
        if self.log.durable() < self.log.commit() {
            return self.log.durable();
        }
        let durable = |slot: &Slot| slot.lsn <= self.durable;
        let mut sound = self.sound;
        while sound < self.held && self.window.get(sound.next()).is_some_and(durable) {
            sound = sound.next();
        }
        sound
    }

    /// How long a prepare may take before it is asked for again.
    pub(super) fn retry(&mut self) -> Duration {
        self.patience.draw(self.timing, &mut self.prng)
    }

    /// A time to wait, longer than `least` and up to twice that.
    pub(super) fn random(&mut self, least: Duration) -> Duration {
        self.prng.span(least, least * 2)
    }
}

pub(super) fn promise_body(ballot: Ballot, chosen: Index) -> Vec<u8> {
    let mut body = Vec::with_capacity(25);
    body.put_u8(PROMISE_VERSION);
    body.put_u64(ballot.round);
    body.put_u64(ballot.node.0);
    body.put_u64(chosen.0);
    body
}
