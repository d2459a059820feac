//! Leader state and logic that is common to all protocols.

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

/// The leader's replication state for another member.
pub(crate) trait PeerState: From<Progress> + AsRef<Progress> + AsMut<Progress> {
    /// Returns true if the peer will be able to lead once it has received the rest of the log.
    fn is_in_sync(&self) -> bool {
        self.as_ref().pin().is_none()
    }

    /// Called when a heartbeat is sent.
    fn on_tick(&mut self, now: Time, timing: Timing) {
        self.as_mut().on_tick(now, timing);
    }

    /// Called when messages in flight on one of the peer's connections may have been lost.
    fn on_lost(&mut self, bulk: bool) {
        self.as_mut().on_lost(bulk);
    }
}

/// The state of a leader. `P` is the protocol's per-peer state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader<P> {
    /// The replication state of every other voter and learner.
    pub(crate) peers: PeerMap<P>,
    /// An upper bound on what earlier leaders can have committed. Under Raft (section 8) and
    /// Multi-Paxos, this is the leader's first entry. Under Zab, it is the end of the inherited
    /// history. Once this position is committed, the leader's commit index is up to date.
    pub(crate) opening: Place,
    /// True if the leader may append entries. Under Zab, this requires a quorum to have accepted
    /// the inherited history.
    pub(crate) established: bool,
    /// The log time at which this leadership began. `since` is the local time of the same moment.
    log_time: u64,
    since: Time,
    pub(crate) rounds: Rounds,
    /// The leadership transfer in progress, if any. Proposals are rejected while this is set.
    pub(crate) transfer: Option<Transfer>,
    /// The index of the membership that `peers` was last built from, and whether it was committed
    /// at that time.
    synced_members: (Index, bool),
}

impl<P: PeerState> Leader<P> {
    /// Creates the state for a leadership that begins at local time `now` and log time `log_time`.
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

    /// Returns true if the leader is accepting proposals.
    pub(crate) const fn proposes(&self) -> bool {
        self.established && self.transfer.is_none()
    }

    /// Returns true if all inherited entries are committed, so that the leader's commit index is up
    /// to date.
    pub(crate) fn serves(&self, log: &Log) -> bool {
        self.established && self.opening.index <= log.commit()
    }

    /// Asserts that no leadership transfer is in progress. The transferee must catch up with the
    /// leader's log, so the log must not grow in the meantime.
    pub(crate) fn assert_may_append(&self) {
        base::invariant!(
            I106,
            self.transfer.is_none(),
            "appended an entry during a leadership transfer"
        );
    }

    /// Returns the log time for a new entry, given the log time `before` of the preceding entry.
    /// Log time never decreases, even if the nodes' clocks disagree.
    pub(crate) fn log_time(&self, now: Time, before: u64) -> u64 {
        before.max(self.log_time.saturating_add(now.millis_since(self.since)))
    }

    /// Returns the check-quorum deadline or the transfer deadline, whichever is earlier.
    pub(crate) fn deadline(&self, core: &Core<impl ProtocolState>) -> Option<Time> {
        let transfer = self.transfer.as_ref().map(|transfer| transfer.deadline);
        earliest(self.quorum_deadline(core), transfer)
    }

    /// Returns the time at which the leader must step down unless it hears from a quorum. The
    /// leader always counts itself, so a sole voter has no deadline.
    pub(crate) fn quorum_deadline(&self, core: &Core<impl ProtocolState>) -> Option<Time> {
        let forever = Time(u64::MAX);
        let heard = |id| self.peers.get(&id).map_or(forever, |it| it.as_ref().acks().heard);
        let heard = core.members().reached(heard);
        (heard < forever).then(|| heard + core.timing.election)
    }

    /// Returns the membership that would result from `change`, or the reason why the change is not
    /// allowed now.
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

