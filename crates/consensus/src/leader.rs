//! What a leader knows and owes, in every protocol, and what it needs of that for it.

use crate::contract::Timing;
use crate::contract::{Answer, Outbox};
use crate::entry::Place;
use crate::handover::Transfer;
use crate::log::Log;
use crate::members::Named;
use crate::members::{Change, ChangeError, Fitness, Members};
use crate::others::Others;
use crate::progress::Progress;
use crate::quorum::{Quorum, Tally};
use crate::trim::Trim;
use crate::waiting::{Reader, Rounds, needs_no_round};
use alloc::vec::Vec;
use base::limits::UNCOMMITTED_BYTES_MAX;
use base::time::earliest;
use base::{Index, NodeId, Time, invariant, mutant, sometimes};

/// What every protocol can say, each in its own messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Common {
    /// A follower asks for an index that answers its reads.
    ReadAsk { ctx: u64 },
    /// The answer to that.
    ReadAnswer { ctx: u64, index: Index },
    /// A leader tells another one to take its place.
    HandOver,
}

/// What a replica knows in every role.
pub(crate) trait Knowledge {
    fn me(&self) -> NodeId;
    fn timing(&self) -> Timing;
    fn log(&self) -> &Log;
    /// What may go from the log in memory, and the log.
    fn trimmed(&mut self) -> (&mut Trim, &mut Log);
    /// The name of the next question to a leader.
    fn next_question(&mut self, now: Time) -> u64;
    fn send_common(&self, to: NodeId, content: Common, out: &mut Outbox);

    /// Who takes part, by what the log names last, and where it is named.
    fn named(&self) -> Named<'_> {
        let roster = self.log().roster();
        Named { members: roster.newest(), since: roster.since() }
    }

    fn members(&self) -> &Members {
        self.named().members
    }

    /// Where the newest entry stands, committed or not.
    fn newest_place(&self) -> Place {
        self.log().last()
    }

    /// Whether this replica may come to lead: it has a vote, or had one until what is not
    /// committed yet.
    fn may_lead(&self) -> bool {
        self.log().roster().votes_since(self.log().commit(), self.me())
    }

    /// Whether the votes so far, and those that may still come from the nodes that it `reaches`, would elect it.
    fn may_win(&self, votes: &Tally, reaches: impl Fn(NodeId) -> bool) -> bool {
        let may = |id| votes.said(id).unwrap_or_else(|| id == self.me() || reaches(id));
        self.members().are_enough(Quorum::Claim, may)
    }

    /// Everybody else who takes part, or did until what is not committed yet, in ascending order.
    fn peers(&self) -> Vec<NodeId> {
        let mut all = self.log().roster().all_since(self.log().commit());
        all.retain(|id| *id != self.me());
        all
    }

    /// Whether no entry of so many bytes may be proposed now.
    fn is_full(&self, bytes: usize) -> bool {
        self.log().uncommitted_bytes() + bytes > UNCOMMITTED_BYTES_MAX
    }
}

/// A leader's knowledge of another member.
pub(crate) trait Peer: From<Progress> + AsRef<Progress> + AsMut<Progress> {
    /// Whether it could lead with the log that it has, once that is complete.
    fn is_in_sync(&self) -> bool {
        self.as_ref().pin().is_none()
    }

    /// A heartbeat leaves.
    fn on_tick(&mut self, now: Time, timing: Timing) {
        self.as_mut().on_tick(now, timing);
    }

    /// What was on its way over one of the connections may be lost.
    fn on_lost(&mut self, bulk: bool) {
        self.as_mut().on_lost(bulk);
    }
}

/// A leader's knowledge; `P` is what its protocol knows of each other member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader<P> {
    /// Everybody else who gets the log.
    pub(crate) peers: Others<P>,
    /// Everything that was committed before this leader is at most here: its first entry (Raft, 8,
    /// and Multi-Paxos), or the end of the history that it inherited (Zab). Once this is committed,
    /// the leader knows what is.
    pub(crate) opening: Place,
    /// Whether it may propose; under Zab not before a quorum has accepted what it inherited.
    pub(crate) established: bool,
    /// The log time at which this leader began, and the world's.
    clock: u64,
    since: Time,
    pub(crate) rounds: Rounds,
    /// No proposals are taken while there is one.
    pub(crate) transfer: Option<Transfer>,
    /// Where the members were named who get the log, and whether that was committed then.
    met: (Index, bool),
}

