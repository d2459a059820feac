//! Holds the entries of a quarantined log, as far as the node has memory for them.

use crate::disk::stable::readable::ReadableLog;
use crate::replica::Replica;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::GroupId;

/// The quarantined entries that follow each shard's checkpoint. They are kept until the repair
/// finishes, and are only used to recover a shard that has lost its quorum.
#[derive(Debug)]
pub(crate) enum QuarantinedLogs {
    /// Each shard's logs, and the memory that they use.
    Loaded(BTreeMap<GroupId, (Vec<ReadableLog>, u64)>),
    /// The entries are only on disk, so it is unknown what this node could contribute to a recovery.
    TooLarge,
}

impl Default for QuarantinedLogs {
    fn default() -> Self {
        Self::Loaded(BTreeMap::new())
    }
}

impl QuarantinedLogs {
    /// Keeps the quarantined logs of all groups except the metadata group and `default`.
    pub(crate) fn of_shards(all: BTreeMap<GroupId, Vec<ReadableLog>>) -> Self {
        let shards = all.into_iter().filter(|(group, _)| *group > GroupId::DEFAULT);
        let quarantined = shards.map(|(group, mut logs)| {
            logs.retain(|it| it.is_quarantined);
            let bytes = logs.iter().map(ReadableLog::bytes).sum();
            (group, (logs, bytes))
        });
        Self::Loaded(quarantined.collect())
    }

    pub(super) fn of(&self, group: GroupId) -> &[ReadableLog] {
        match self {
            Self::Loaded(all) => all.get(&group).map_or(&[], |(logs, _)| logs),
            Self::TooLarge => &[],
        }
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        if let Self::Loaded(all) = self {
            all.remove(&group);
        }
    }

    /// Releases the entries if they exceed `bytes_max`, and returns the memory that they still use.
    pub(crate) fn limit(&mut self, bytes_max: u64) -> u64 {
        let Self::Loaded(all) = self else { return 0 };
        let bytes = all.values().map(|(_, bytes)| bytes).sum();
        if bytes <= bytes_max {
            return bytes;
        }
        *self = Self::TooLarge;
        0
    }

    /// Returns true if a recovery from this replica could miss entries that are on its disk.
    pub(crate) fn may_have_unread_entries(&self, replica: &Replica) -> bool {
        matches!(self, Self::TooLarge) && replica.awaits_repair()
    }
}
