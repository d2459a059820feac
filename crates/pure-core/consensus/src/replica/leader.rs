//! Holds the leader state and logic that all protocols share.

use crate::contract::{InputResponse, Outbox, Timing};
use crate::election::handover::Transfer;
use crate::entry::Place;
use crate::log::Log;
use crate::members::{Change, ChangeError, Fitness, Members};
use crate::replica::peer_map::PeerMap;
use crate::replica::progress::Progress;
use crate::replica::read_index::{ReadRequester, Rounds, needs_no_round};
use crate::replica::state::{CommonMessage, Core, ProtocolState};
use base::time::earliest;
use base::{Index, NodeId, Time, invariant, mutant, sometimes};

/// A leader's state for another member.
pub(crate) trait PeerState: From<Progress> + AsRef<Progress> + AsMut<Progress> {
    /// Whether it could lead with the log that it has, once that is complete.
    fn is_in_sync(&self) -> bool {
        self.as_ref().pin().is_none()
    }

    /// Called when a heartbeat is sent.
    fn on_tick(&mut self, now: Time, timing: Timing) {
        self.as_mut().on_tick(now, timing);
    }

    /// Messages in flight on one of the connections may be lost.
    fn on_lost(&mut self, bulk: bool) {
        self.as_mut().on_lost(bulk);
    }
}

/// The state of a leader. `P` is the protocol's per-peer state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader<P> {
    /// All other voters and learners.
    pub(crate) peers: PeerMap<P>,
    /// An upper bound on what earlier leaders committed: this leader's first entry (Raft, 8, and Multi-Paxos), or the
    /// end of its inherited history (Zab). Once it is committed, the leader's commit index is current.
    pub(crate) opening: Place,
    /// Whether it may propose; under Zab not before a quorum has accepted what it inherited.
    pub(crate) established: bool,
    /// The log time at which this leadership began; `since` is the local time.
    log_time: u64,
    since: Time,
    pub(crate) rounds: Rounds,
    /// Proposals are rejected during a transfer.
    pub(crate) transfer: Option<Transfer>,
    /// The index of the membership that `peers` reflects, and whether it was committed then.
    synced_members: (Index, bool),
}

