//! Reads the data directory of a stopped node without modifying it.

use super::copy::GroupCopy;
use super::history::History;
use super::report::RescueError;
use super::values::SurvivingValues;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use base::cipher::MasterKeys;
use base::{ClusterId, ClusterIdentity, GroupId, Incarnation, Index, NodeId};
use consensus::kind::ProtocolKind;
use core::cell::RefCell;
use journal::disk::Disk;
use journal::disk_view::DiskView;
use journal::identity;
use metadata::keyspace::Shard;
use metadata::state::Metadata;
use node::lane::boot::{BootError, StoredGroups, read_groups};

/// The contents of a surviving data directory.
#[derive(Debug)]
pub struct Survivor {
    pub(super) name: String,
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) protocol: ProtocolKind,
    pub(super) copies: BTreeMap<GroupId, GroupCopy>,
    /// The replicas for which the directory has a log but no checkpoint.
    orphans: BTreeSet<(GroupId, Incarnation)>,
    damage: Option<String>,
    ignored: Vec<String>,
}

impl Survivor {
    /// Returns the name of the node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the ID of the cluster that the node belonged to.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns a description of the damage if the node may be missing entries that it acknowledged.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// Returns the checkpoints and log files that could not be used, each with the reason.
    #[must_use]
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Returns true if the directory has more of a group than the log of a removed replica.
    pub(super) fn has_replica(&self, group: GroupId) -> bool {
        self.copies.contains_key(&group) && self.orphans.iter().all(|(it, _)| *it != group)
    }

    /// Returns this directory's copy of a shard, excluding any logs left behind by removed
    /// replicas.
    pub(super) fn copy_of(&self, shard: &Shard) -> Option<GroupCopy> {
        let mut copy = self.copies.get(&shard.group)?.clone();
        let assigned = shard.since(self.node);
        let is_removed = |it: Incarnation| {
            self.orphans.contains(&(shard.group, it)) && assigned != Some(Index(it.0))
        };
        copy.logs = copy.logs.iter().filter(|it| !is_removed(it.incarnation)).cloned().collect();
        Some(copy)
    }

    /// Returns the cluster identity, if one has been committed in this directory's copy of the
    /// metadata.
    pub(super) fn cluster_identity(&self) -> Result<Option<ClusterIdentity>, RescueError> {
        let own = self.copies.get(&GroupId::METADATA).map(core::slice::from_ref);
        let Some(history) = own.and_then(History::choose) else { return Ok(None) };
        let mut copy = history.base.clone();
        copy.apply(history.split_at_commit().0)?;
        Ok(copy.machine.metadata().and_then(Metadata::identity))
    }
}

/// Reads the data directory of a stopped node without modifying it.
pub fn look(
    mut directory: Box<dyn Disk>,
    master_keys: Option<&MasterKeys>,
    segment_bytes: u64,
) -> Result<Survivor, RescueError> {
    let mut disk = DiskView::new(&mut *directory);
    let known =
        identity::salvage(&mut disk).map_err(RescueError::Identity)?.ok_or(RescueError::Empty)?;
    let number = known.bootstrap.protocol;
    let protocol = ProtocolKind::from_u8(number).ok_or(RescueError::Protocol(number))?;
    let unreadable = |why: BootError| RescueError::Unreadable(format!("{why}"));
    let StoredGroups { groups, orphans, value_files, damage, ignored } =
        read_groups(&mut disk, known.owner, master_keys, protocol, segment_bytes)
            .map_err(unreadable)?;
    let values = Rc::new(SurvivingValues {
        node: known.name.clone(),
        disk: RefCell::new(directory),
        files: value_files,
    });
    let copy = |(group, (state, logs))| {
        (group, GroupCopy::new(group, protocol, state, logs, Rc::clone(&values)))
    };
    let cluster = known.owner.cluster;
    let copies = groups.into_iter().map(copy).collect();
    Ok(Survivor {
        node: known.owner.node,
        name: known.name,
        cluster,
        protocol,
        copies,
        orphans,
        damage,
        ignored,
    })
}
