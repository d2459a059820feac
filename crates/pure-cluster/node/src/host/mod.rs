//! The replicas of a lane, and the disk, network and request table that they share.
//!
//! With a log and connections for each group, syncs and frames would multiply with the shards. So a replica owns
//! neither: the host lends them for one call, and writes the records of all groups together. It releases messages, and
//! tells replicas that their writes are durable, only up to the LSN that the log has confirmed (I71, I76).
//!
//! It may use `replica` and the folders below it.

mod backlog;
mod defrag;
pub(crate) mod factory;
pub(crate) mod groups;
pub(crate) mod leaders;
mod load;
pub(crate) mod quota;
pub(crate) mod space;
mod status;

use crate::disk::loads::Loads;
use crate::disk::space::DiskSpace;
use crate::disk::stall::Stall;
use crate::disk::values::ValueLoader;
use crate::event::{
    Action, Delays, Halt, KeyspaceLoad, Load, Note, Progress, Request, Served, StartStatus,
};
use crate::host::factory::Factory;
use crate::host::groups::{Groups, Selection};
use crate::host::load::LoadMeter;
use crate::host::quota::Quotas;
use crate::peer::addresses::Peers;
use crate::peer::connectivity::Connectivity;
use crate::peer::heartbeat::{DefaultLead, DiskHealth, GroupHeartbeat, NodeHeartbeat};
use crate::peer::outgoing::Outgoing;
use crate::peer::round_trip::RoundTrips;
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use crate::replica::turn::{TurnContext, VoteProgress};
use crate::request::admission::Requests;
use crate::state::budget::TurnBudget;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::Index;
use base::consistency::Freshness;
use base::prng::Prng;
use base::{GroupId, KeyspaceId, Lsn, NodeId, RequestId, Time};
use consensus::coordinator::lately;
use consensus::entry::Place;
use core::time::Duration;
use journal::disk::DiskDone;
use journal::wal::Wal;
use metadata::keyspace::Keyspace;
use metadata::member::Role;
use metadata::state::{LocalNode, Metadata};
use metadata::users::Users;
use model::Version;
use model::machine::entry::is_conclusion;
use model::machine::rebuild::{RebuildState, ShardPhase};

/// Runs replicas. It knows nothing of routing, authorization or placement: those are its callers.
#[derive(Debug)]
pub(crate) struct ReplicaHost {
    /// This node's identity and addresses.
    pub(crate) own: LocalNode,
    pub(crate) start_status: StartStatus,
    /// The cluster version as of the last [`Self::follow_metadata`]. The true one is never lower.
    pub(crate) version: Version,
    pub(crate) groups: Groups,
    pub(crate) factory: Factory,
    pub(crate) wal: Wal,
    /// I76: only what the log has confirmed as durable. Every acknowledgement relies on it.
    durable: Lsn,
    /// Which disks are full.
    pub(crate) space: DiskSpace,
    /// What each shard may hold.
    pub(crate) quotas: Quotas,
    /// Which disks have stalled.
    pub(crate) stall: Stall,
    /// Checkpoint chunks to read for other nodes.
    pub(crate) loads: Loads,
    /// Reads and caches large values.
    pub(crate) values: ValueLoader,
    pub(crate) peers: Peers,
    pub(crate) connectivity: Connectivity,
    pub(crate) round_trips: RoundTrips,
    pub(crate) outgoing: Outgoing,
    pub(crate) requests: Requests,
    /// The work that each keyspace may still do in this turn.
    pub(crate) budget: TurnBudget,
    pub(crate) meter: LoadMeter,
    pub(crate) delays: Delays,
    pub(crate) votes: VoteProgress,
    /// The role for which this member has all its votes; `None` while it lacks one, or cannot tell.
    pub(crate) ready_as: Option<Role>,
    pub(crate) leaders: leaders::Leaders,
    status: status::StatusTracker,
    /// The admitted requests that wait for the end of a defragmentation.
    defrag_requests: Vec<RequestId>,
    /// For each group, the highest index that this process has shown to clients other than from a present replica.
    shown: BTreeMap<GroupId, Index>,
    pub(crate) prng: Prng,
    /// Set when the lane must stop.
    pub(crate) halt: Option<Halt>,
}

/// What writes and reads the data directory.
pub(crate) struct HostDisk {
    pub(crate) wal: Wal,
    pub(crate) values: ValueLoader,
}