impl<P: Peer> Leader<P> {
    /// A leader that begins `now`, at the log time `clock`.
    pub(crate) fn new(
        peers: Others<P>,
        (opening, established): (Place, bool),
        clock: u64,
        now: Time,
    ) -> Self {
        Self {
            peers,
            opening,
            established,
            clock,
            since: now,
            rounds: Rounds::default(),
            transfer: None,
            met: (Index::ZERO, false),
        }
    }

    /// Whether it takes proposals.
    pub(crate) const fn proposes(&self) -> bool {
        self.established && self.transfer.is_none()
    }

    /// Whether it knows what is committed.
    pub(crate) fn serves(&self, log: &Log) -> bool {
        self.established && self.opening.index <= log.commit()
    }

    /// The log time of an entry behind one of the time `before`: it goes on, however the world's
    /// clocks stand.
    pub(crate) fn clock(&self, now: Time, before: u64) -> u64 {
        before.max(self.clock.saturating_add(now.millis_since(self.since)))
    }

    /// When something of this leader's is over.
    pub(crate) fn deadline(&self, core: &impl Knowledge) -> Option<Time> {
        let transfer = self.transfer.as_ref().map(|transfer| transfer.deadline);
        earliest(self.quorum_deadline(core), transfer)
    }

    /// When this leader has not heard a majority for an election timeout. Its own voice is always
    /// heard, so alone it has no such time.
    pub(crate) fn quorum_deadline(&self, core: &impl Knowledge) -> Option<Time> {
        let forever = Time(u64::MAX);
        let heard = |id| self.peers.get(&id).map_or(forever, |it| it.as_ref().voice().heard);
        let heard = core.members().reached(Quorum::Commit, heard);
        let some = mutant!(LeadsUnheard, heard < forever, false);
        some.then(|| heard + core.timing().election)
    }

    /// The members that a change leads to, if it may be made now.
    pub(crate) fn changed(
        &self,
        now: Time,
        core: &impl Knowledge,
        change: Change,
    ) -> Result<Members, ChangeError> {
        let (last, log) = (core.newest_place().index, core.log());
        let own = |id| Fitness { there: id == core.me(), matched: last };
        let fitness = |id| self.peers.fitness(id, now, core.timing()).unwrap_or_else(|| own(id));
        core.named().changed(change, (log.commit(), last, self.serves(log)), fitness)
    }

    /// Everybody who takes part gets the log.
    pub(crate) fn meet(&mut self, now: Time, core: &impl Knowledge) {
        let since = core.named().since;
        let named = (since, since <= core.log().commit());
        if self.met != named {
            self.met = named;
            let next = core.newest_place().index.next();
            self.peers.meet(&core.peers(), || Progress::new(next, now).into());
        }
    }

    /// A read: `follower` is the one that asks, if that counts.
    pub(crate) fn read(
        &mut self,
        reader: Reader,
        follower: Option<NodeId>,
        core: &impl Knowledge,
        out: &mut Outbox,
    ) {
        let barred = !self.serves(core.log());
        let confirmed = !barred && needs_no_round(core.members(), core.me(), follower);
        if mutant!(ReadWithoutQuorum, confirmed, true) {
            return answer(reader, core.log().commit(), core, out);
        }
        if barred {
            sometimes!(ReadWaitedForBarrier);
        }
        self.rounds.wait(reader, out);
    }

