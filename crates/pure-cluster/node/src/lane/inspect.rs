//! Provides read-only access to a lane for the driver, the simulator's checkers and tests.

use super::Lane;
use crate::event::{EncryptionStatus, LinkStatus};
use crate::pipeline::authorizer::users_are_fresh;
use crate::request::response::ReplicaMemory;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::{GroupId, Incarnation, Index, NodeId, Revision, Time};
use consensus::contract::Status;
use consensus::entry::Entry;
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use core::time::Duration;
use model::machine::rebuild::ShardPhase;

impl Lane {
    /// Returns the applied index of a group, or `None` if this node has no replica of it.
    #[must_use]
    pub fn applied(&self, group: GroupId) -> Option<Index> {
        Some(self.host.groups.get(group)?.machine().applied())
    }

    /// Returns the total number of entries in the logs of replicas that are still joining their
    /// group, meaning that they have not yet received the entry that adds this node.
    #[must_use]
    pub fn copied_entries(&self) -> u64 {
        let mut count = 0;
        for (_, replica) in self.host.groups.iter() {
            let log = &replica.log;
            if !log.members().votes(log.me) && !log.members().learns(log.me) {
                count += log.protocol().status().last.0;
            }
        }
        count
    }

    /// Returns the encryption status of the data directory. Changes are also reported with
    /// [`crate::event::Note::Encryption`].
    #[must_use]
    pub fn encryption(&self) -> EncryptionStatus {
        self.scheduler.rotation.status()
    }

    /// Returns the number of admitted requests that are waiting for a response.
    #[must_use]
    pub fn pending_requests(&self) -> usize {
        self.host.requests.pending().0
    }

    /// Returns the memory that the data and history of all replicas use, in bytes.
    #[must_use]
    pub const fn stored_bytes(&self) -> u64 {
        self.host.memory.total().stored
    }

    /// Measures the memory that the replicas use now, without relying on the memory account.
    #[must_use]
    pub fn replica_memory(&self) -> ReplicaMemory {
        ReplicaMemory { data_max: self.host.memory.shares().data, ..self.host.groups.memory() }
    }

