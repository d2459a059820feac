//! Read-only access to a lane for its driver, the simulator's checkers and tests.

use super::Lane;
use crate::event::{EncryptionStatus, LinkStatus};
use crate::pipeline::authorizer::users_are_fresh;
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
    /// How far a group's log is applied here.
    #[must_use]
    pub fn applied(&self, group: GroupId) -> Option<Index> {
        Some(self.host.groups.get(group)?.machine().applied())
    }

    /// How many entries this node has of the logs that it copies: those that do not reach the entry which adds it yet.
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

    /// The state of the encryption of its files. [`crate::event::Note::Encryption`] reports each change.
    #[must_use]
    pub fn encryption(&self) -> EncryptionStatus {
        self.scheduler.rotation.status()
    }

    /// How many admitted requests have no response yet.
    #[must_use]
    pub fn pending_requests(&self) -> usize {
        self.host.requests.pending().0
    }

    /// The local revision of the keyspace `default`.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.host.groups.get(GroupId::DEFAULT).map_or(Revision::ZERO, |it| it.machine().revision())
    }

    /// The term of the last known leader of `default`.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.default_term
    }

    /// A group's applied index and state hash. The hash is equal on all nodes at that index.
    #[must_use]
    pub fn state_hash(&self, group: GroupId) -> Option<(Index, u64)> {
        let machine = self.host.groups.get(group)?.machine();
        Some((machine.applied(), machine.state_hash()))
    }

    /// Checks the invariants of the metadata, of every replica's data and jobs, of the control plane and of the ordered
    /// connections, and stops the process on a violation. For tests and the simulator.
    pub fn validate(&self) {
        // The items of a new shard may refer to later ones.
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

    /// The part of [`Self::validate`] that concerns checkpoints, the scrub and the loads of values. It visits no data, so
    /// it can run often, while jobs are under way.
    pub fn validate_jobs(&self) {
        for (group, replica) in self.host.groups.iter() {
            replica.checkpoints.validate(group);
        }
        self.host.disk.values.validate();
        self.scheduler.scrub.validate(&self.host.groups);
    }

    /// The part of [`Self::validate`] that concerns the large values of a group. It costs as much as a checkpoint.
    pub fn validate_values(&self, group: GroupId) {
        if let Some(replica) = self.host.groups.get(group) {
            replica.checkpoints.validate_values(replica.machine());
        }
    }

    /// The part of [`Self::validate`] that checks the control plane. It is cheap enough for every turn.
    pub fn validate_control(&self) {
        self.control.validate(&self.host);
    }

    /// The index of a group's newest local checkpoint and a hash of its chunks' content ids. The hash is equal on all
    /// nodes with a checkpoint at that index.
    #[must_use]
    pub fn checkpoint_hash(&self, group: GroupId) -> Option<(Index, u64)> {
        let contents = &self.host.groups.get(group)?.checkpoints.stored.newest()?.contents;
        Some((contents.index, hash64(&contents.encode())))
    }

    /// The committed membership of a group, as known to this node.
    #[must_use]
    pub fn members(&self, group: GroupId) -> Option<&Members> {
        self.host.groups.get(group).map(|it| it.log.members())
    }

    /// The local shards of keyspaces other than `default`.
    pub fn shards_here(&self) -> impl Iterator<Item = GroupId> {
        self.host.groups.range(GroupId::DEFAULT.next()..).map(|(group, _)| group)
    }

    /// Whether this node has a replica that the group keeps current. A standby's replica of `default` is not.
    #[must_use]
    pub fn holds(&self, group: GroupId) -> bool {
        self.host.groups.holds(group)
    }

    /// Whether it has had to read a large value from its disk.
    #[must_use]
    pub const fn has_loaded_values(&self) -> bool {
        self.host.disk.values.has_loaded()
    }

    /// The cluster's metadata, as far as this node has applied it.
    #[must_use]
    pub fn metadata(&self) -> Option<&metadata::state::Metadata> {
        self.host.metadata()
    }

    /// The durable position of its log.
    #[must_use]
    pub fn durable(&self) -> base::Lsn {
        self.host.disk.durable()
    }

    /// The state of its link to a peer.
    #[must_use]
    pub fn link(&self, now: Time, peer: NodeId) -> LinkStatus {
        let links = &self.host.net.links;
        let is_heard = links.reaches(now, peer);
        let is_open = links.is_up(peer) == Some(true) && !links.is_silent(now, peer);
        LinkStatus {
            is_heard,
            is_linked: is_heard || is_open,
            heard_at: links.heard(peer),
            progress: links.progress.get(&peer).copied(),
        }
    }

    /// Whether the metadata group has a leader that this node reaches, and whose entries it applies.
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

    /// The removed members that no group needs any more, and that this node does not notify over a link.
    #[must_use]
    pub fn removed_members(&self) -> Vec<NodeId> {
        let Some(metadata) = self.host.metadata() else { return Vec::new() };
        let is_needed = |node: NodeId| {
            self.host.net.peers.has(node)
                || metadata.members().is_departing(node)
                || metadata.keyspaces().has_holder(node)
        };
        metadata.members().all_gone().filter(|node| !is_needed(*node)).collect()
    }

    /// The number of peers that get this node's heartbeats.
    #[must_use]
    pub fn neighbours(&self) -> usize {
        self.host.net.links.neighbours().count()
    }

    /// How long a peer may be silent before this node gives it up as a leader; at most the election timeout.
    #[must_use]
    pub fn failure_timeout(&self, now: Time, peer: NodeId) -> Duration {
        self.detector.suspicions.timeout(now, peer)
    }

    /// Whether watches at this node get the changes of a group from other nodes.
    #[must_use]
    pub fn is_relaying(&self, group: GroupId) -> bool {
        self.watches.is_relaying(group)
    }

    /// Bytes of the log that are not durable yet.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.host.disk.wal.pending_bytes()
    }

    /// The number of quiescent groups.
    #[must_use]
    pub fn quiescent(&self) -> usize {
        self.host.groups.quiescent()
    }

    /// The consensus protocol of a local group.
    #[must_use]
    pub fn protocol(&self, group: GroupId) -> Option<ProtocolKind> {
        self.host.groups.get(group).map(|it| it.log.protocol().kind())
    }

    /// The protocol status of a local group.
    #[must_use]
    pub fn protocol_status(&self, group: GroupId) -> Option<Status> {
        self.host.groups.get(group).map(|it| it.log.protocol().status())
    }

    /// Whether this node leads a group, as far as it knows.
    #[must_use]
    pub fn leads(&self, group: GroupId) -> bool {
        self.host.groups.leads(group)
    }

    /// Whether a group has applied everything that this node may have served before its restart.
    #[must_use]
    pub fn remembers(&self, group: GroupId) -> bool {
        self.host.groups.get(group).is_some_and(|it| it.reads.has_recovered())
    }

    /// A node's incarnation, according to the local metadata.
    #[must_use]
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.host.groups.get(GroupId::METADATA)?.machine().incarnation(node)
    }

    /// The entry at `index`, if it is applied and still in the log.
    #[must_use]
    pub fn entry(&self, group: GroupId, index: Index) -> Option<&Entry> {
        let replica = self.host.groups.get(group)?;
        replica.log.protocol().entry(index).filter(|_| index <= replica.machine().applied())
    }

    /// Whether this node is known not to have lost a disk, and with it its votes.
    #[must_use]
    pub fn may_vote(&self) -> bool {
        self.control.repair.may_vote()
    }

    /// Whether a damaged log is being repaired from peers.
    #[must_use]
    pub fn is_healing(&self) -> bool {
        self.control.repair.damage().is_some()
    }

    /// Whether this node has stopped serving because a quorum has committed other entries than it has.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        self.control.repair.divergence().is_some()
    }

    /// Whether this node has recently confirmed its copy of the users.
    #[must_use]
    pub fn users_are_fresh(&self, now: Time) -> bool {
        users_are_fresh(&self.host, now)
    }

    /// Whether this node says that its disk is full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.host.disk.space.is_full()
    }
}
