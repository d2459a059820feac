//! The replicas of a lane, and the disk, network and request table that they share.
//!
//! With a log and connections for each group, syncs and frames would multiply with the shards. So a replica owns
//! neither: the host lends them for one call, and writes the records of all groups together. It releases messages, and
//! tells replicas that their writes are durable, only up to the LSN that the log has confirmed (I71, I76).
//!
//! The host itself only joins its parts: [`Groups`], [`Storage`], [`Network`], [`Requests`] and [`Quotas`]. A function
//! takes the whole host if it runs a replica or needs most of them, and otherwise the parts that it uses.
//!
//! It may use `replica` and the folders below it.

pub(crate) mod backlog;
pub(crate) mod defrag;
pub(crate) mod factory;
pub(crate) mod groups;
pub(crate) mod leaders;
mod load;
pub(crate) mod network;
pub(crate) mod quota;
pub(crate) mod space;
pub(crate) mod status;
pub(crate) mod storage;

use crate::event::Unsupported;
use crate::event::{Action, Delays, Halt, Progress, StartStatus};
use crate::host::factory::Factory;
use crate::host::groups::{Groups, Selection};
use crate::host::leaders::{Leaders, TrackedLeaders};
use crate::host::load::LoadMeter;
use crate::host::network::Network;
use crate::host::quota::Quotas;
use crate::host::storage::Storage;
use crate::peer::heartbeat::{DefaultLead, GroupHeartbeat, NodeHeartbeat};
use crate::peer::wire::PeerMessage;
use crate::replica::Replica;
use crate::replica::log::pending_changes::pending_changes_and_gaps;
use crate::replica::turn::{TurnContext, VoteProgress};
use crate::request::admission::Requests;
use crate::state::budget::TurnBudget;
use alloc::vec::Vec;
use base::prng::Prng;
use base::{GroupId, Lsn, NodeId, Time};
use core::time::Duration;
use journal::disk::DiskDone;
use metadata::member::Role;
use metadata::state::{LocalNode, Metadata};
use model::Version;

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
    pub(crate) disk: Storage,
    pub(crate) net: Network,
    /// What each shard may hold.
    pub(crate) quotas: Quotas,
    pub(crate) requests: Requests,
    /// The work that each keyspace may still do in this turn.
    pub(crate) budget: TurnBudget,
    pub(crate) meter: LoadMeter,
    pub(crate) delays: Delays,
    pub(crate) votes: VoteProgress,
    /// The role for which this member has all its votes; `None` while it lacks one, or cannot tell.
    pub(crate) ready_as: Option<Role>,
    pub(crate) tracked_leaders: TrackedLeaders,
    pub(crate) prng: Prng,
    /// Set when the lane must stop.
    pub(crate) halt: Option<Halt>,
}

