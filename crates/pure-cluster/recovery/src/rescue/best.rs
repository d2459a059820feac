//! Recovers the most recent state of each group from several data directories, and reports what is
//! kept and lost.

use super::copy::GroupCopy;
use super::history::History;
use super::report::{Chosen, CopySummary, LostValues, RescueError, RescuePlan};
use super::survivor::Survivor;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index};
use consensus::entry::EntryKind;
use consensus::kind::ProtocolKind;
use metadata::keyspace::Shard;
use metadata::member::{Member, Role};
use metadata::rebuild::RebuildKind;
use metadata::state::change::Change;
use metadata::state::{Metadata, ReplacedShards};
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
    let best = BestCopies::of(survivors)?;
    let mut plan = report(&best, survivors)?;
    plan.older_copies = older_copies(&plan, survivors);
    let shards = plan.shards.iter_mut();
    plan.lost_values =
        shards.filter_map(|it| lost_values(best.groups.get(&it.group)?, it)).collect();
    Ok(plan)
}

/// Reads a shard's large values, and deducts the keys of those that are lost from its summary.
fn lost_values(copy: &GroupCopy, shard: &mut Chosen) -> Option<LostValues> {
    let mut machine = copy.machine.clone();
    let state = machine.service_mut()?;
    let keys = copy.drop_lost_values(state);
    shard.held.as_mut()?.keys = state.summary().keys;
    let skipped_writes = copy.skipped_writes;
    let keyspace = shard.keyspace.clone();
    (skipped_writes > 0 || !keys.is_empty()).then_some(LostValues {
        keyspace,
        keys,
        skipped_writes,
    })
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
    let current = chosen.filter(|it| it.held.is_some() && !it.is_outdated && !it.is_replaced);
    Ok(current.and_then(|it| best.groups.remove(&it.group)).map(|copy| copy.machine))
}