impl ReplicaHost {
    pub(crate) fn new(
        own: LocalNode,
        groups: Groups,
        factory: Factory,
        HostDisk { wal, values }: HostDisk,
        request_timeout: Duration,
        mut prng: Prng,
        now: Time,
    ) -> Self {
        let timing = factory.timing;
        Self {
            peers: Peers::default(),
            own,
            start_status: StartStatus::default(),
            version: Version::V1,
            groups,
            factory,
            durable: wal.durable(),
            wal,
            space: DiskSpace::new(factory.space.reserve_bytes, timing.election),
            quotas: Quotas::new(factory.space),
            stall: Stall::new(timing.election),
            loads: Loads::default(),
            values,
            connectivity: Connectivity::new(timing.heartbeat, lately(timing), now),
            round_trips: RoundTrips::new(prng.next()),
            outgoing: Outgoing::default(),
            requests: Requests::new(request_timeout),
            budget: TurnBudget::new(factory.limits.work_per_turn),
            meter: LoadMeter::default(),
            delays: Delays::default(),
            votes: VoteProgress::default(),
            ready_as: None,
            leaders: leaders::Leaders::default(),
            status: status::StatusTracker::default(),
            defrag_requests: Vec::new(),
            shown: BTreeMap::new(),
            prng,
            halt: None,
        }
    }

