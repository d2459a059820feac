//! Computes the space limits of each shard, from its share of the keyspace quota and the memory of
//! the nodes that hold it. [`model::quota`] enforces these limits.

mod pressure;

use super::groups::Groups;
use crate::disk::space::DiskSpace;
use crate::event::{Action, Note};
use crate::replica::Replica;
use crate::state::memory::MemoryAccount;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::{ServiceKind, State};
use base::limits::{CHECKPOINT_BYTES, STATE_BYTES_MAX};
use base::{GroupId, NodeId};
use model::quota::{Shortage, Space, is_history_worth_freeing};
use model::{Summary, Version};
use pressure::{History, MemoryPressure};

/// The space limits that a node was configured with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct SpaceLimits {
    /// The default quota for keyspaces that do not set their own, in bytes.
    pub(crate) quota: Option<u64>,
    /// The size of the disk reserve, in bytes.
    pub(crate) reserve_bytes: u64,
    /// True if history has a retention period. The period is cut short if space runs low.
    pub(crate) has_retention: bool,
}

/// This node's space limits, and the memory usage of this node and its peers.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    limits: SpaceLimits,
    pub(crate) pressure: MemoryPressure,
    /// The groups that had an alarm at the last tick.
    alarmed: BTreeSet<GroupId>,
    /// The groups that this node leads and must compact because of full disks.
    on_full_disks: BTreeSet<GroupId>,
}

