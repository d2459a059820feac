//! Handles checkpoints from cluster version 1, whose manifests do not record whether they were
//! fetched from a peer.
//!
//! The log next to a fetched checkpoint may contain entries that were never committed. Since the
//! manifest cannot rule that out, the log is only trusted if its entries or its commit index show
//! that it leads to the checkpoint.

use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use journal::history::GroupRecovered;

/// Infers whether a log that starts before `place` contains the entries that the checkpoint at
/// `place` was built from.
pub(super) fn leads_to(kind: ProtocolKind, found: &GroupRecovered, place: Place) -> bool {
    if kind.has_gaps() {
        // In Multi-Paxos, a matching slot proves nothing about the slots before it.
        return found.committed >= place.index;
    }
    match found.entries.get(&place.index) {
        Some(entry) => entry.ballot == place.ballot,
        // A conflicting entry would have been retained (I150), so any later entries continue from
        // the checkpoint.
        None => !found.entries.is_empty(),
    }
}
