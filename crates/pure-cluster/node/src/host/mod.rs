//! Hosts the replicas of a lane, along with the disk, network and request table that they share.
//!
//! If each group had its own log and connections, the number of syncs and frames would grow with
//! the number of shards. Replicas therefore own neither. The host lends them these resources for
//! the duration of a call, and writes the records of all groups in one batch. It only releases
//! messages and reports durability up to the LSN that the WAL has confirmed (I71, I76).
//!
//! The host itself only ties its components together: [`Groups`], [`Storage`], [`Network`],
//! [`Requests`], [`MemoryAccount`] and [`Quotas`]. By convention, a function takes the whole host only if it runs a
//! replica or needs most of the components.
//!
//! This module may use `replica` and the modules below it.

pub(crate) mod caches;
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
use crate::state::memory::MemoryAccount;
use alloc::vec::Vec;
use base::prng::Prng;
use base::{GroupId, Lsn, NodeId, Time};
use core::time::Duration;
use journal::disk::DiskDone;
use metadata::member::Role;
use metadata::state::{LocalNode, Metadata};
use metadata::version::Standing;
use model::Version;
use model::quota::Space;

/// Runs the replicas of a lane. Routing, authorization and placement are the responsibility of its
/// callers.
#[derive(Debug)]
pub(crate) struct ReplicaHost {
    /// This node's identity and addresses.
    pub(crate) own: LocalNode,
    pub(crate) start_status: StartStatus,
    /// The cluster version as of the last call to [`Self::follow_metadata`]. The actual version is
    /// never lower.
    pub(crate) version: Version,
    /// What the node may do at that version.
    pub(crate) standing: Standing,
    pub(crate) groups: Groups,
    pub(crate) factory: Factory,
    pub(crate) disk: Storage,
    pub(crate) net: Network,
    /// The space limits of the shards.
    pub(crate) quotas: Quotas,
    pub(crate) memory: MemoryAccount,
    pub(crate) requests: Requests,
    /// The work budget that each keyspace has left in this turn.
    pub(crate) budget: TurnBudget,
    pub(crate) meter: LoadMeter,
    pub(crate) delays: Delays,
    pub(crate) votes: VoteProgress,
    /// The role for which this member votes in all required groups, or `None` if it does not or
    /// cannot tell yet.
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
            standing: Standing::Supported,
            groups,
            factory,
            disk,
            quotas: Quotas::new(factory.space),
            memory: MemoryAccount::new(factory.memory),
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
            memory: &mut self.memory,
            forwarded: &mut self.net.forwarded,
            requests: &mut self.requests,
            budget: &mut self.budget,
            delays: &mut self.delays,
            halt: &mut self.halt,
            out,
        };
        (&mut self.groups, turn)
    }

    /// Wakes the replica of a group and runs `work` on it. Returns `None` if this node has no such
    /// replica.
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

    /// Wakes the matching replicas, and any replicas that have been quiescent for the maximum time.
    pub(crate) fn wake_if(&mut self, now: Time, matches: impl Fn(&Replica) -> bool) {
        self.groups.wake_if(now, &self.net.links, matches);
    }

    /// Resumes the work that was postponed to this turn.
    pub(crate) fn resume_replicas(&mut self, now: Time, out: &mut Vec<Action>) {
        self.budget.resume(now);
        while self.halt.is_none()
            && let Some((group, kind)) = self.budget.next_waiting()
        {
            self.with_replica(now, out, group, |replica, turn| replica.resume(turn, kind));
        }
    }

    /// Starts the writes that were waiting for memory, as far as it has become free. Returns true if
    /// there were any.
    pub(crate) fn resume_writes(&mut self, now: Time, out: &mut Vec<Action>) -> bool {
        let mut groups = Vec::from_iter(core::mem::take(&mut self.memory.throttled));
        // The shards of a keyspace compete for the same memory, so vary which one goes first.
        if groups.len() > 1 {
            let first = self.prng.below(groups.len() as u64);
            groups.rotate_left(first as usize);
        }
        for group in &groups {
            self.with_replica(now, out, *group, Replica::resume_writes);
        }
        !groups.is_empty()
    }

    /// Returns the space limits for the shard of a local replica.
    pub(crate) fn space_of(&self, replica: &Replica) -> Space {
        self.quotas.space_of(&self.groups, &self.memory, replica)
    }

    /// Decides at the end of a turn when to run postponed work.
    ///
    /// A request takes several turns, and could be delayed by an expensive entry in each of them.
    /// Keyspaces with expensive entries therefore yield while other keyspaces have requests in
    /// flight, unless their own backlog is about to cause rejections.
    pub(crate) fn schedule_postponed_work(&mut self, now: Time) {
        let Self { budget, groups, .. } = self;
        budget.end_turn(now, groups.metadata());
        let is_expensive = |it: &Replica| budget.is_expensive(it.log.sender.group);
        budget.is_yielding = budget.has_expensive_keyspace()
            && groups.awake().any(|it| !is_expensive(it) && it.has_requests_in_flight())
            && !groups.awake().any(|it| is_expensive(it) && it.has_long_backlog(now));
    }

    /// Quiesces the replicas that were scheduled to quiesce in this turn.
    pub(crate) fn quiesce_replicas(&mut self, now: Time, out: &mut Vec<Action>) {
        let mut quiescent = Vec::new();
        self.for_replicas(Selection::Touched, now, out, |replica, turn| {
            if let Some(until) = replica.maybe_quiesce(turn) {
                quiescent.push((replica.log.sender.group, until));
            }
        });
        quiescent.into_iter().for_each(|(group, until)| self.groups.quiesce(group, until));
    }

    /// Starts one WAL operation for all pending records, unless an operation is already in flight.
    pub(crate) fn flush_wal(&mut self, now: Time, out: &mut Vec<Action>) {
        if let Some(op) = self.disk.wal.next_op(now) {
            out.push(Action::Disk(op));
            let early = self.disk.wal.last_lsn();
            base::mutant!(AckBeforeSync, (), self.on_durable(now, early, out));
        }
        self.disk.end_turn(now, out);
    }

    /// Handles the completion of a WAL operation.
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

    /// Sends this node's heartbeat to a peer, including the heartbeats of the groups that both
    /// nodes share.
    pub(crate) fn send_heartbeat(&mut self, now: Time, to: NodeId, groups: Vec<GroupHeartbeat>) {
        let default = self.groups.get(GroupId::DEFAULT).map(|it| &it.log).filter(|log| log.leads());
        let node = NodeHeartbeat {
            hears: self.net.links.hears(now, to),
            monitors: self.net.links.monitors(to),
            disk: self.disk.health(),
            memory: self.quotas.pressure.health(&self.memory),
            leads_default: default.map(|log| DefaultLead {
                term: log.term(),
                includes: log.participants().contains(&to),
            }),
        };
        // Send the stamp first. It identifies this process, and the peer needs it as soon as the
        // heartbeat arrives.
        self.net.send(to, PeerMessage::Stamp(self.net.round_trips.stamp(now, to)));
        // Send the headroom before the heartbeat too, or the peer would assume that this node does
        // not report any.
        if let Some(headroom) = self.disk.headroom(self.own.me) {
            self.net.send(to, PeerMessage::Headroom(headroom));
        }
        if let Some(keyspaces) = self.quotas.pressure.overrides(&self.memory) {
            self.net.send(to, PeerMessage::KeyspaceMemory { keyspaces });
        }
        self.net.send(to, PeerMessage::Heartbeat { node, groups });
        if self.start_status.start > 0 {
            let progress = Progress { start: self.start_status.start, lsn: self.disk.durable() };
            self.net.send(to, PeerMessage::Progress(progress));
        }
    }

    /// Subscribes to a peer's heartbeats for a few seconds. If the peer is alive, the first one
    /// arrives within a round trip.
    pub(crate) fn monitor(&mut self, now: Time, peer: NodeId) {
        if self.net.peers.has(peer) && self.net.links.monitor(now, peer) {
            self.send_heartbeat(now, peer, Vec::new());
        }
    }

    pub(crate) const fn election_timeout(&self) -> Duration {
        self.factory.timing.election
    }

    /// Returns this node's applied copy of the cluster metadata.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.groups.metadata()
    }

    /// Updates the node's standing. Fails if it can neither run at the cluster version nor migrate.
    pub(crate) fn check_version(&mut self) -> Result<(), Unsupported> {
        let (Some(metadata), Some(replica)) = (self.metadata(), self.groups.get(GroupId::METADATA))
        else {
            return Ok(());
        };
        let unapplied = || pending_changes_and_gaps(&replica.log, metadata.applied());
        let unapplied = replica.repairing.is_none().then(unapplied);
        self.standing = metadata.check_version(&self.own, unapplied)?;
        Ok(())
    }

    /// Updates the cluster version and the rebuild reservation from the metadata. Halts the lane if
    /// this build does not support the version.
    pub(crate) fn follow_metadata(&mut self, now: Time) {
        let Some(metadata) = self.groups.metadata() else { return };
        self.version = metadata.version();
        let applied = metadata.applied();
        if let Err(why) = self.check_version() {
            self.halt = Some(Halt::Version(why));
        }
        // The entry that starts a shard recovery also triggers repairs, so the reservation cannot
        // wait for the next tick.
        if applied != self.disk.space.account.rebuild().as_of {
            space::follow_rebuild(self, now);
        }
    }

    /// Returns true if the local replica of a group can serve requests without delay. A follower
    /// with a full or stalled disk cannot, because the leader stops sending entries after one
    /// unacknowledged window.
    pub(crate) fn can_serve(&self, group: GroupId) -> bool {
        let is_current = |it: &Replica| it.is_caught_up() && self.disk.stores(group);
        self.groups.get(group).is_some_and(|it| it.log.leads() || is_current(it))
    }

    /// Returns true if a member has a working disk and enough space for another replica, as far as
    /// this node knows.
    pub(crate) fn has_space(&self, node: NodeId) -> bool {
        let is_memory_full = if node == self.own.me {
            self.quotas.pressure.health(&self.memory).is_full
        } else {
            self.quotas.pressure.is_full(node)
        };
        !self.disk.is_full(node) && !is_memory_full && !self.disk.stall.has(self.own.me, node)
    }

    /// Returns true unless this member is known to vote in every group in which it should. See
    /// [`crate::event::KeyspaceStatus::cannot_vote`].
    pub(crate) fn cannot_vote(&self) -> bool {
        base::mutant!(ReadyWithoutVote, self.ready_as.is_none(), false)
    }

    /// Returns a view for looking up the leader of any group.
    pub(crate) const fn leaders(&self) -> Leaders<'_> {
        Leaders {
            me: self.own.me,
            groups: &self.groups,
            net: &self.net,
            remote: &self.tracked_leaders,
        }
    }
}
