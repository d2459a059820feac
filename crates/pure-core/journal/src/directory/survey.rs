//! Finds the checkpoints and quarantined logs that still have to be rewritten or removed before a
//! key rotation is complete.
//!
//! The survey scans the directory instead of relying on in-memory state, so it also finds files
//! left behind by a crash or an abandoned fetch. It does not cover the live log, which tracks its
//! own files.

use crate::checkpoint::{Slot, chunk_of, group_of_values, key_of_chunk, manifest_of};
use crate::directory::{names, quarantine};
use crate::disk::DiskOp;
use crate::format::reserved::{OWNER_HEADER_BYTES, key_in};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::GroupId;
use base::cipher::KeyId;

/// The result of a [`Survey`].
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Findings {
    /// The checkpoint slots that contain a file that does not use the current key.
    pub slots: BTreeSet<(GroupId, Slot)>,
    /// The groups that have a large-value chunk that does not use the current key.
    pub values: BTreeSet<GroupId>,
    /// The total size of the files counted in `slots` and `values`, in bytes.
    pub checkpoint_bytes: u64,
    /// The total size of the quarantined logs, in bytes. They are kept until the node is repaired.
    pub quarantined_bytes: u64,
    /// The total size of all log and checkpoint files, in bytes.
    pub total_bytes: u64,
}

/// A survey in progress. It first lists the directory, and then reads the header of each manifest.
#[derive(Clone, Debug)]
pub struct Survey {
    current: KeyId,
    /// The names and sizes of the manifests that have not been read yet. `None` until the directory
    /// has been listed.
    unread: Option<Vec<(String, u64)>>,
    findings: Findings,
}

impl Survey {
    /// Starts a survey for files that do not use the key `current`.
    #[must_use]
    pub fn new(current: KeyId) -> Self {
        Self { current, unread: None, findings: Findings::default() }
    }

    /// Returns the next operation to perform, or `None` if the survey is complete.
    #[must_use]
    pub fn next_op(&self) -> Option<DiskOp> {
        let Some(unread) = &self.unread else { return Some(DiskOp::LIST) };
        Some(DiskOp::Read { file: unread.last()?.0.clone(), offset: 0, length: OWNER_HEADER_BYTES })
    }

    /// Handles the directory listing.
    pub fn on_listed(&mut self, mut files: Vec<(String, u64)>) {
        for (name, bytes) in files.iter().filter(|(name, _)| names::has_data(name)) {
            self.findings.total_bytes += bytes;
            if quarantine::is_quarantined(name) {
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

    /// Handles the header of a manifest. `begin` is empty if the file could not be read.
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

    /// Returns the result. Call this after [`Self::next_op`] has returned `None`.
    #[must_use]
    pub fn finish(self) -> Findings {
        self.findings
    }
}
