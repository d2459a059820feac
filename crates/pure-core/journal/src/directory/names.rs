//! Recognizes the files that a node creates in its data directory. A node must never remove any
//! other file.

use crate::checkpoint;
use crate::directory::{identity, initial_disks, quarantine};
use crate::disk::{Disk, DiskError, DiskOp, RESERVE_FILE};
use crate::format::keyring;

/// The files that record the directory's owner, whether the node may vote, and its keys.
const IDENTITY_FILES: [&str; 4] =
    [identity::FILE, identity::NEXT_FILE, identity::NON_VOTING_FILE, keyring::FILE];

/// The name of the marker file that shows that a cluster was bootstrapped recently, and is still
/// watching for an earlier cluster with the same ID.
pub const BOOTSTRAPPED_FILE: &str = "node.bootstrapped";

/// The name of the file that records the last zxid and epoch of the ZooKeeper data that was
/// imported into this directory.
pub const IMPORTED_FILE: &str = "node.imported";

/// Returns true if `name` is a file that a node creates.
#[must_use]
pub fn is_own(name: &str) -> bool {
    IDENTITY_FILES.contains(&name)
        || [quarantine::MARK_FILE, quarantine::DIVERGED_FILE, BOOTSTRAPPED_FILE, IMPORTED_FILE]
            .contains(&name)
        || [RESERVE_FILE, initial_disks::FILE].contains(&name)
        || has_data(name)
}

/// Returns true if `name` is a log file or a checkpoint file.
pub(crate) fn has_data(name: &str) -> bool {
    quarantine::is_log(name)
        || quarantine::is_quarantined(name)
        || checkpoint::group_of(name).is_some()
}

/// Removes all of the node's files, except for the identity files, the key file and the non-voting
/// marker.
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
