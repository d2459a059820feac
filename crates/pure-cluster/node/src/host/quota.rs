//! Knows what each shard may hold: its part of its keyspace's quota, and the memory of the nodes that hold it.
//! [`model::quota`] has the rule that uses it.
//!
//! Every replica must apply what is committed, so a follower with little memory cannot refuse an entry; it would run
//! out of memory instead. Writes must be refused before they are proposed. So nodes report a shortage in their
//! heartbeats, and one holder at its limit stops the growth of the shard. Admitted writes count at once, so that a
//! burst cannot pass between two measurements.

use super::groups::Groups;
use crate::disk::space::DiskSpace;
use crate::event::{Action, Note};
use crate::peer::heartbeat::MemoryHealth;
use crate::replica::Replica;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::State;
use base::limits::STATE_BYTES_MAX;
use base::{GroupId, NodeId};
use model::Summary;
use model::quota::{Shortage, Space, is_history_too_large, is_history_worth_freeing};

/// The limits that a node was started with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct SpaceLimits {
    /// The quota of a keyspace that has none of its own.
    pub(crate) quota: Option<u64>,
    /// Bytes that all replicas of the node may hold together.
    pub(crate) data_bytes: Option<u64>,
    /// The size of the reserve on its disk.
    pub(crate) reserve_bytes: u64,
    /// Whether history is kept for a period, which ends early if space is short.
    pub(crate) has_retention: bool,
}

/// The limits of this node, and how near it and its peers are to them.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    limits: SpaceLimits,
    /// What the replicas held at the last tick, plus the growth of the writes in flight then and admitted since.
    used: u64,
    /// The most history that a replica should keep, if all of it together took too much memory at the last tick.
    history_max: Option<u64>,
    /// The peers that are heard and say that they are short of memory.
    short_peers: BTreeMap<NodeId, MemoryHealth>,
    /// The groups that had an alarm at the last tick.
    alarmed: BTreeSet<GroupId>,
    /// The groups that this node leads, and must compact because disks are full.
    on_full_disks: BTreeSet<GroupId>,
}

impl Quotas {
    pub(crate) fn new(limits: SpaceLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// What this node tells its peers.
    pub(crate) fn memory(&self) -> MemoryHealth {
        let is_full = self.limits.data_bytes.is_some_and(|most| self.used >= most);
        MemoryHealth { is_full, history_max: self.history_max }
    }

    /// The memory that background work may fill. The last eighth is the clients' share.
    pub(crate) fn headroom(&self) -> u64 {
        self.limits.data_bytes.map_or(u64::MAX, |most| (most - most / 8).saturating_sub(self.used))
    }

    /// Whether a peer says that it has reached its memory limit.
    pub(crate) fn is_full(&self, peer: NodeId) -> bool {
        self.short_peers.get(&peer).is_some_and(|it| it.is_full)
    }

    /// A shard's part of the quota of its keyspace.
    pub(crate) fn quota_of(&self, groups: &Groups, group: GroupId) -> u64 {
        let keyspace = groups.metadata().and_then(|it| it.keyspaces().of_shard(group));
        let whole = keyspace.and_then(|it| it.quota).or(self.limits.quota).unwrap_or(u64::MAX);
        let shards = keyspace.map_or(1, |it| it.shards.len().max(1));
        let service = keyspace.map(|it| it.service).unwrap_or_default();
        (whole / shards as u64).min(service.shard_bytes_max())
    }

    /// What the shard of a local replica may hold. Every replica must store what is committed, so one without memory
    /// stops the growth of the shard.
    pub(crate) fn space_of(&self, groups: &Groups, replica: &Replica) -> Space {
        let log = &replica.log;
        let group = log.sender.group;
        let holds = |node: NodeId| log.members().votes(node) || log.members().learns(node);
        let peers = self.short_peers.iter().filter(|(node, _)| holds(**node));
        let mut holders =
            [(log.me, self.memory())].into_iter().chain(peers.map(|(node, it)| (*node, *it)));
        Space {
            node: log.me,
            quota: self
                .quota_of(groups, group)
                .min(STATE_BYTES_MAX + replica.machine().large_values().bytes),
            is_sharded: is_sharded(groups, group),
            history_max: holders.clone().filter_map(|(_, it)| it.history_max).min(),
            is_disk_full: self.on_full_disks.contains(&group),
            out_of_memory: holders.find(|(_, it)| it.is_full).map(|(node, _)| node),
        }
    }

    /// Counts a write that this node has admitted.
    pub(crate) const fn on_admitted(&mut self, growth: u64) {
        self.used = self.used.saturating_add(growth);
    }

    /// Another node says how near it is to its memory limit.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, memory: MemoryHealth) {
        if memory == MemoryHealth::default() {
            self.short_peers.remove(&from);
        } else {
            self.short_peers.insert(from, memory);
        }
    }

    /// Whether the leader of a group compacts its history when space is short. Otherwise only clients do.
    fn compacts(&self, groups: &Groups, group: GroupId) -> bool {
        self.limits.has_retention || is_sharded(groups, group)
    }

    /// The groups that this node leads and that have more history than one of their holders has memory for.
    fn with_too_much_history(&self, groups: &Groups) -> Vec<GroupId> {
        if self.history_max.is_none() && self.short_peers.is_empty() {
            return Vec::new();
        }
        let has_too_much = |replica: &Replica| {
            let most = self.space_of(groups, replica).history_max;
            most.is_some_and(|most| history_in_memory(replica) > most)
        };
        let led = groups
            .range(GroupId::DEFAULT..)
            .filter(|(group, it)| it.log.leads() && self.compacts(groups, *group));
        led.filter(|(_, it)| has_too_much(it)).map(|(group, _)| group).collect()
    }

