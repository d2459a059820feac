//! Opens a checkpoint of cluster version 1, whose manifest does not say whether it was installed.
//!
//! The log beside a checkpoint from another node may hold entries that were never committed. Without the manifest's
//! word, the log is trusted only if its own entries or its commit index show that it leads to the checkpoint.

use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use journal::history::GroupRecovered;

/// Guesses from the shape of a log that begins before `place` whether it has the entries of the checkpoint there.
pub(super) fn leads_to(kind: ProtocolKind, found: &GroupRecovered, place: Place) -> bool {
    if kind.has_gaps() {
        // A matching slot proves nothing about the slots before it.
        return found.committed >= place.index;
    }
    match found.entries.get(&place.index) {
        Some(entry) => entry.ballot == place.ballot,
        // A conflicting entry would still be here (I150), so any later entries follow the checkpoint.
        None => !found.entries.is_empty(),
    }
}
