//! How long whoever stands for leader waits before it asks again, and how long others give it way.
//! That is counted from when a promise is on disk, for nobody hears of it earlier, and doubles with
//! each time that was in vain: what the others write or where they are may take longer than any guess.

use crate::contract::{Outbox, Timing};
use base::prng::Prng;
use base::{Index, Lsn, NodeId, Time, mutant};
use core::time::Duration;

/// So many times the wait doubles.
const DOUBLINGS_MAX: u32 = 3;

/// A candidate asks again every heartbeat or two, so this is the time of about two elections.
const REFUSALS_MAX: u8 = 16;

/// A disk that took longer than this for a promise hung, and says nothing of the others.
const SYNC_MAX: Duration = Duration::from_secs(5);

/// What a replica without a leader remembers of elections.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Patience {
    /// How often one came to nothing.
    vain: u32,
    /// When the promise was written that is not on disk yet: this replica's own, for which it asks
    /// others, or one to another replica.
    written: Option<Time>,
    way: Option<Way>,
    /// How often a candidate was refused because this replica has much more of the log.
    refusals: u8,
    /// Another replica is being elected, and a higher ballot would undo that.
    pub(crate) defers: bool,
}

/// Somebody who may be elected, and gets time for that.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Way {
    to: NodeId,
    until: Time,
    /// Whether it has this replica's promise; else only its consent.
    promised: bool,
    /// The first entry of the newest part of that promise.
    part: Index,
}

impl Patience {
    /// How long an election may take: by chance, so that two who stand do not meet again.
    pub(crate) fn draw(self, timing: Timing, prng: &mut Prng) -> Duration {
        let (least, most) = (timing.heartbeat * 2, timing.election.max(timing.heartbeat * 3));
        prng.span(least, most) * (1 << self.vain)
    }

    /// This replica's promise is written.
    pub(crate) const fn on_written(&mut self, now: Time) {
        self.written = Some(now);
    }

    /// It is on disk: how much longer than usual others may take for theirs, by how long that was.
    pub(crate) fn slack(&mut self, now: Time) -> Duration {
        self.written.take().map_or(Duration::ZERO, |written| now.since(written).min(SYNC_MAX) * 2)
    }

    /// Time is over, and nobody leads.
    pub(crate) fn on_vain(&mut self) {
        self.vain = (self.vain + 1).min(DOUBLINGS_MAX);
    }

    /// Somebody leads. That election is over, so a vote for it that is still being written earns it no more time.
    pub(crate) const fn on_leader(&mut self) {
        (self.vain, self.written, self.way, self.refusals) = (0, None, None, 0);
    }

    /// Counts the refusal of a candidate that lacks much of this log. Returns false if there were too many: this
    /// replica has not won meanwhile, and may be unable to.
    pub(crate) const fn refuse_lagging(&mut self) -> bool {
        self.refusals = self.refusals.saturating_add(1);
        self.refusals <= REFUSALS_MAX
    }

    /// `to` would get this replica's promise, and may get others': this one does not stand before
    /// `until`. Only once, for others may not hear it. Says whether it is so now.
    pub(crate) fn give_way(&mut self, to: NodeId, until: Time) -> bool {
        let news = self.way.is_none_or(|way| way.to != to);
        if news {
            self.way = Some(Way { to, until, promised: false, part: Index::ZERO });
        }
        news
    }

    /// A promise to `to` is on this disk: if others' are as well, all will hear of that soon.
    pub(crate) const fn on_promised(&mut self, to: NodeId, until: Time) {
        self.way = Some(Way { to, until, promised: true, part: Index::ZERO });
    }

    /// Whether the part of the promise to `to` that begins at `part` is a new one, so that its election
    /// is under way and gets more time. Whoever asks for the same one again may never have it.
    pub(crate) fn is_new_part(&mut self, to: NodeId, part: Index) -> bool {
        let way = self.way.as_mut().filter(|way| way.promised && way.to == to && way.part < part);
        mutant!(PartsGiveNoTime, way.map(|way| way.part = part).is_some(), false)
    }

    /// Whoever has this replica's promise has time until then.
    pub(crate) const fn give_time(&mut self, until: Time) {
        if let Some(way) = &mut self.way {
            way.until = until;
        }
    }

    /// Somebody has refused this replica, or the link to whom it gave way is closed.
    pub(crate) fn end_way(&mut self, to: NodeId) -> bool {
        self.way.take_if(|way| way.to == to).is_some()
    }

    /// Whether somebody else has time to be elected.
    pub(crate) fn gives_way(self, now: Time) -> bool {
        self.way.is_some_and(|way| now < way.until)
    }

    /// Whether `from` gets no consent, for another one has a promise and time to win by it.
    pub(crate) fn is_bound(self, now: Time, from: NodeId) -> bool {
        self.way.is_some_and(|way| way.promised && way.to != from && now < way.until)
    }
}

/// Up to where a follower answers that it has the log on its disk, which holds `matched`, and after
/// which write. While its `promise` is being written nothing counts; that it is there is said at once
/// all the same, or a new leader would give up. Only the answer to the first that it hears waits, for
/// the leader to go on from there.
pub(crate) fn confirm(promise: Lsn, durable: Lsn, matched: Index, out: &Outbox) -> (Index, Lsn) {
    let busy = promise > durable && out.writes.is_empty();
    if mutant!(SilentWhileWriting, busy, false) {
        (Index::ZERO, Lsn::ZERO)
    } else {
        (matched, promise)
    }
}