impl<P: PeerState> Leader<P> {
    /// A leader that begins `now`, at the log time `log_time`.
    pub(crate) fn new(
        peers: PeerMap<P>,
        opening: Place,
        established: bool,
        log_time: u64,
        now: Time,
    ) -> Self {
        Self {
            peers,
            opening,
            established,
            log_time,
            since: now,
            rounds: Rounds::default(),
            transfer: None,
            synced_members: (Index::ZERO, false),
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

    /// The log time for the entry after one with the time `before`. It never decreases, whatever the nodes' clocks
    /// show.
    pub(crate) fn log_time(&self, now: Time, before: u64) -> u64 {
        before.max(self.log_time.saturating_add(now.millis_since(self.since)))
    }

    /// The earlier of the check-quorum and transfer deadlines.
    pub(crate) fn deadline(&self, core: &Core<impl ProtocolState>) -> Option<Time> {
        let transfer = self.transfer.as_ref().map(|transfer| transfer.deadline);
        earliest(self.quorum_deadline(core), transfer)
    }

    /// The time at which a quorum will have been silent for an election timeout. The leader always counts itself, so
    /// a single voter has no deadline.
    pub(crate) fn quorum_deadline(&self, core: &Core<impl ProtocolState>) -> Option<Time> {
        let forever = Time(u64::MAX);
        let heard = |id| self.peers.get(&id).map_or(forever, |it| it.as_ref().acks().heard);
        let heard = core.members().reached(heard);
        (heard < forever).then(|| heard + core.timing.election)
    }

    /// The members that a change leads to, if it may be made now.
    pub(crate) fn changed(
        &self,
        now: Time,
        core: &Core<impl ProtocolState>,
        change: Change,
    ) -> Result<Members, ChangeError> {
        let last = core.newest_place().index;
        let log = &core.log;
        let own = |id| Fitness { live: id == core.me, matched: last, keeps_up: true };
        let fitness = |id| self.peers.fitness(id, now, core.timing).unwrap_or_else(|| own(id));
        core.named().changed(change, log.commit(), self.serves(log), fitness)
    }

    /// Updates `peers` after a membership change.
    pub(crate) fn sync_peers(&mut self, now: Time, core: &Core<impl ProtocolState>) {
        let since = core.named().since;
        let named = (since, since <= core.log.commit());
        if self.synced_members != named {
            self.synced_members = named;
            let next = core.newest_place().index.next();
            self.peers.sync_peers(&core.peers(), || Progress::new(next, now).into());
        }
    }

    /// Handles a read. `follower` is the requester, if it counts towards a quorum.
    pub(crate) fn read(
        &mut self,
        reader: ReadRequester,
        follower: Option<NodeId>,
        core: &Core<impl ProtocolState>,
        out: &mut Outbox,
    ) {
        let barred = !self.serves(&core.log);
        let confirmed = !barred && needs_no_round(core.members(), core.me, follower);
        if mutant!(ReadWithoutQuorum, confirmed, true) {
            return answer(reader, core.log.commit(), core, out);
        }
        if barred {
            sometimes!(ReadWaitedForBarrier);
        }
        self.rounds.wait(reader, out);
    }

    /// Starts a round for all waiting reads, if one is due. Earlier leaders committed nothing above `opening`, so it
    /// is the read index until it is committed. Returns whether heartbeats must be sent.
    pub(crate) fn begin_round(
        &mut self,
        now: Time,
        core: &Core<impl ProtocolState>,
        out: &mut Outbox,
    ) -> bool {
        let commit = core.log.commit();
        let index = mutant!(ReadBeforeFirstCommit, commit.max(self.opening.index), commit);
        let may = mutant!(ReadBeforeFirstCommit, self.established, true);
        let begun = may && self.rounds.begin(now, index);
        self.end_rounds(core, out);
        begun && self.rounds.any()
    }

    /// Answers the readers of all rounds that a majority has answered, once this leader knows
    /// what is committed.
    pub(crate) fn end_rounds(&mut self, core: &Core<impl ProtocolState>, out: &mut Outbox) {
        let barred = mutant!(ReadBeforeFirstCommit, !self.serves(&core.log), false);
        if barred {
            return;
        }
        let opening = self.opening.index;
        self.rounds.end_answered(core.members(), &self.peers, |reader, index| {
            invariant!(I26, opening <= index, "before {opening}");
            answer(reader, index, core, out);
        });
    }

    /// Starts a transfer to `to`, or to the most up-to-date live follower. Returns whether there is a valid target.
    pub(crate) fn hand_over_to(
        &mut self,
        now: Time,
        to: Option<NodeId>,
        core: &Core<impl ProtocolState>,
    ) -> bool {
        let votes = |to: &NodeId| core.members().votes(*to);
        let able = |id: NodeId, it: &P| votes(&id) && it.is_in_sync();
        let to = to.or_else(|| self.peers.best_placed(now, core.timing, able));
        let target = to.filter(votes).and_then(|to| Some((to, self.peers.get(&to)?.as_ref())));
        let able = |it: &Progress| it.may_lead(now, core.timing) && it.lag().is_short(now);
        let target = target.filter(|(_, it)| able(it));
        let transfer = target.map(|(to, it)| Transfer::new(to, now, core.timing, it.lag()));
        self.transfer = transfer;
        self.transfer.is_some()
    }

    /// Ends a turn: asks the transfer target to campaign once it has the whole log.
    pub(crate) fn end_turn(
        &mut self,
        now: Time,
        core: &Core<impl ProtocolState>,
        out: &mut Outbox,
    ) {
        let last = core.newest_place().index;
        self.peers.values_mut().for_each(|peer| peer.as_mut().sample_lag(now, last));
        let Some(transfer) = &mut self.transfer else { return };
        let to = transfer.to;
        let target = self.peers.get(&to);
        // A target that campaigns is silent until its promise is durable. A silent one that lacks entries is down, or
        // its disk hangs.
        let keeps_up = |it: &Progress| it.lag().is_short(now);
        let live =
            target.map(P::as_ref).is_some_and(|it| it.may_lead(now, core.timing) && keeps_up(it));
        let matched = self.peers.matched(to).filter(|matched| live || *matched == last);
        let in_sync = target.is_some_and(P::is_in_sync);
        if (matched.is_none() || in_sync) && transfer.is_due(matched, last) {
            core.send_common(to, CommonMessage::HandOver, out);
        }
    }

    /// The replication progress of another member.
    pub(crate) fn progress(&mut self, peer: NodeId) -> Option<&mut Progress> {
        self.peers.get_mut(&peer).map(P::as_mut)
    }

    /// The connection to a peer was opened or closed.
    pub(crate) fn on_link(&mut self, peer: NodeId, up: bool) {
        if let Some(progress) = self.progress(peer) {
            progress.on_link(up);
        }
    }

    /// Messages in flight to the peer may be lost.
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

fn answer(reader: ReadRequester, index: Index, core: &Core<impl ProtocolState>, out: &mut Outbox) {
    match reader {
        ReadRequester::Local(id) => out.responses.push(InputResponse::ReadAt { id, index }),
        ReadRequester::Peer(peer, ctx) => {
            core.send_common(peer, CommonMessage::ReadResponse { ctx, index }, out)
        }
    }
}