    /// The groups that this node leads and must compact, because their history takes too much memory or is in the way on
    /// a full disk. A deletion frees nothing before that.
    pub(super) fn find_compactions(&mut self, groups: &Groups, space: &DiskSpace) -> Vec<GroupId> {
        self.on_full_disks.clear();
        if space.account.usage().is_some() && space.is_any_full() {
            let all_history: u64 =
                groups.iter().map(|(_, it)| it.machine().summary().history).sum();
            for (group, replica @ Replica { log, .. }) in groups.range(GroupId::DEFAULT..) {
                let Summary { bytes, history, .. } = replica.machine().summary();
                let have_writes_stopped =
                    self.compacts(groups, group) && !space.is_enough(log.me, group, log.members());
                // No client can compact a keyspace with several shards, so a deletion alone must be able to free a full voter.
                // But that must not cost the others a short history, which would free little.
                let fills_voter = is_sharded(groups, group)
                    && history > bytes / 4
                    && all_history > self.limits.reserve_bytes / 2
                    && !space.full_of(log.me, group, log.members()).is_empty();
                let is_needed = have_writes_stopped || fills_voter;
                if is_needed && log.leads() && is_history_worth_freeing(bytes, history) {
                    self.on_full_disks.insert(group);
                }
            }
        }
        let mut compacting = self.with_too_much_history(groups);
        compacting.extend(&self.on_full_disks);
        compacting
    }

    /// The group that should write a checkpoint early, because the large values that wait for one take much of a small memory.
    pub(crate) fn with_too_many_unsaved_values(&self, groups: &Groups) -> Option<GroupId> {
        let unsaved = groups
            .iter()
            .filter(|(_, it)| it.checkpoints.is_idle())
            .map(|(group, it)| (unsaved_bytes(it), group));
        let unsaved: Vec<_> = unsaved.filter(|(bytes, _)| *bytes > 0).collect();
        let is_too_much =
            unsaved.iter().map(|(bytes, _)| bytes).sum::<u64>() > self.limits.data_bytes? / 8;
        unsaved.into_iter().max().filter(|_| is_too_much).map(|(_, group)| group)
    }

    /// Measures the replicas, reports the alarms that began or ended, and tells the awake replicas their space.
    pub(crate) fn tick(
        &mut self,
        groups: &mut Groups,
        in_flight: u64,
        is_heard: impl Fn(NodeId) -> bool,
        out: &mut Vec<Action>,
    ) {
        self.short_peers.retain(|peer, _| is_heard(*peer));
        self.alarmed.retain(|group| groups.has(*group));
        self.used = in_flight;
        let mut history = 0;
        let mut longest = 0;
        for (group, replica) in groups.range(GroupId::DEFAULT..) {
            let summary = replica.machine().summary();
            self.used +=
                summary.bytes - replica.machine().large_values().bytes + unsaved_bytes(replica);
            if summary.history > 0 && !replica.is_dormant && self.compacts(groups, group) {
                let own = history_in_memory(replica);
                history += own;
                longest = longest.max(own);
            }
            let is_alarmed = summary.is_read_only() && !replica.is_dormant;
            if is_alarmed && self.alarmed.insert(group) {
                out.push(Action::Note(alarm_note(groups, group, replica)));
            } else if !is_alarmed && self.alarmed.remove(&group) {
                out.push(Action::Note(Note::AlarmEnded { group }));
            }
        }
        // The longest histories are halved first, so a keyspace with little history keeps it.
        let is_too_large = |most| is_history_too_large(most, self.used, history);
        self.history_max = self.limits.data_bytes.is_some_and(is_too_large).then_some(longest / 2);
        let space = |it: &Replica| (it.log.sender.group, self.space_of(groups, it));
        for (group, space) in groups.awake().map(space).collect::<Vec<_>>() {
            groups.get_mut(group).into_iter().for_each(|it| it.state.space = Some(space));
        }
    }
}

fn history_in_memory(replica: &Replica) -> u64 {
    replica.machine().summary().history - replica.machine().large_values().history
}

/// At most the bytes of a replica's large values that are in memory because no checkpoint has them yet.
fn unsaved_bytes(replica: &Replica) -> u64 {
    replica.machine().large_values().bytes.min(replica.checkpoints.stored.since())
}

/// Whether a group's keyspace has other shards. Without the metadata it may, and its alarm must not wait for a command
/// that cannot reach it.
fn is_sharded(groups: &Groups, group: GroupId) -> bool {
    let keyspace = groups.metadata().and_then(|it| it.keyspaces().of_shard(group));
    keyspace.map_or(group != GroupId::DEFAULT, |it| it.shards.len() > 1)
}

/// The node whose memory limit has raised the alarm of a replica's shard.
pub(crate) fn out_of_memory(replica: &Replica) -> Option<NodeId> {
    match replica.machine().service().and_then(State::shortage)? {
        Shortage::Memory(node) => Some(node),
        Shortage::Quota { .. } => None,
    }
}

fn alarm_note(groups: &Groups, group: GroupId, replica: &Replica) -> Note {
    let keyspace = groups.metadata().and_then(|it| it.keyspaces().of_shard(group));
    let unnamed = if group == GroupId::DEFAULT { "default" } else { "unknown" };
    let kinds = replica.machine().summary().alarms.into_iter().map(|it| it.kind);
    Note::Alarm {
        group,
        keyspace: keyspace.map_or(unnamed, |it| &it.name).into(),
        kind: kinds.max().unwrap_or(model::AlarmKind::NoSpace),
        out_of_memory: out_of_memory(replica),
    }
}
