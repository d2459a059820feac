//! Selects the most up-to-date state of each group from several data directories.

use super::copy::{self, GroupCopy};
use super::report::{Chosen, RescueError};
use super::survivor::Survivor;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Index};
use consensus::kind::ProtocolKind;
use metadata::member::{Member, Role};
use metadata::state::Metadata;
use node::state::machine::GroupMachine;

/// Reports the state with which each shard of the new cluster would start.
pub fn choose(survivors: &[Survivor]) -> Result<Vec<Chosen>, RescueError> {
    report(&BestCopies::of(survivors)?, survivors)
}

/// The most up-to-date state of the first shard of a keyspace. `None` if no survivor is a current holder of it.
pub fn state_of(
    survivors: &[Survivor],
    keyspace: &str,
) -> Result<Option<GroupMachine>, RescueError> {
    let mut best = BestCopies::of(survivors)?;
    let chosen = report(&best, survivors)?.into_iter().find(|it| it.keyspace == keyspace);
    let current = chosen.filter(|it| it.held.is_some() && !it.is_outdated);
    Ok(current.and_then(|it| best.groups.remove(&it.group)).map(|(_, copy)| copy.machine))
}

fn report(best: &BestCopies, survivors: &[Survivor]) -> Result<Vec<Chosen>, RescueError> {
    let metadata = best.metadata()?;
    // A directory keeps its first name, and its member may have another.
    let is_named = |member: &Member, name: &str| {
        survivors.iter().any(|it| it.node == member.id && it.name == name)
    };
    let chosen = |keyspace: &str, shard, group| {
        let held = best.groups.get(&group).and_then(|(node, copy)| copy.held(node));
        let is_current = |it: &Member| match metadata.keyspaces().shard(group) {
            Some(shard) => shard.since(it.id).is_some(),
            None => it.role != Role::Standby,
        };
        let is_outdated = held.as_ref().is_some_and(|held| {
            !metadata.members().all().any(|it| is_named(it, &held.node) && is_current(it))
        });
        // A standby that never voted has an empty replica of `default`, which is no copy.
        let held = held.filter(|it| !is_outdated || it.index > Index::ZERO);
        Chosen {
            keyspace: keyspace.into(),
            shard,
            group,
            is_outdated: is_outdated && held.is_some(),
            held,
        }
    };
    let mut all = Vec::from([chosen("default", 0, GroupId::DEFAULT)]);
    for keyspace in metadata.keyspaces().all() {
        let shards = keyspace.shards.iter().enumerate();
        all.extend(shards.map(|(number, shard)| chosen(&keyspace.name, number, shard.group)));
    }
    Ok(all)
}

/// The most up-to-date state of each group, with the name of the node that it came from.
pub(super) struct BestCopies {
    /// The cluster's initial protocol.
    pub(super) protocol: ProtocolKind,
    pub(super) groups: BTreeMap<GroupId, (String, GroupCopy)>,
}

impl BestCopies {
    pub(super) fn of(survivors: &[Survivor]) -> Result<Self, RescueError> {
        let first = survivors.first().ok_or(RescueError::NoSurvivors)?;
        if let Some(other) = survivors.iter().find(|it| it.cluster != first.cluster) {
            return Err(RescueError::DifferentClusters(first.cluster, other.cluster));
        }
        let mut copies: BTreeMap<GroupId, Vec<(&Survivor, GroupCopy)>> = BTreeMap::new();
        for survivor in survivors {
            for (group, copy) in &survivor.copies {
                copies.entry(*group).or_default().push((survivor, copy.clone()));
            }
        }
        let mut best = Self { protocol: first.protocol, groups: BTreeMap::new() };
        // The metadata is the first group.
        for (group, mut copies) in copies {
            if group > GroupId::DEFAULT {
                let Ok(keyspaces) = best.metadata().map(Metadata::keyspaces) else { break };
                // The shard may have been deleted, or be newer than the surviving metadata.
                let Some(keyspace) = keyspaces.of_shard(group) else { continue };
                if let Some(shard) = keyspaces.shard(group) {
                    copies.retain(|(survivor, _)| !survivor.has_removed(shard));
                }
                for (_, copy) in &mut copies {
                    copy.adopt(group, keyspace.service, keyspace.protocol);
                }
            }
            let copies: Vec<_> =
                copies.into_iter().map(|(survivor, copy)| (survivor.name(), copy)).collect();
            best.groups.extend(copy::best(&copies)?.map(|best| (group, best)));
        }
        match survivors.iter().find_map(Survivor::damage) {
            Some(damage) if best.metadata().is_err() => Err(RescueError::Damaged(damage.into())),
            _ => Ok(best),
        }
    }

    pub(super) fn metadata(&self) -> Result<&Metadata, RescueError> {
        let found = self.groups.get(&GroupId::METADATA).map(|(_, copy)| &copy.machine);
        let metadata = found.and_then(GroupMachine::metadata);
        metadata.filter(|it| !it.members().is_empty()).ok_or(RescueError::NoMetadata)
    }
}