    /// Handles a read index request. `follower` is the requesting replica, if it counts toward a
    /// quorum.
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
            return respond(reader, core.log.commit(), core, out);
        }
        if barred {
            sometimes!(ReadWaitedForBarrier);
        }
        self.rounds.wait(reader, out);
    }

    /// Starts a confirmation round for the waiting reads, if one is due. Returns true if heartbeats
    /// must be sent.
    ///
    /// The read index is never below `opening`, because earlier leaders may have committed anything
    /// up to that position.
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

    /// Responds to the reads in every round that a quorum has confirmed. Does nothing until the
    /// inherited entries are committed.
    pub(crate) fn end_rounds(&mut self, core: &Core<impl ProtocolState>, out: &mut Outbox) {
        let barred = mutant!(ReadBeforeFirstCommit, !self.serves(&core.log), false);
        if barred {
            return;
        }
        let opening = self.opening.index;
        self.rounds.end_responded(core.members(), &self.peers, |reader, index| {
            invariant!(
                I26,
                opening <= index,
                "read index is below the leader's opening index {opening}"
            );
            respond(reader, index, core, out);
        });
    }

    /// Starts a leadership transfer to `to`, or to the most up-to-date live follower if `to` is
    /// `None`. Returns false if there is no suitable transferee.
    pub(crate) fn transfer_leadership_to(
        &mut self,
        now: Time,
        to: Option<NodeId>,
        core: &Core<impl ProtocolState>,
    ) -> bool {
        let votes = |to: &NodeId| core.members().votes(*to);
        let able = |id: NodeId, it: &P| votes(&id) && it.is_in_sync();
        let to = to.or_else(|| self.peers.best_transferee(now, core.timing, able));
        let target = to.filter(votes).and_then(|to| Some((to, self.peers.get(&to)?.as_ref())));
        let able = |it: &Progress| it.may_lead(now, core.timing) && it.lag().is_short(now);
        let target = target.filter(|(_, it)| able(it));
        let transfer = target.map(|(to, it)| Transfer::new(to, now, core.timing, it.lag()));
        self.transfer = transfer;
        self.transfer.is_some()
    }

    /// Samples the followers' lag at the end of a turn, and tells the transferee to campaign if it
    /// has the entire log.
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
        // A transferee that is campaigning does not respond until its promise is durable, so being
        // unresponsive is fine if it has the entire log. If it is still missing entries, it is down
        // or its disk is hung.
        let keeps_up = |it: &Progress| it.lag().is_short(now);
        let live =
            target.map(P::as_ref).is_some_and(|it| it.may_lead(now, core.timing) && keeps_up(it));
        let matched = self.peers.matched(to).filter(|matched| live || *matched == last);
        let in_sync = target.is_some_and(P::is_in_sync);
        if (matched.is_none() || in_sync) && transfer.is_due(matched, last) {
            core.send_common(to, CommonMessage::TransferLeadership, out);
        }
    }

    /// Returns the replication progress of `peer`.
    pub(crate) fn progress(&mut self, peer: NodeId) -> Option<&mut Progress> {
        self.peers.get_mut(&peer).map(P::as_mut)
    }

    /// Records that the connection to `peer` was opened or closed.
    pub(crate) fn on_link(&mut self, peer: NodeId, up: bool) {
        if let Some(progress) = self.progress(peer) {
            progress.on_link(up);
        }
    }

    /// Records that messages in flight to `peer` may have been lost.
    pub(crate) fn on_lost(&mut self, peer: NodeId, bulk: bool) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.on_lost(bulk);
        }
    }

    /// See `Protocol::normalize_timing`.
    pub(crate) fn normalize_timing(&mut self, now: Time) {
        self.since = now;
        self.rounds.normalize_timing();
        if let Some(transfer) = &mut self.transfer {
            transfer.deadline = now;
        }
        self.peers.values_mut().for_each(|peer| peer.as_mut().normalize_timing(now));
    }
}

fn respond(reader: ReadRequester, index: Index, core: &Core<impl ProtocolState>, out: &mut Outbox) {
    match reader {
        ReadRequester::Local(id) => out.responses.push(InputResponse::ReadAt { id, index }),
        ReadRequester::Peer(peer, ctx) => {
            core.send_common(peer, CommonMessage::ReadResponse { ctx, index }, out)
        }
    }
}