fn report(best: &BestCopies, survivors: &[Survivor]) -> Result<RescuePlan, RescueError> {
    let metadata = best.metadata()?;
    // A data directory keeps its original name even if the member is renamed, so match by ID.
    let is_named = |member: &Member, name: &str| {
        survivors.iter().any(|it| it.node == member.id && it.name == name)
    };
    let mut lost_keyspaces = best.keyspaces_of_unknown_groups(survivors);
    let chosen = |keyspace: &str, shard, group| {
        let held = best.held(group).cloned();
        let is_retired = |it: &GroupCopy| it.machine.rebuild_state().phase == ShardPhase::Retired;
        let is_reverted = best.reverted.contains(&group);
        let is_replaced = is_reverted
            || lost_keyspaces.contains(keyspace)
            || !best.unknown_groups.is_empty() && best.groups.get(&group).is_some_and(is_retired)
            || metadata.keyspaces().shard(group).is_some_and(|it| best.was_deleted(it, survivors));
        let is_current = |it: &Member| match metadata.keyspaces().shard(group) {
            Some(shard) => is_reverted || shard.since(it.id).is_some(),
            None => it.role != Role::Standby,
        };
        let is_outdated = held.as_ref().is_some_and(|held| {
            !metadata.members().all().any(|it| is_named(it, &held.node) && is_current(it))
        });
        Chosen {
            keyspace: keyspace.into(),
            shard,
            group,
            is_outdated,
            is_replaced: is_replaced && held.is_some(),
            held,
        }
    };
    let mut shards = Vec::from([chosen("default", 0, GroupId::DEFAULT)]);
    for keyspace in metadata.keyspaces().all() {
        let numbered = keyspace.shards.iter().enumerate();
        shards.extend(numbered.map(|(number, shard)| chosen(&keyspace.name, number, shard.group)));
    }
    lost_keyspaces.retain(|name| shards.iter().all(|it| it.keyspace != *name));
    Ok(RescuePlan {
        metadata: best.summaries.get(&GroupId::METADATA).ok_or(RescueError::NoMetadata)?.clone(),
        lost_protection: best.has_lost_protection(),
        shards,
        unknown_groups: best.unknown_groups.clone(),
        drops_newer_shards: best.drops_newer_shards,
        lost_keyspaces: lost_keyspaces.into_iter().collect(),
        older_copies: Vec::new(),
        lost_values: Vec::new(),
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
    /// The replaced shards that stand in for the current shards of their keyspace.
    reverted: BTreeSet<GroupId>,
    /// See [`RescuePlan::drops_newer_shards`].
    drops_newer_shards: bool,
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
            reverted: BTreeSet::new(),
            drops_newer_shards: false,
        };
        let mut groups: Vec<GroupId> =
            survivors.iter().flat_map(|it| it.copies.keys().copied()).collect();
        groups.sort_unstable();
        groups.dedup();
        // The metadata group comes first, and it describes the other groups.
        for group in groups {
            let copies = best.copies_of(group, survivors);
            if let Some(history) = History::choose(&copies) {
                let is_rebuilt =
                    best.metadata().is_ok_and(|it| it.rebuilds().fills(it.keyspaces(), group));
                best.replay(group, history, &copies, is_rebuilt)?;
            }
        }
        let replaced = best.metadata().map(|it| Vec::from_iter(it.rebuilds().replaced().cloned()));
        best.end_rebuild();
        for old in replaced.unwrap_or_default() {
            best.maybe_revert(&old, survivors)?;
        }
        match survivors.iter().find_map(Survivor::damage) {
            Some(damage) if best.metadata().is_err() => Err(RescueError::Damaged(damage.into())),
            _ => Ok(best),
        }
    }

    /// See [`RescuePlan::lost_protection`].
    pub(super) fn has_lost_protection(&self) -> bool {
        let mut fences =
            self.groups.values().filter_map(|it| it.machine.service()).map(|it| it.fence());
        self.metadata().is_ok_and(|it| {
            !it.users().enabled() && fences.any(|fence| fence > it.users().revision())
        })
    }

    /// Returns true if a holder of the shard has deleted its replica, and has seen newer metadata than
    /// the one that was recovered.
    fn was_deleted(&self, shard: &Shard, survivors: &[Survivor]) -> bool {
        let is_ahead =
            |it: &&Survivor| self.unknown_groups.iter().any(|group| it.copies.contains_key(group));
        let mut holders = survivors.iter().filter(|it| shard.since(it.node).is_some());
        holders.any(|it| is_ahead(&it) && !it.has_replica(shard.group))
    }

    /// Returns the summary of a group's copy, if that copy is usable.
    fn held(&self, group: GroupId) -> Option<&CopySummary> {
        let has_state = self.groups.get(&group).is_some_and(GroupCopy::has_state);
        // A replica without any entry says nothing about what the group contained.
        self.summaries.get(&group).filter(|it| has_state && it.index > Index::ZERO)
    }

    /// Returns to the shards that a rebuild has replaced, if they are complete and the current ones
    /// are not.
    fn maybe_revert(
        &mut self,
        old: &ReplacedShards,
        survivors: &[Survivor],
    ) -> Result<(), RescueError> {
        let Some(keyspace) = self.metadata()?.keyspaces().get(old.keyspace) else { return Ok(()) };
        if keyspace.shards.iter().all(|it| self.held(it.group).is_some()) {
            return Ok(());
        }
        let service = keyspace.service;
        let has_newer_shards = keyspace.shards.iter().any(|it| self.held(it.group).is_some());
        for group in old.groups() {
            let unassigned = Shard { group, ..Shard::default() };
            let mut copies =
                Vec::from_iter(survivors.iter().filter_map(|it| it.copy_of(&unassigned)));
            copies.iter_mut().for_each(|it| it.adopt(group, service, old.protocol));
            if let Some(history) = History::choose(&copies) {
                self.replay(group, history, &copies, old.were_filled)?;
            }
        }
        if old.groups().all(|group| self.held(group).is_some()) {
            self.reverted.extend(old.groups());
            self.drops_newer_shards |= has_newer_shards;
            self.change_metadata(|it| it.revert_rebuild(old));
        }
        Ok(())
    }

    /// Returns the keyspaces that the readable entries beyond the recovered metadata create or
    /// rebuild.
    fn keyspaces_of_unknown_groups(&self, survivors: &[Survivor]) -> BTreeSet<String> {
        let recovered = self.held(GroupId::METADATA).map_or(Index::ZERO, |it| it.index);
        let copies = survivors.iter().filter_map(|it| it.copies.get(&GroupId::METADATA));
        copies
            .filter(|_| !self.unknown_groups.is_empty())
            .flat_map(|it| it.logs.iter().flat_map(|log| log.entries()))
            .filter(|it| it.index > recovered && it.kind == EntryKind::Command)
            .filter_map(|it| match Change::decode_authorized(&it.body).ok()?.1 {
                Change::CreateKeyspace(new) | Change::BeginRebuild(new, ..) => Some(new.name),
                _ => None,
            })
            .collect()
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
        self.change_metadata(|it| it.end_rebuild(keeps_new_shards));
    }

    fn change_metadata(&mut self, change: impl FnOnce(&mut Metadata)) {
        let machine = self.groups.get_mut(&GroupId::METADATA).map(|it| &mut it.machine);
        if let Some(GroupMachine::Metadata(metadata)) = machine {
            change(metadata);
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

    /// Applies a history and keeps the result. `is_rebuilt` is true if a rebuild created the shard.
    fn replay(
        &mut self,
        group: GroupId,
        history: History<'_>,
        copies: &[GroupCopy],
        is_rebuilt: bool,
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
        let lost_entries = last_written.max(last_committed).0 - index.0;
        let summary = CopySummary {
            node: String::from(history.source.node()),
            is_quarantined: history.is_quarantined,
            index,
            term: copy.place.ballot.round,
            revision: copy.revision(),
            keys: copy.machine.service().map_or(0, |it| it.summary().keys),
            committed_revision,
            unconfirmed_entries: uncommitted.len() as u64,
            lost_entries,
            is_emptied: lost_entries > 0 && copy.machine.service().is_some_and(|it| it.is_empty()),
        };
        // A copy without all of its initial data is missing arbitrary keys, and not just the latest
        // writes.
        let state = copy.machine.rebuild_state();
        if is_rebuilt && (state.rebuild == Index::ZERO || state.phase == ShardPhase::Filling) {
            return Ok(());
        }
        self.summaries.insert(group, summary);
        self.groups.insert(group, copy);
        Ok(())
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