impl Quotas {
    pub(crate) fn new(limits: SpaceLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Returns a shard's share of its keyspace's quota.
    pub(crate) fn quota_of(&self, groups: &Groups, group: GroupId) -> u64 {
        let keyspace = groups.metadata().and_then(|it| it.keyspaces().of_shard(group));
        let whole = keyspace.and_then(|it| it.quota).or(self.limits.quota).unwrap_or(u64::MAX);
        let shards = keyspace.map_or(1, |it| it.shards.len().max(1));
        let service = keyspace.map(|it| it.service).unwrap_or_default();
        (whole / shards as u64).min(service.shard_bytes_max())
    }

    /// Returns the space limits for the shard of a local replica. Every replica must store all
    /// committed data, so the shard cannot grow if any of them has no memory left for it.
    pub(crate) fn space_of(
        &self,
        groups: &Groups,
        memory: &MemoryAccount,
        replica: &Replica,
    ) -> Space {
        let log = &replica.log;
        let group = log.sender.group;
        let holds = |node: NodeId| log.members().votes(node) || log.members().learns(node);
        let keyspace = log.charge.keyspace();
        let peers = self.pressure.of_peers(keyspace).filter(|(node, _)| holds(*node));
        let mut holders =
            [(log.me, self.pressure.of_keyspace(memory, keyspace))].into_iter().chain(peers);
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

    /// Returns true if the group's leader compacts history automatically when space is low.
    /// Otherwise only clients compact it.
    fn compacts(&self, groups: &Groups, group: GroupId) -> bool {
        self.limits.has_retention || is_sharded(groups, group)
    }

    /// Returns the groups that this node leads and whose history exceeds the memory limit of one of
    /// their holders, or that have idle clients to evict.
    fn with_memory_to_free(&self, groups: &Groups, memory: &MemoryAccount) -> Vec<GroupId> {
        let is_short = self.pressure.is_any_short();
        let has_too_much = |replica: &Replica| {
            let most = self.space_of(groups, memory, replica).history_max;
            most.is_some_and(|most| history_in_memory(replica) > most)
        };
        let led = groups.range(GroupId::DEFAULT..).filter(|(_, it)| it.log.leads());
        let wanted = led.filter(|(group, it)| {
            is_short && self.compacts(groups, *group) && has_too_much(it)
                || it.writes.idle_clients.is_eviction_wanted
        });
        wanted.map(|(group, _)| group).collect()
    }

    /// Returns the groups that this node leads and must compact, because their history uses too
    /// much memory or is filling a disk. Deletions do not free any space until they are compacted.
    pub(super) fn find_compactions(
        &mut self,
        groups: &Groups,
        memory: &MemoryAccount,
        space: &DiskSpace,
    ) -> Vec<GroupId> {
        self.on_full_disks.clear();
        if space.account.usage().is_some() && space.is_any_full() {
            let all_history: u64 =
                groups.iter().map(|(_, it)| it.machine().summary().history).sum();
            for (group, replica @ Replica { log, .. }) in groups.range(GroupId::DEFAULT..) {
                let Summary { bytes, history, .. } = replica.machine().summary();
                let have_writes_stopped =
                    self.compacts(groups, group) && !space.is_enough(log.me, group, log.members());
                // Clients cannot compact a keyspace with several shards, so deletions alone must be
                // enough to free up a voter's full disk. A short history is kept, however, because
                // compacting it would free little space.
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
        let mut compacting = self.with_memory_to_free(groups, memory);
        compacting.extend(&self.on_full_disks);
        compacting
    }

    /// Decides whether history must be shortened, reports alarms that were raised or cleared, and
    /// updates the space limits of the replicas.
    pub(crate) fn tick(
        &mut self,
        groups: &mut Groups,
        memory: &MemoryAccount,
        version: Version,
        is_heard: impl Fn(NodeId) -> bool,
        out: &mut Vec<Action>,
    ) {
        self.alarmed.retain(|group| groups.has(*group));
        let mut histories = BTreeMap::<GroupId, History>::new();
        for (group, replica) in groups.range(GroupId::DEFAULT..) {
            let summary = replica.machine().summary();
            if summary.history > 0 && !replica.is_dormant && self.compacts(groups, group) {
                let keyspace = replica.log.charge.keyspace();
                histories.entry(keyspace).or_default().add(history_in_memory(replica));
            }
            let is_alarmed = summary.is_read_only() && !replica.is_dormant;
            if is_alarmed && self.alarmed.insert(group) {
                out.push(Action::Note(alarm_note(groups, group, replica)));
            } else if !is_alarmed && self.alarmed.remove(&group) {
                out.push(Action::Note(Note::AlarmEnded { group }));
            }
        }
        self.pressure.tick(memory, histories, version, is_heard);
        let space = |it: &Replica| (it.log.sender.group, self.space_of(groups, memory, it));
        for (group, space) in groups.awake().map(space).collect::<Vec<_>>() {
            groups.get_mut(group).into_iter().for_each(|it| it.state.space = Some(space));
        }
        if version >= Version::V4 {
            want_evictions(groups, memory);
        }
    }
}

/// Returns the memory available for background work. The last eighth of the limit is reserved for
/// client writes.
pub(crate) fn headroom(memory: &MemoryAccount) -> u64 {
    memory
        .shares()
        .data
        .map_or(u64::MAX, |most| (most - most / 8).saturating_sub(memory.total().stored))
}

/// Marks the shards that should evict their idle clients. That is all of them if the records of
/// clients take up much of this node's memory, and otherwise those that a full node has stopped.
fn want_evictions(groups: &mut Groups, memory: &MemoryAccount) {
    // Only etcd keyspaces have many shards, and an eviction can cost a ZooKeeper client its
    // connection.
    let client_bytes = |it: &Replica| {
        let state = it.machine().service().filter(|it| it.service() == ServiceKind::Etcd);
        state.map_or(0, State::client_bytes)
    };
    let total: u64 = groups.iter().map(|(_, it)| client_bytes(it)).sum();
    let is_too_much = memory.shares().data.is_some_and(|most| total > most / 8);
    for replica in groups.all_untouched() {
        replica.writes.idle_clients.is_eviction_wanted =
            client_bytes(replica) > 0 && (is_too_much || out_of_memory(replica).is_some());
    }
}

/// Returns a group that should write a checkpoint early, because its large values use too much
/// memory or because the WAL as a whole has grown too long.
///
/// Each group's own threshold does not bound the log as a whole. That matters for the time that a
/// restart takes, and for a damaged log, which must fit in memory to be of any use.
pub(super) fn with_checkpoint_due(groups: &Groups, memory: &MemoryAccount) -> Option<GroupId> {
    let idle = groups.iter().filter(|(_, it)| it.checkpoints.is_idle());
    let (bytes, group) = if memory.should_save_values() {
        idle.map(|(group, it)| (it.unsaved_bytes(), group)).max()?
    } else {
        let since = |it: &Replica| {
            it.checkpoints.stored.since().saturating_sub(it.checkpoints.cost(it.machine()))
        };
        let total: u64 = groups.iter().map(|(_, it)| since(it)).sum();
        let most = memory.shares().caches(memory.total().stored).max(2 * CHECKPOINT_BYTES);
        let is_writing = groups.awake().any(|it| it.checkpoints.stored.is_writing());
        idle.map(|(group, it)| (since(it), group)).max().filter(|_| total > most && !is_writing)?
    };
    (bytes > 0).then_some(group)
}

fn history_in_memory(replica: &Replica) -> u64 {
    replica.machine().summary().history - replica.machine().large_values().history
}

/// Returns true if a group's keyspace has more than one shard. If the metadata is unavailable, this
/// is assumed for all groups but `default`, so that an alarm never waits for a command that cannot
/// reach the shard.
fn is_sharded(groups: &Groups, group: GroupId) -> bool {
    let keyspace = groups.metadata().and_then(|it| it.keyspaces().of_shard(group));
    keyspace.map_or(group != GroupId::DEFAULT, |it| it.shards.len() > 1)
}

/// Returns the node whose memory limit caused the alarm on this replica's shard, if any.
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