impl ReplicaHost {
    pub(crate) fn new(
        own: LocalNode,
        groups: Groups,
        factory: Factory,
        disk: Storage,
        request_timeout: Duration,
        mut prng: Prng,
        now: Time,
    ) -> Self {
        let metadata = groups.get(GroupId::METADATA);
        let sender = metadata.map_or(factory.sender(GroupId::METADATA), |it| it.log.sender);
        Self {
            net: Network::new(own.owner, sender, factory.timing, prng.next(), now),
            own,
            start_status: StartStatus::default(),
            version: Version::V1,
            groups,
            factory,
            disk,
            quotas: Quotas::new(factory.space),
            requests: Requests::new(request_timeout),
            budget: TurnBudget::new(factory.limits.work_per_turn, factory.limits.read_work_inline),
            meter: LoadMeter::default(),
            delays: Delays::default(),
            votes: VoteProgress::default(),
            ready_as: None,
            tracked_leaders: TrackedLeaders::new(factory.timing.election, request_timeout),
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
            durable: self.disk.durable(),
            own: &self.own,
            version: self.version,
            connectivity: &self.net.links,
            votes: &self.votes,
            wal: &mut self.disk.wal,
            outgoing: &mut self.net.outgoing,
            loads: &mut self.disk.loads,
            values: &mut self.disk.values,
            space: &mut self.disk.space,
            stall: &self.disk.stall,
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
        let replica = groups.wake(now, group, turn.connectivity)?;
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
        self.groups.wake(now, group, &self.net.links)
    }

    /// Wakes the replicas that match, and those that have been quiescent for the longest allowed time.
    pub(crate) fn wake_if(&mut self, now: Time, matches: impl Fn(&Replica) -> bool) {
        self.groups.wake_if(now, &self.net.links, matches);
    }

    /// Goes on with the work that has waited for this turn.
    pub(crate) fn resume_replicas(&mut self, now: Time, out: &mut Vec<Action>) {
        self.budget.resume(now);
        while self.halt.is_none()
            && let Some((group, kind)) = self.budget.next_waiting()
        {
            self.with_replica(now, out, group, |replica, turn| replica.resume(turn, kind));
        }
    }

    /// Ends a turn. A request takes several turns, and each could wait for another costly entry. So such entries yield while
    /// other keyspaces have requests in flight, unless their own backlog would cause refusals.
    pub(crate) fn schedule_postponed_work(&mut self, now: Time) {
        let Self { budget, groups, .. } = self;
        budget.end_turn(now, groups.metadata());
        let is_costly = |it: &Replica| budget.is_costly(it.log.sender.group);
        budget.is_yielding = budget.has_costly_keyspace()
            && groups.awake().any(|it| !is_costly(it) && it.has_requests_in_flight())
            && !groups.awake().any(|it| is_costly(it) && it.has_long_backlog(now));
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
        if let Some(op) = self.disk.wal.next_op(now) {
            out.push(Action::Disk(op));
            let early = self.disk.wal.last_lsn();
            base::mutant!(AckBeforeSync, (), self.on_durable(now, early, out));
        }
        self.disk.end_turn(now, out);
    }

    /// A disk operation of the write-ahead log has ended.
    pub(crate) fn on_disk(&mut self, now: Time, done: DiskDone, out: &mut Vec<Action>) {
        self.disk.stall.on_done(now);
        match self.disk.wal.on_done(now, done) {
            Ok(durable) => self.on_durable(now, durable, out),
            Err(error) => self.halt = Some(Halt::Disk(error)),
        }
    }

    fn on_durable(&mut self, now: Time, durable: Lsn, out: &mut Vec<Action>) {
        if self.disk.maybe_confirm(durable) {
            self.net.outgoing.release(durable);
            self.for_replicas(Selection::Written, now, out, Replica::on_durable);
        }
    }

    /// Sends this node's heartbeat to a peer, with those of the groups that they share.
    pub(crate) fn send_heartbeat(&mut self, now: Time, to: NodeId, groups: Vec<GroupHeartbeat>) {
        let default = self.groups.get(GroupId::DEFAULT).map(|it| &it.log).filter(|log| log.leads());
        let node = NodeHeartbeat {
            hears: self.net.links.hears(now, to),
            monitors: self.net.links.monitors(to),
            disk: self.disk.health(),
            memory: self.quotas.memory(),
            leads_default: default.map(|log| DefaultLead {
                term: log.term(),
                includes: log.participants().contains(&to),
            }),
        };
        // The stamp names this process, which the peer must know as soon as it hears it.
        self.net.send(to, PeerMessage::Stamp(self.net.round_trips.stamp(now, to)));
        // A peer that hears the heartbeat must know the headroom, or it would take this node for one that reports none.
        if let Some(headroom) = self.disk.headroom(self.own.me) {
            self.net.send(to, PeerMessage::Headroom(headroom));
        }
        self.net.send(to, PeerMessage::Heartbeat { node, groups });
        if self.start_status.start > 0 {
            let progress = Progress { start: self.start_status.start, lsn: self.disk.durable() };
            self.net.send(to, PeerMessage::Progress(progress));
        }
    }

    /// Asks a peer for its heartbeats, for some seconds. If it is alive, the first comes within a round trip.
    pub(crate) fn monitor(&mut self, now: Time, peer: NodeId) {
        if self.net.peers.has(peer) && self.net.links.monitor(now, peer) {
            self.send_heartbeat(now, peer, Vec::new());
        }
    }

    pub(crate) const fn election_timeout(&self) -> Duration {
        self.factory.timing.election
    }

    /// The cluster's metadata, as far as this node has applied it.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.groups.metadata()
    }

    /// Fails if this build does not support the cluster version.
    pub(crate) fn check_version(&self) -> Result<(), Unsupported> {
        let (Some(metadata), Some(replica)) = (self.metadata(), self.groups.get(GroupId::METADATA))
        else {
            return Ok(());
        };
        let unapplied = || pending_changes_and_gaps(&replica.log, metadata.applied());
        metadata.check_version(&self.own, replica.healing.is_none().then(unapplied))
    }

    /// Takes over the cluster version and what a rebuild reserves. Halts the lane if this build does not support the version.
    pub(crate) fn follow_metadata(&mut self, now: Time) {
        let Some(metadata) = self.groups.metadata() else { return };
        self.version = metadata.version();
        if let Err(why) = self.check_version() {
            self.halt = Some(Halt::Version(why));
        }
        // The entry that begins a recovery also begins repairs, so its reservation cannot wait for the next tick.
        if metadata.applied() != self.disk.space.account.rebuild().as_of {
            space::follow_rebuild(self, now);
        }
    }

    /// Whether the local replica of a group can serve requests without delay. A follower with a full or stalled
    /// disk cannot: it buffers one window of entries, and then the leader sends no more.
    pub(crate) fn can_serve(&self, group: GroupId) -> bool {
        let is_current = |it: &Replica| it.is_caught_up() && self.disk.stores(group);
        self.groups.get(group).is_some_and(|it| it.log.leads() || is_current(it))
    }

    /// Whether a member has a working disk and the room for another replica, as far as this node knows.
    pub(crate) fn has_room(&self, node: NodeId) -> bool {
        let is_memory_full = if node == self.own.me {
            self.quotas.memory().is_full
        } else {
            self.quotas.is_full(node)
        };
        !self.disk.is_full(node) && !is_memory_full && !self.disk.stall.has(self.own.me, node)
    }

    /// See [`crate::event::KeyspaceStatus::lacks_vote`].
    pub(crate) fn lacks_vote(&self) -> bool {
        base::mutant!(ReadyWithoutVote, self.ready_as.is_none(), false)
    }

    /// What this node knows of the leaders of all groups.
    pub(crate) const fn leaders(&self) -> Leaders<'_> {
        Leaders {
            me: self.own.me,
            groups: &self.groups,
            net: &self.net,
            remote: &self.tracked_leaders,
        }
    }
}