    fn split<'a>(
        &'a mut self,
        now: Time,
        out: &'a mut Vec<Action>,
    ) -> (&'a mut Groups, TurnContext<'a>) {
        let turn = TurnContext {
            now,
            group_time: now,
            durable: self.durable,
            own: &self.own,
            version: self.version,
            connectivity: &self.connectivity,
            votes: &self.votes,
            wal: &mut self.wal,
            outgoing: &mut self.outgoing,
            loads: &mut self.loads,
            values: &mut self.values,
            space: &mut self.space,
            stall: &self.stall,
            requests: &mut self.requests,
            budget: &mut self.budget,
            delays: &mut self.delays,
            halt: &mut self.halt,
            out,
        };
        (&mut self.groups, turn)
    }

    /// Wakes the replica of a group and runs `work` on it. Returns `None` if this node has none.
    pub(crate) fn with_replica<T>(
        &mut self,
        now: Time,
        out: &mut Vec<Action>,
        group: GroupId,
        work: impl FnOnce(&mut Replica, &mut TurnContext<'_>) -> T,
    ) -> Option<T> {
        let (groups, mut turn) = self.split(now, out);
        let replica = groups.wake(now, group, |node| turn.connectivity.heard(node))?;
        turn.group_time = replica.quiescence.group_time(now);
        Some(work(replica, &mut turn))
    }

    /// Runs `work` on the selected replicas.
    pub(crate) fn for_replicas(
        &mut self,
        selection: Selection,
        now: Time,
        out: &mut Vec<Action>,
        mut work: impl FnMut(&mut Replica, &mut TurnContext<'_>),
    ) {
        let (groups, mut turn) = self.split(now, out);
        groups.for_each_selected(selection, |replica| {
            turn.group_time = replica.quiescence.group_time(now);
            work(replica, &mut turn);
        });
    }

    /// Wakes all replicas and runs `work` on each.
    pub(crate) fn for_all_replicas(
        &mut self,
        now: Time,
        out: &mut Vec<Action>,
        work: impl FnMut(&mut Replica, &mut TurnContext<'_>),
    ) {
        self.wake_if(now, |_| true);
        self.for_replicas(Selection::Awake, now, out, work);
    }

    pub(crate) fn wake(&mut self, now: Time, group: GroupId) -> Option<&mut Replica> {
        self.groups.wake(now, group, |node| self.connectivity.heard(node))
    }

    /// Wakes the replicas that match, and those that have been quiescent for the longest allowed time.
    pub(crate) fn wake_if(&mut self, now: Time, matches: impl Fn(&Replica) -> bool) {
        self.groups.wake_if(now, |node| self.connectivity.heard(node), matches);
    }

    /// Goes on with the work that has waited for this turn.
    pub(crate) fn resume_replicas(&mut self, now: Time, out: &mut Vec<Action>) {
        while self.halt.is_none()
            && let Some((group, kind)) = self.budget.next_waiting()
        {
            self.with_replica(now, out, group, |replica, turn| replica.resume(turn, kind));
        }
    }

    /// Quiesces the replicas that have decided to in this turn.
    pub(crate) fn quiesce_replicas(&mut self, now: Time, out: &mut Vec<Action>) {
        let mut quiescent = Vec::new();
        self.for_replicas(Selection::Touched, now, out, |replica, turn| {
            if let Some(until) = replica.maybe_quiesce(turn) {
                quiescent.push((replica.log.sender.group, until));
            }
        });
        quiescent.into_iter().for_each(|(group, until)| self.groups.quiesce(group, until));
    }

    /// Starts one disk operation for all records of the turn, unless one is running.
    pub(crate) fn flush_wal(&mut self, now: Time, out: &mut Vec<Action>) {
        if let Some(op) = self.wal.next_op(now) {
            out.push(Action::Disk(op));
            let early = self.wal.last_lsn();
            base::mutant!(AckBeforeSync, (), self.on_durable(now, early, out));
        }
        // Records that wait for free space do not show a stalled disk.
        let waits = self.wal.is_busy() || self.wal.waits_for_segment() && !self.space.is_short();
        if let Some(lasted) = self.stall.end_turn(now, waits) {
            out.push(Action::Note(Note::DiskAnswers { lasted }));
        }
    }

    /// A disk operation of the write-ahead log has ended.
    pub(crate) fn on_disk(&mut self, now: Time, done: DiskDone, out: &mut Vec<Action>) {
        self.stall.on_done(now);
        match self.wal.on_done(now, done) {
            Ok(durable) => self.on_durable(now, durable, out),
            Err(error) => self.halt = Some(Halt::Disk(error)),
        }
    }

    fn on_durable(&mut self, now: Time, durable: Lsn, out: &mut Vec<Action>) {
        base::invariant!(I76, durable <= self.wal.last_lsn());
        if durable > self.durable {
            self.durable = durable;
            self.outgoing.release(durable);
            self.for_replicas(Selection::Written, now, out, Replica::on_durable);
        }
    }

    /// Sends a message that concerns the node and not one group.
    pub(crate) fn send(&mut self, to: NodeId, message: PeerMessage) {
        if let Some(replica) = self.groups.get(GroupId::METADATA) {
            self.outgoing.send(replica.log.sender, to, message);
        }
    }

    /// Sends this node's heartbeat to a peer, with those of the groups that they share.
    pub(crate) fn send_heartbeat(&mut self, now: Time, to: NodeId, groups: Vec<GroupHeartbeat>) {
        let default = self.groups.get(GroupId::DEFAULT).map(|it| &it.log).filter(|log| log.leads());
        let node = NodeHeartbeat {
            hears: self.connectivity.hears(now, to),
            monitors: self.connectivity.monitors(to),
            disk: DiskHealth { full: self.space.is_short(), stalled: self.stall.is_stalled() },
            memory: self.quotas.memory(),
            leads_default: default.map(|log| DefaultLead {
                term: log.term(),
                includes: log.participants().contains(&to),
            }),
        };
        // The stamp names this process, which the peer must know as soon as it hears it.
        self.send(to, PeerMessage::Stamp(self.round_trips.stamp(now, to)));
        // A peer that hears the heartbeat must know the headroom, or it would take this node for one that reports none.
        if let Some(headroom) = self.headroom(self.own.me) {
            self.send(to, PeerMessage::Headroom(headroom));
        }
        self.send(to, PeerMessage::Heartbeat { node, groups });
        if self.start_status.start > 0 {
            let progress = Progress { start: self.start_status.start, lsn: self.durable };
            self.send(to, PeerMessage::Progress(progress));
        }
    }

    /// Asks a peer for its heartbeats, for some seconds. If it is alive, the first comes within a round trip.
    pub(crate) fn monitor(&mut self, now: Time, peer: NodeId) {
        if self.peers.has(peer) && self.connectivity.monitor(now, peer) {
            self.send_heartbeat(now, peer, Vec::new());
        }
    }

    /// Whether this node has a replica that the group keeps current. A standby's replica of `default` is not.
    pub(crate) fn holds(&self, group: GroupId) -> bool {
        self.groups.get(group).is_some_and(|it| !it.is_dormant || it.log.leads())
    }

    /// The leader of `default` and its term, as far as this node knows them.
    pub(crate) fn default_leader(&self, now: Time) -> Option<(NodeId, u64)> {
        match self.groups.get(GroupId::DEFAULT).filter(|_| self.holds(GroupId::DEFAULT)) {
            Some(Replica { log, .. }) => Some((log.leader()?, log.term())),
            None => self.connectivity.default_lead(now).map(|(node, lead)| (node, lead.term)),
        }
    }

    pub(crate) const fn durable(&self) -> Lsn {
        self.durable
    }

    pub(crate) const fn election_timeout(&self) -> Duration {
        self.factory.timing.election
    }

    /// The cluster's metadata, as far as this node has applied it.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.groups.metadata()
    }

    /// Takes over the cluster version and what a rebuild reserves. Halts the lane if this build does not support the version.
    pub(crate) fn follow_metadata(&mut self, now: Time) {
        let Some(metadata) = self.groups.metadata() else { return };
        self.version = metadata.version();
        if let Err(why) = metadata.check_version(&self.own) {
            self.halt = Some(Halt::Version(why));
        }
        // The entry that begins a recovery also begins repairs, so its reservation cannot wait for the next tick.
        if metadata.applied() != self.space.account.rebuild().as_of {
            space::follow_rebuild(self, now);
        }
    }

    /// Measures what the replicas hold. Runs once per heartbeat interval.
    pub(crate) fn measure_space(&mut self, now: Time, out: &mut Vec<Action>) {
        self.space.background_bytes = 0;
        self.space
            .account
            .forget_caught_up(|group| Some(self.groups.get(group)?.machine().applied()));
        self.quotas.on_full_disks = self.with_history_on_full_disks();
        let mut compacting = self.quotas.with_too_much_history(&self.groups);
        compacting.extend(&self.quotas.on_full_disks);
        // A quiescent leader would not compact.
        for group in compacting {
            self.with_replica(now, out, group, |_, _| ());
        }
        let released = self
            .groups
            .iter()
            .find(|(_, it)| it.checkpoints.can_remove_values(it.machine()))
            .map(|(group, _)| group);
        let unsaved = self.quotas.with_too_many_unsaved_values(&self.groups);
        if let Some(group) = unsaved.or(released).or_else(|| self.with_checkpoint_at_risk()) {
            self.with_replica(now, out, group, |it, _| it.checkpoints.stored.request());
        }
        let is_heard = |peer| self.connectivity.hears(now, peer);
        self.quotas.tick(&mut self.groups, self.requests.all_growth(), is_heard, out);
        self.space.account.free_memory = self.quotas.headroom();
        space::follow_rebuild(self, now);
    }

    /// Counts a request that is addressed to a local replica.
    pub(crate) fn count(&mut self, now: Time, request: &Request, load: Load) {
        self.meter.count(&self.groups, now, request, load);
    }

    /// This node's part of each keyspace, `default` first.
    pub(crate) fn keyspace_loads(&self, now: Time) -> Vec<KeyspaceLoad> {
        self.meter.keyspace_loads(&self.groups, &self.quotas, now)
    }

    pub(crate) fn users(&self) -> Option<&Users> {
        self.metadata().map(Metadata::users)
    }

    /// A keyspace other than `default`, if this node knows of it.
    pub(crate) fn keyspace(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.metadata()?.keyspaces().get(id)
    }

    /// The position of a response that shows this node's state of a group as it is.
    pub(crate) fn served_locally(&self, group: GroupId) -> Option<Served> {
        let replica = self.groups.get(group)?;
        Some(replica.log.served(replica.machine().applied(), Freshness::UNKNOWN))
    }

    /// The highest index of a group that clients have seen from other nodes or from a removed replica, if any.
    pub(crate) fn shown(&self, group: GroupId) -> Option<Index> {
        self.shown.get(&group).copied()
    }

    /// Clients may have seen a group at this index.
    pub(crate) fn on_shown(&mut self, group: GroupId, index: Index) {
        let shown = self.shown.entry(group).or_default();
        *shown = index.max(*shown);
    }

    /// Forgets what was shown of deleted shards.
    pub(crate) fn forget_deleted(&mut self) {
        if let Some(metadata) = self.groups.metadata() {
            self.shown.retain(|group, _| !metadata.keyspaces().is_gone(*group));
        }
    }

    /// Whether the local replica of a group can serve requests without delay. A follower with a full or stalled
    /// disk cannot: it buffers one window of entries, and then the leader sends no more.
    pub(crate) fn can_serve(&self, group: GroupId) -> bool {
        let me = self.own.me;
        let disk_works = || !self.space.is_full_for(me, me, group) && !self.stall.is_stalled();
        self.groups.get(group).is_some_and(|it| it.log.leads() || it.is_caught_up() && disk_works())
    }

    /// Whether a replica has the data with which its shard began. One that lags behind a rebuild has none or only a part.
    pub(crate) fn is_filled(&self, replica: &Replica) -> bool {
        let RebuildState { rebuild, phase, .. } = replica.machine().rebuild_state();
        let is_expected =
            || self.metadata().is_some_and(|it| it.is_filled_by_rebuild(replica.log.sender.group));
        if rebuild > Index::ZERO { !phase.is_new() } else { !is_expected() }
    }

    /// The end of the log of a replica that can stand for its lost shard: it knows no leader, and its log has all the data
    /// with which the shard began.
    pub(crate) fn end_of_survivor(&self, replica: &Replica) -> Option<Place> {
        let has_all_items = || {
            self.is_filled(replica)
                || replica.machine().rebuild_state().phase == ShardPhase::Filled
                || replica.unapplied_entries().any(|it| is_conclusion(&it.body))
        };
        (replica.log.leader().is_none() && has_all_items()).then(|| replica.log_end())
    }

    /// Whether `node` is this one, or messages get through in both directions.
    pub(crate) fn reaches(&self, now: Time, node: NodeId) -> bool {
        node == self.own.me || self.connectivity.reaches(now, node)
    }
}
