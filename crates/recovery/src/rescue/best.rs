//! Selects the most up-to-date state of each group from several data directories.

use super::copy::{self, GroupCopy};
use super::report::{Chosen, RescueError};
use super::survivor::Survivor;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::GroupId;
use consensus::kind::ProtocolKind;
use metadata::keyspace::Shard;
use metadata::state::Metadata;
use node::state::machine::GroupMachine;

/// Reports the state with which each shard of the new cluster would start.
pub fn choose(survivors: &[Survivor]) -> Result<Vec<Chosen>, RescueError> {
    let best = BestCopies::of(survivors)?;
    let held = |group| best.groups.get(&group).and_then(|(node, copy)| copy.held(node));
    let default = GroupId::DEFAULT;
    let mut all = Vec::from([Chosen {
        keyspace: "default".into(),
        shard: 0,
        group: default,
        held: held(default),
    }]);
    for keyspace in best.metadata()?.keyspaces().all() {
        let chosen = |(shard, it): (usize, &Shard)| Chosen {
            keyspace: keyspace.name.clone(),
            shard,
            group: it.group,
            held: held(it.group),
        };
        all.extend(keyspace.shards.iter().enumerate().map(chosen));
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
        let mut copies: BTreeMap<GroupId, Vec<(&str, &GroupCopy)>> = BTreeMap::new();
        for survivor in survivors {
            for (group, copy) in &survivor.copies {
                copies.entry(*group).or_default().push((&survivor.name, copy));
            }
        }
        let mut groups = BTreeMap::new();
        for (group, copies) in copies {
            groups.extend(copy::best(&copies)?.map(|best| (group, best)));
        }
        Ok(Self { protocol: first.protocol, groups })
    }

    pub(super) fn metadata(&self) -> Result<&Metadata, RescueError> {
        let found = self.groups.get(&GroupId::METADATA).map(|(_, copy)| copy.machine());
        let metadata = found.and_then(GroupMachine::metadata);
        metadata.filter(|it| !it.members().is_empty()).ok_or(RescueError::NoMetadata)
    }
}
