//! Recovers the most recent state of each group from several data directories, and reports what is
//! kept and lost.

use super::copy::GroupCopy;
use super::history::History;
use super::report::{Chosen, CopySummary, RescueError, RescuePlan};
use super::survivor::Survivor;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index};
use consensus::kind::ProtocolKind;
use metadata::keyspace::Shard;
use metadata::member::{Member, Role};
use metadata::rebuild::RebuildKind;
use metadata::state::Metadata;
use model::machine::rebuild::ShardPhase;
use node::state::machine::GroupMachine;

/// Returns a plan that describes the state that the new cluster would start with. Does not modify
/// anything.
///
/// # Errors
///
/// Fails if the directories belong to different clusters, or if none of them contains a readable
/// member list.
pub fn choose(survivors: &[Survivor]) -> Result<RescuePlan, RescueError> {
    let mut plan = report(&BestCopies::of(survivors)?, survivors)?;
    plan.older_copies = older_copies(&plan, survivors);
    Ok(plan)
}

/// See [`RescuePlan::older_copies`].
fn older_copies(plan: &RescuePlan, survivors: &[Survivor]) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let lost: Vec<_> = plan.shards.iter().filter(|it| it.held.is_none()).collect();
    if lost.is_empty() || survivors.len() == 1 {
        return found;
    }
    for survivor in survivors.chunks(1) {
        let Ok(alone) = choose(survivor) else { continue };
        for Chosen { keyspace, group, held, .. } in alone.shards {
            if let Some(held) = held
                && lost.iter().any(|it| it.keyspace == keyspace)
                && plan.shards.iter().all(|it| it.group != group)
            {
                found.push((keyspace, held.node));
            }
        }
    }
    found.dedup();
    found
}

/// Returns the most recent state of the first shard of a keyspace, or `None` if no survivor is a
/// current replica of that shard.
pub fn state_of(
    survivors: &[Survivor],
    keyspace: &str,
) -> Result<Option<GroupMachine>, RescueError> {
    let mut best = BestCopies::of(survivors)?;
    let chosen = report(&best, survivors)?.shards.into_iter().find(|it| it.keyspace == keyspace);
    let current = chosen.filter(|it| it.held.is_some() && !it.is_outdated);
    Ok(current.and_then(|it| best.groups.remove(&it.group)).map(|copy| copy.machine))
}

fn report(best: &BestCopies, survivors: &[Survivor]) -> Result<RescuePlan, RescueError> {
    let metadata = best.metadata()?;
    // A data directory keeps its original name even if the member is renamed, so match by ID.
    let is_named = |member: &Member, name: &str| {
        survivors.iter().any(|it| it.node == member.id && it.name == name)
    };
    let chosen = |keyspace: &str, shard, group| {
        let has_state = best.groups.get(&group).is_some_and(GroupCopy::has_state);
        // If there is no checkpoint and the start of the log is lost, nothing can be recovered.
        let is_usable = |it: &&CopySummary| it.index > Index::ZERO || it.lost_entries == 0;
        let held = best.summaries.get(&group).filter(|_| has_state).filter(is_usable).cloned();
        let is_current = |it: &Member| match metadata.keyspaces().shard(group) {
            Some(shard) => shard.since(it.id).is_some(),
            None => it.role != Role::Standby,
        };
        let is_outdated = held.as_ref().is_some_and(|held| {
            !metadata.members().all().any(|it| is_named(it, &held.node) && is_current(it))
        });
        // A standby that was never a voter has an empty replica of `default`, which does not count
        // as a copy.
        let held = held.filter(|it| !is_outdated || it.index > Index::ZERO);
        Chosen {
            keyspace: keyspace.into(),
            shard,
            group,
            is_outdated: is_outdated && held.is_some(),
            held,
        }
    };
    let mut shards = Vec::from([chosen("default", 0, GroupId::DEFAULT)]);
    for keyspace in metadata.keyspaces().all() {
        let numbered = keyspace.shards.iter().enumerate();
        shards.extend(numbered.map(|(number, shard)| chosen(&keyspace.name, number, shard.group)));
    }
    Ok(RescuePlan {
        metadata: best.summaries.get(&GroupId::METADATA).ok_or(RescueError::NoMetadata)?.clone(),
        has_authentication: metadata.users().enabled(),
        shards,
        unknown_groups: best.unknown_groups.clone(),
        older_copies: Vec::new(),
    })
}