    /// Begins a round for all that wait, if it is time. What was committed before this leader is
    /// not above its opening, so that answers who comes before it is committed. Says whether the
    /// others must be asked.
    pub(crate) fn begin_round(
        &mut self,
        now: Time,
        core: &impl Knowledge,
        out: &mut Outbox,
    ) -> bool {
        let commit = core.log().commit();
        let index = mutant!(ReadBeforeOpening, commit.max(self.opening.index), commit);
        let may = mutant!(ReadBeforeOpening, self.established, true);
        let begun = may && self.rounds.begin(now, index);
        self.end_rounds(core, out);
        begun && self.rounds.any()
    }

    /// Answers the readers of all rounds that a majority has answered, once this leader knows
    /// what is committed.
    pub(crate) fn end_rounds(&mut self, core: &impl Knowledge, out: &mut Outbox) {
        let barred = mutant!(ReadBeforeOpening, !self.serves(core.log()), false);
        if barred {
            return;
        }
        let opening = self.opening.index;
        self.rounds.end_answered(core.members(), &self.peers, |reader, index| {
            invariant!(I26, opening <= index, "before {opening}");
            answer(reader, index, core, out);
        });
    }

    /// Begins to hand over to `to`, or to whoever needs least of those who are there. Says whether
    /// anybody can take over.
    pub(crate) fn hand_over_to(
        &mut self,
        now: Time,
        to: Option<NodeId>,
        core: &impl Knowledge,
    ) -> bool {
        let votes = |to: &NodeId| core.members().votes(*to);
        let able = |id: NodeId, it: &P| votes(&id) && it.is_in_sync();
        let to = to.or_else(|| self.peers.best_placed(now, core.timing(), able));
        let heir = to.filter(votes).and_then(|to| Some((to, self.peers.get(&to)?.as_ref())));
        let able = |it: &Progress| it.may_lead(now, core.timing()) && it.lag().is_short(now);
        let heir = heir.filter(|(_, it)| mutant!(SilentHeir, able(it), !it.is_non_voting()));
        let transfer = heir.map(|(to, it)| Transfer::new(to, now, core.timing(), it.lag()));
        self.transfer = transfer;
        self.transfer.is_some()
    }

    /// The end of a turn: the next leader is told to stand, as soon as it has the whole log.
    pub(crate) fn end_turn(&mut self, now: Time, core: &impl Knowledge, out: &mut Outbox) {
        let last = core.newest_place().index;
        self.peers.values_mut().for_each(|peer| peer.as_mut().look(now, last));
        let Some(transfer) = &mut self.transfer else { return };
        let to = transfer.to;
        let heir = self.peers.get(&to);
        // One that stands is silent until its promise is written; one that lacks entries is gone, or
        // its disk hangs.
        let keeps_up = |it: &Progress| mutant!(HungHeirAwaited, it.lag().is_short(now), true);
        let there =
            heir.map(P::as_ref).is_some_and(|it| it.may_lead(now, core.timing()) && keeps_up(it));
        let matched = self.peers.matched(to).filter(|matched| there || *matched == last);
        let in_sync = heir.is_some_and(P::is_in_sync);
        if (matched.is_none() || in_sync) && transfer.is_due(matched, last) {
            core.send_common(to, Common::HandOver, out);
        }
    }

    /// The connection to a peer was opened or closed.
    pub(crate) fn on_link(&mut self, peer: NodeId, up: bool) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.as_mut().on_link(up);
        }
    }

    /// What was on its way to a peer may be lost.
    pub(crate) fn on_lost(&mut self, peer: NodeId, bulk: bool) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.on_lost(bulk);
        }
    }

    /// See `Protocol::timeless`.
    pub(crate) fn timeless(&mut self, now: Time) {
        self.since = now;
        self.rounds.timeless();
        if let Some(transfer) = &mut self.transfer {
            transfer.deadline = now;
        }
        self.peers.values_mut().for_each(|peer| peer.as_mut().timeless(now));
    }
}

fn answer(reader: Reader, index: Index, core: &impl Knowledge, out: &mut Outbox) {
    match reader {
        Reader::Own(id) => out.answers.push(Answer::ReadAt { id, index }),
        Reader::Peer(peer, ctx) => core.send_common(peer, Common::ReadAnswer { ctx, index }, out),
    }
}
