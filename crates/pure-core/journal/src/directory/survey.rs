//! Finds the checkpoints and quarantined logs that are not under the current data key. It asks the disk, not the node's
//! memory, so it also finds what a crash or an abandoned fetch has left. The log knows its own files.

use crate::checkpoint::{Slot, chunk_of, group_of_values, key_of_chunk, manifest_of};
use crate::directory::{lost, names};
use crate::disk::DiskOp;
use crate::format::reserved::{OWNER_HEADER_BYTES, key_in};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::GroupId;
use base::cipher::KeyId;

/// What a survey has found.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Findings {
    /// The slots that have a file under another key.
    pub slots: BTreeSet<(GroupId, Slot)>,
    /// The groups that have a chunk of values under another key.
    pub values: BTreeSet<GroupId>,
    /// Bytes of all those files.
    pub checkpoint_bytes: u64,
    /// Bytes of quarantined logs, which stay until the node is repaired.
    pub quarantined_bytes: u64,
    /// Bytes of all files of logs and checkpoints.
    pub total_bytes: u64,
}

/// A survey in progress. It lists the directory, and then reads the start of each manifest.
#[derive(Clone, Debug)]
pub struct Survey {
    current: KeyId,
    /// With their sizes. `None` until the directory is listed.
    unread: Option<Vec<(String, u64)>>,
    findings: Findings,
}

impl Survey {
    /// Looks for files that are not under this key.
    #[must_use]
    pub fn new(current: KeyId) -> Self {
        Self { current, unread: None, findings: Findings::default() }
    }

    /// The next operation, or `None` at the end.
    #[must_use]
    pub fn next_op(&self) -> Option<DiskOp> {
        let Some(unread) = &self.unread else { return Some(DiskOp::LIST) };
        Some(DiskOp::Read { file: unread.last()?.0.clone(), offset: 0, length: OWNER_HEADER_BYTES })
    }

    /// Takes the list of the directory.
    pub fn on_listed(&mut self, mut files: Vec<(String, u64)>) {
        for (name, bytes) in files.iter().filter(|(name, _)| names::has_data(name)) {
            self.findings.total_bytes += bytes;
            if lost::is_quarantined(name) {
                self.findings.quarantined_bytes += bytes.max(&1);
            } else if key_of_chunk(name) != Some(self.current) {
                self.add(chunk_of(name), *bytes);
                if let Some(group) = group_of_values(name) {
                    self.findings.values.insert(group);
                    self.findings.checkpoint_bytes += bytes.max(&1);
                }
            }
        }
        files.retain(|(name, _)| manifest_of(name).is_some());
        self.unread = Some(files);
    }

    /// Takes the start of a manifest, which is empty if it cannot be read.
    pub fn on_read(&mut self, begin: &[u8]) {
        if let Some((name, bytes)) = self.unread.as_mut().and_then(Vec::pop)
            && key_in(begin) != Some(self.current)
        {
            self.add(manifest_of(&name), bytes);
        }
    }

    fn add(&mut self, slot: Option<(GroupId, Slot)>, bytes: u64) {
        if let Some(slot) = slot {
            self.findings.slots.insert(slot);
            self.findings.checkpoint_bytes += bytes.max(1);
        }
    }

    /// The result, once [`Self::next_op`] has nothing left.
    #[must_use]
    pub fn finish(self) -> Findings {
        self.findings
    }
}
