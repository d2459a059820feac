//! Chooses the history that each group starts from in the new cluster: a checkpoint, and a single
//! log that continues from it.
//!
//! Logs are never merged. Two logs can have different entries at the same index, and mixing them
//! would produce a state that no leader ever created and no client ever saw.

use super::copy::GroupCopy;
use alloc::vec::Vec;
use base::Index;
use consensus::entry::{Entry, Place};
use node::disk::stable::readable::Continuation;

/// A checkpoint and the entries after it. They may come from different nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct History<'a> {
    /// The copy whose checkpoint is used.
    pub(super) base: &'a GroupCopy,
    /// The copy whose log is used, or `base` if no log adds anything.
    pub(super) source: &'a GroupCopy,
    /// Whether the log from `source` was quarantined.
    pub(super) is_quarantined: bool,
    pub(super) log: Continuation<'a>,
}

impl<'a> History<'a> {
    /// Returns the most recent history that can be built from the given copies of a group, or
    /// `None` if there are no copies.
    pub(super) fn choose(copies: &'a [GroupCopy]) -> Option<Self> {
        // Checkpoints contain only committed entries, so they normally all lead to the same commit
        // index, and the newest is chosen. They can only disagree if replicas have diverged, in
        // which case the history from the later leader wins.
        let histories = copies.iter().map(|base| Self::from_checkpoint(base, copies));
        histories.max_by_key(|it| (it.last_committed(), it.base.place, it.base.initialized))
    }

    /// Extends the checkpoint of `base` with the log that would win an election.
    fn from_checkpoint(base: &'a GroupCopy, copies: &'a [GroupCopy]) -> Self {
        let log = Continuation { entries: &[], committed: base.place.index, rank: base.place };
        let mut best = Self { base, source: base, is_quarantined: false, log };
        let mut candidates = Vec::new();
        for source in copies {
            for readable in source.logs.iter() {
                let Some(log) = readable.continuation(base.protocol, base.place) else { continue };
                candidates.push(log);
                if log.rank > best.log.rank {
                    best = Self { base, source, is_quarantined: readable.is_quarantined, log };
                }
            }
        }
        // A replica with a shorter log may have recorded a later commit index.
        for other in candidates {
            let pairs = best.log.entries.iter().zip(other.entries);
            let shared = pairs.take_while(|(ours, theirs)| ours.ballot == theirs.ballot).count();
            let last_shared = Index(base.place.index.0 + shared as u64);
            best.log.committed = best.log.committed.max(other.committed.min(last_shared));
        }
        best
    }

    /// Splits the entries into those that are known to be committed and the rest.
    pub(super) fn split_at_commit(&self) -> (&'a [Entry], &'a [Entry]) {
        let entries = self.log.entries;
        entries.split_at(entries.partition_point(|it| it.index <= self.log.committed))
    }

    fn last_committed(&self) -> Place {
        let mut last = self.base.place;
        for entry in self.split_at_commit().0 {
            last = last.max(entry.place(last.ballot));
        }
        last
    }
}