    /// Returns the local revision of the keyspace `default`.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.host.groups.get(GroupId::DEFAULT).map_or(Revision::ZERO, |it| it.machine().revision())
    }

    /// Returns the term of the last known leader of `default`.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.default_term
    }

    /// Returns a group's applied index and state hash. All replicas have the same hash at the same
    /// index.
    #[must_use]
    pub fn state_hash(&self, group: GroupId) -> Option<(Index, u64)> {
        let machine = self.host.groups.get(group)?.machine();
        Some((machine.applied(), machine.state_hash()))
    }

    /// Checks the invariants of the metadata, the replicas, the jobs, the control plane and the
    /// ordered connections. Intended for tests and the simulator.
    ///
    /// # Panics
    ///
    /// Panics if an invariant is violated.
    pub fn validate(&self) {
        // Skip shards that are still being filled, because their items may refer to items that have
        // not arrived yet.
        let is_complete = |it: &&any_model::State| it.rebuild_state().phase != ShardPhase::Filling;
        let replicas = self.host.groups.range(GroupId::DEFAULT..);
        replicas
            .filter_map(|(_, it)| it.machine().service())
            .filter(is_complete)
            .for_each(|state| state.validate());
        if let Some(metadata) = self.host.metadata() {
            metadata.validate();
        }
        self.validate_control();
        self.clients.validate();
        self.validate_jobs();
        for (group, _) in self.host.groups.iter() {
            self.validate_values(group);
        }
    }

    /// Runs the checks of [`Self::validate`] that cover checkpoints, value loads and the scrubber
    /// (the background task that rereads large values to find damage). These checks do not scan any
    /// data, so they can run frequently while jobs are in progress.
    pub fn validate_jobs(&self) {
        for (group, replica) in self.host.groups.iter() {
            replica.checkpoints.validate(group);
        }
        self.host.disk.values.validate();
        self.scheduler.scrub.validate(&self.host.groups);
    }

    /// Runs the checks of [`Self::validate`] that cover a group's large values. This is as
    /// expensive as writing a checkpoint.
    pub fn validate_values(&self, group: GroupId) {
        if let Some(replica) = self.host.groups.get(group) {
            replica.checkpoints.validate_values(replica.machine());
        }
    }

    /// Runs the checks of [`Self::validate`] that cover the control plane. This is cheap enough to
    /// run in every turn.
    pub fn validate_control(&self) {
        self.control.validate(&self.host);
    }

    /// Returns the index of a group's newest local checkpoint, and a hash of its chunk IDs. All
    /// checkpoints of the group at the same index have the same hash.
    #[must_use]
    pub fn checkpoint_hash(&self, group: GroupId) -> Option<(Index, u64)> {
        let contents = &self.host.groups.get(group)?.checkpoints.stored.newest()?.contents;
        Some((contents.index, hash64(&contents.encode())))
    }

    /// Returns the latest membership configuration of a group that is in effect on this node.
    #[must_use]
    pub fn members(&self, group: GroupId) -> Option<&Members> {
        self.host.groups.get(group).map(|it| it.log.members())
    }

    /// Returns the shards that have a replica on this node, excluding `default`.
    pub fn local_shards(&self) -> impl Iterator<Item = GroupId> {
        self.host.groups.range(GroupId::DEFAULT.next()..).map(|(group, _)| group)
    }

    /// Returns true if this node has a replica that the group keeps up to date. This excludes a
    /// standby's replica of `default`.
    #[must_use]
    pub fn holds(&self, group: GroupId) -> bool {
        self.host.groups.holds(group)
    }

    /// Returns true if this lane has ever had to load a large value from disk.
    #[must_use]
    pub const fn has_loaded_values(&self) -> bool {
        self.host.disk.values.has_loaded()
    }

    /// Returns this node's applied copy of the cluster metadata.
    #[must_use]
    pub fn metadata(&self) -> Option<&metadata::state::Metadata> {
        self.host.metadata()
    }

    /// Returns the LSN up to which the WAL is durable.
    #[must_use]
    pub fn durable(&self) -> base::Lsn {
        self.host.disk.durable()
    }

    /// Returns the state of the link to a peer.
    #[must_use]
    pub fn link(&self, now: Time, peer: NodeId) -> LinkStatus {
        let links = &self.host.net.links;
        let is_heard = links.reaches(now, peer);
        let is_open = links.is_up(peer) == Some(true) && !links.is_unresponsive(now, peer);
        LinkStatus {
            is_heard,
            is_linked: is_heard || is_open,
            heard_at: links.heard(peer),
            progress: links.progress.get(&peer).copied(),
        }
    }

    /// Returns true if the node serves nobody until its cluster has been migrated.
    #[must_use]
    pub fn is_migrating(&self) -> bool {
        self.host.standing == metadata::version::Standing::Migrating
    }

    /// Returns true if the metadata group has a reachable leader, and this node has applied an
    /// entry from that leader.
    #[must_use]
    pub fn is_current(&self, now: Time) -> bool {
        let Some(replica) = self.host.groups.get(GroupId::METADATA) else { return false };
        let status = replica.log.protocol().status();
        !self.is_isolated()
            && replica
                .log
                .leader()
                .is_some_and(|it| status.serves || self.host.net.links.reaches(now, it))
            && replica.is_current()
    }

    /// Returns the removed members that are no longer part of any group and no longer receive
    /// removal notices from this node.
    #[must_use]
    pub fn removed_members(&self) -> Vec<NodeId> {
        let Some(metadata) = self.host.metadata() else { return Vec::new() };
        let is_needed = |node: NodeId| {
            self.host.net.peers.has(node)
                || metadata.members().is_departing(node)
                || metadata.keyspaces().has_holder(node)
        };
        metadata.members().all_removed().filter(|node| !is_needed(*node)).collect()
    }

    /// Returns the number of peers to which this node sends heartbeats.
    #[must_use]
    pub fn neighbours(&self) -> usize {
        self.host.net.links.neighbours().count()
    }

    /// Returns how long a peer may be unresponsive before this node suspects that it has failed.
    /// The result never exceeds the election timeout.
    #[must_use]
    pub fn failure_timeout(&self, now: Time, peer: NodeId) -> Duration {
        self.detector.suspicions.timeout(now, peer)
    }

    /// Returns true if this node serves watches on a group by polling other nodes for changes.
    #[must_use]
    pub fn is_relaying(&self, group: GroupId) -> bool {
        self.watches.is_relaying(group)
    }

    /// Returns the number of bytes in the WAL that are not yet durable.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.host.disk.wal.pending_bytes()
    }

    /// Returns the number of quiescent groups, which are idle and have stopped their timers.
    #[must_use]
    pub fn quiescent(&self) -> usize {
        self.host.groups.quiescent()
    }

    /// Returns the consensus protocol of a local replica.
    #[must_use]
    pub fn protocol(&self, group: GroupId) -> Option<ProtocolKind> {
        self.host.groups.get(group).map(|it| it.log.protocol().kind())
    }

    /// Returns the consensus state of a local replica, including its uncommitted entries.
    #[must_use]
    pub fn replica(&self, group: GroupId) -> Option<&consensus::protocol::Protocol> {
        self.host.groups.get(group).map(|it| it.log.protocol())
    }

    /// Returns the protocol status of a local replica.
    #[must_use]
    pub fn protocol_status(&self, group: GroupId) -> Option<Status> {
        self.host.groups.get(group).map(|it| it.log.protocol().status())
    }

    /// Returns true if this node believes that it is the leader of the group.
    #[must_use]
    pub fn leads(&self, group: GroupId) -> bool {
        self.host.groups.leads(group)
    }

    /// Returns true if the local replica has applied everything that this node may have served
    /// before it restarted.
    #[must_use]
    pub fn remembers(&self, group: GroupId) -> bool {
        self.host.groups.get(group).is_some_and(|it| it.reads.has_recovered())
    }

    /// Returns the incarnation of a node's disk, according to the local metadata.
    #[must_use]
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.host.groups.get(GroupId::METADATA)?.machine().incarnation(node)
    }

    /// Returns the entry at `index`, if it has been applied and is still in the log.
    #[must_use]
    pub fn entry(&self, group: GroupId, index: Index) -> Option<&Entry> {
        let replica = self.host.groups.get(group)?;
        replica.log.protocol().entry(index).filter(|_| index <= replica.machine().applied())
    }

    /// Returns true once this node has established that it is not a former voter with a wiped disk.
    /// A node that is under repair does not vote even if this is true.
    #[must_use]
    pub fn may_vote(&self) -> bool {
        self.control.repair.may_vote()
    }

    /// Returns true if this node is under repair. See [Repairing a damaged
    /// log](crate#repairing-a-damaged-log).
    #[must_use]
    pub fn is_under_repair(&self) -> bool {
        self.control.repair.damage().is_some()
    }

    /// Returns true if this node has stopped serving because a quorum has committed different
    /// entries.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        self.control.repair.divergence().is_some()
    }

    /// Returns true if this node has recently confirmed that its copy of the users is up to date.
    #[must_use]
    pub fn users_are_fresh(&self, now: Time) -> bool {
        users_are_fresh(&self.host, now)
    }

    /// Returns true if this node reports its disk as full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.host.disk.space.is_full()
    }
}
