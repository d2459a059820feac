//! Reads the data directory of a stopped node without modifying it.

use super::copy::GroupCopy;
use super::report::RescueError;
use super::values::SurvivingValues;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use base::cipher::MasterKeys;
use base::{ClusterId, GroupId, Incarnation, Index, NodeId};
use consensus::kind::ProtocolKind;
use core::cell::RefCell;
use journal::disk::Disk;
use journal::disk_view::DiskView;
use journal::identity;
use metadata::keyspace::Shard;
use node::lane::boot::{BootError, StoredGroups, read_groups};

/// The contents of a surviving data directory.
#[derive(Debug)]
pub struct Survivor {
    pub(super) name: String,
    pub(super) node: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) protocol: ProtocolKind,
    pub(super) copies: BTreeMap<GroupId, GroupCopy>,
    /// The incarnations of the copies that have only a log.
    orphans: BTreeMap<GroupId, Incarnation>,
    damage: Option<String>,
}

impl Survivor {
    /// The name of its node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The cluster that it was in.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// What is damaged, if anything. Of a group whose log is affected, only the checkpoint is used.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// Whether all that it has of a shard is the log of a replica that was removed.
    pub(super) fn has_removed(&self, shard: &Shard) -> bool {
        let orphan = self.orphans.get(&shard.group);
        orphan.is_some_and(|it| shard.since(self.node) != Some(Index(it.0)))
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
        identity::load(&mut disk).map_err(RescueError::Identity)?.ok_or(RescueError::Empty)?;
    let number = known.bootstrap.protocol;
    let protocol = ProtocolKind::from_u8(number).ok_or(RescueError::Protocol(number))?;
    let unreadable = |why: BootError| RescueError::Unreadable(format!("{why}"));
    let StoredGroups { groups, orphans, value_files, damage } =
        read_groups(&mut disk, known.owner, master_keys, protocol, segment_bytes)
            .map_err(unreadable)?;
    let values = Rc::new(SurvivingValues {
        node: known.name.clone(),
        disk: RefCell::new(directory),
        files: value_files,
    });
    let copy = |(group, (state, stable))| {
        (group, GroupCopy::new(group, protocol, state, stable, Rc::clone(&values)))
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
    })
}