/// The recovered state of each group.
pub(super) struct BestCopies {
    /// The cluster's initial protocol.
    pub(super) protocol: ProtocolKind,
    pub(super) groups: BTreeMap<GroupId, GroupCopy>,
    summaries: BTreeMap<GroupId, CopySummary>,
    /// See [`RescuePlan::unknown_groups`].
    unknown_groups: Vec<GroupId>,
}

impl BestCopies {
    pub(super) fn of(survivors: &[Survivor]) -> Result<Self, RescueError> {
        let first = survivors.first().ok_or(RescueError::NoSurvivors)?;
        check_same_cluster(survivors)?;
        let mut best = Self {
            protocol: first.protocol,
            groups: BTreeMap::new(),
            summaries: BTreeMap::new(),
            unknown_groups: Vec::new(),
        };
        let mut groups: Vec<GroupId> =
            survivors.iter().flat_map(|it| it.copies.keys().copied()).collect();
        groups.sort_unstable();
        groups.dedup();
        // The metadata group comes first, and it describes the other groups.
        for group in groups {
            let copies = best.copies_of(group, survivors);
            if let Some(history) = History::choose(&copies) {
                best.replay(group, history, &copies)?;
            }
        }
        best.end_rebuild();
        match survivors.iter().find_map(Survivor::damage) {
            Some(damage) if best.metadata().is_err() => Err(RescueError::Damaged(damage.into())),
            _ => Ok(best),
        }
    }

    /// Chooses between the old and the new shards of a rebuild that has not switched, according to
    /// the recovered metadata.
    ///
    /// That metadata can be older than the shards. A new shard only opens after the switch has been
    /// committed, so an open one proves that the old shards are out of date.
    fn end_rebuild(&mut self) {
        let Ok(metadata) = self.metadata() else { return };
        let Some(rebuild) = metadata.rebuilds().newest().filter(|it| it.can_be_cancelled()) else {
            return;
        };
        let Some(staging) = metadata.keyspaces().get(rebuild.target()) else { return };
        let new_shards: Vec<GroupId> = staging.shards.iter().map(|it| it.group).collect();
        let has_reached = |group: &GroupId, phase: ShardPhase| {
            let state = self.groups.get(group).map(|it| it.machine.rebuild_state());
            state.is_some_and(|it| (it.rebuild, it.phase) >= (rebuild.id, phase))
        };
        let has_switched = new_shards.iter().any(|it| has_reached(it, ShardPhase::Open));
        let is_complete = new_shards.iter().all(|it| has_reached(it, ShardPhase::Filled));
        // An old shard has all of its writes only if its log is readable up to the seal. A
        // shard that had lost its quorum was never sealed.
        let has_copy = |it: &Shard| {
            if rebuild.plan.lost.iter().any(|lost| lost.group == it.group) {
                return self.groups.get(&it.group).is_some_and(GroupCopy::has_state);
            }
            has_reached(&it.group, ShardPhase::Sealed)
        };
        let old = metadata.keyspaces().get(rebuild.keyspace());
        let has_old_shards = old.is_some_and(|it| it.shards.iter().all(has_copy));
        let was_cancelled = old
            .is_some_and(|it| it.shards.iter().any(|it| has_reached(&it.group, ShardPhase::Open)));
        let keeps_new_shards = if has_switched {
            // A complete but stale keyspace is better than one with missing shards.
            is_complete || !has_old_shards
        } else {
            // After a resharding, complete new shards have every write up to the seal, so they can
            // stand in for damaged old ones. Other rebuilds may have filled them from a backup.
            let is_resharding = rebuild.plan.kind == RebuildKind::Reshape;
            is_complete && !has_old_shards && is_resharding && !was_cancelled
        };
        if has_switched && !keeps_new_shards {
            self.unknown_groups.extend(new_shards);
        }
        let machine = self.groups.get_mut(&GroupId::METADATA).map(|it| &mut it.machine);
        if let Some(GroupMachine::Metadata(metadata)) = machine {
            metadata.end_rebuild(keeps_new_shards);
        }
    }

