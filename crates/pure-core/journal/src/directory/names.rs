//! Tells the files that a node makes from everything else in its data directory. Only the former may be removed.

use crate::checkpoint;
use crate::directory::{identity, lost};
use crate::disk::{Disk, DiskError, DiskOp, RESERVE_FILE};
use crate::format::keyring;

/// The files that say whose directory it is, whether that node may vote, and which keys it has.
const IDENTITY_FILES: [&str; 4] =
    [identity::FILE, identity::NEXT_FILE, identity::NON_VOTING_FILE, keyring::FILE];

/// The marker of a new cluster that watches for an earlier cluster with its id.
pub const BOOTSTRAPPED_FILE: &str = "node.bootstrapped";

/// Says how far the files of a ZooKeeper went when they were imported into this directory.
pub const IMPORTED_FILE: &str = "node.imported";

/// Whether a node makes files of exactly this name.
#[must_use]
pub fn is_own(name: &str) -> bool {
    IDENTITY_FILES.contains(&name)
        || [lost::MARK_FILE, lost::DIVERGED_FILE, BOOTSTRAPPED_FILE, IMPORTED_FILE].contains(&name)
        || name == RESERVE_FILE
        || has_data(name)
}

/// Whether this is a file of a log or a checkpoint.
pub(crate) fn has_data(name: &str) -> bool {
    lost::is_log(name) || lost::is_quarantined(name) || checkpoint::group_of(name).is_some()
}

/// Removes all files of a node except its identities, its keys and its non-voting marker.
pub fn remove_data(disk: &mut dyn Disk) -> Result<(), DiskError> {
    let names = disk.list()?.into_iter().map(|(name, _)| name);
    let files = names.filter(|name| is_own(name) && !IDENTITY_FILES.contains(&name.as_str()));
    disk.sync(DiskOp::Remove { files: files.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::Slot;
    use crate::format::{log_start, segment};
    use crate::wal::durable_position;
    use base::{ChunkId, GroupId};

    #[test]
    fn is_own_rejects_file_names_that_only_resemble_data_files() {
        let log =
            [segment::file_name(0, 26), log_start::file_name(3), durable_position::file_name(0)];
        let quarantined = log.clone().map(|name| format!("lost-{name}"));
        let others = [
            format!("state-7-a-{}.chunk", ChunkId([0xab; 32])),
            checkpoint::manifest_name(GroupId(7), Slot::B),
            identity::FILE.into(),
        ];
        for name in log.iter().chain(&quarantined).chain(&others) {
            assert!(is_own(name), "{name}");
            assert!(!is_own(&format!("{name}.bak")) && !is_own(&format!("old-{name}")), "{name}");
        }
        for name in ["lost-keys.txt", "state-2024-01.json", "state-7-a-copy.chunk", "wal-0", ""] {
            assert!(!is_own(name), "{name}");
        }
    }
}