    /// Returns the copies of a group that the new cluster may use.
    fn copies_of(&mut self, group: GroupId, survivors: &[Survivor]) -> Vec<GroupCopy> {
        if group <= GroupId::DEFAULT {
            return survivors.iter().filter_map(|it| it.copies.get(&group).cloned()).collect();
        }
        let Ok(keyspaces) = self.metadata().map(Metadata::keyspaces) else { return Vec::new() };
        let Some((keyspace, shard)) = keyspaces.of_shard(group).zip(keyspaces.shard(group)) else {
            if !keyspaces.is_gone(group) {
                self.unknown_groups.push(group);
            }
            return Vec::new();
        };
        let mut copies: Vec<_> = survivors.iter().filter_map(|it| it.copy_of(shard)).collect();
        for copy in &mut copies {
            copy.adopt(group, keyspace.service, keyspace.protocol);
        }
        copies
    }

    fn replay(
        &mut self,
        group: GroupId,
        history: History<'_>,
        copies: &[GroupCopy],
    ) -> Result<(), RescueError> {
        let mut copy = history.base.with_values_of(copies);
        let (committed, uncommitted) = history.split_at_commit();
        copy.apply(committed)?;
        let committed_revision = copy.revision();
        copy.apply(uncommitted)?;
        let index = copy.place.index;
        let mut last_committed = index;
        let mut last_written = index;
        for log in copies.iter().flat_map(|it| it.logs.iter()) {
            last_committed = last_committed.max(log.committed());
            // Entries from an earlier leader that extend past the end of this history were never
            // committed, so they do not count as lost.
            if let Some(last) = log.last().filter(|it| it.ballot >= history.log.rank.ballot) {
                last_written = last_written.max(last.index);
            }
        }
        let summary = CopySummary {
            node: String::from(history.source.node()),
            is_quarantined: history.is_quarantined,
            index,
            term: copy.place.ballot.round,
            revision: copy.revision(),
            keys: copy.machine.service().map_or(0, |it| it.summary().keys),
            committed_revision,
            unconfirmed_entries: uncommitted.len() as u64,
            lost_entries: last_written.max(last_committed).0 - index.0,
        };
        if self.is_partly_filled(group, &copy) {
            return Ok(());
        }
        self.summaries.insert(group, summary);
        self.groups.insert(group, copy);
        Ok(())
    }

    /// Returns true if a rebuild created this shard, and the copy has not received all of its initial
    /// data. Such a copy is missing arbitrary keys, and not just the latest writes.
    fn is_partly_filled(&self, group: GroupId, copy: &GroupCopy) -> bool {
        let is_rebuilt = self.metadata().is_ok_and(|it| it.rebuilds().fills(it.keyspaces(), group));
        let state = copy.machine.rebuild_state();
        is_rebuilt && (state.rebuild == Index::ZERO || state.phase == ShardPhase::Filling)
    }

    pub(super) fn metadata(&self) -> Result<&Metadata, RescueError> {
        let metadata = self.groups.get(&GroupId::METADATA).and_then(|it| it.machine.metadata());
        metadata.filter(|it| !it.members().is_empty()).ok_or(RescueError::NoMetadata)
    }
}

/// Checks that all survivors belong to the same cluster.
///
/// A cluster ID is derived from the initial configuration, so a cluster that was restored or
/// re-bootstrapped can have the same ID as its predecessor. The random identity in the metadata
/// distinguishes them.
fn check_same_cluster(survivors: &[Survivor]) -> Result<(), RescueError> {
    let Some(first) = survivors.first() else { return Ok(()) };
    if let Some(other) = survivors.iter().find(|it| it.cluster != first.cluster) {
        return Err(RescueError::DifferentClusters(first.cluster, other.cluster));
    }
    let mut known = None;
    for survivor in survivors {
        let Some(identity) = survivor.cluster_identity()? else { continue };
        let (name, expected) = *known.get_or_insert((survivor.name(), identity));
        if identity != expected {
            return Err(RescueError::ReusedClusterId(name.into(), survivor.name().into()));
        }
    }
    Ok(())
}
