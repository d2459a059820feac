//! Reads filtered pages of history for watches.

use crate::command::{Change, Changes, KeyRange};
use crate::pair::Pair;
use crate::store::Store;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::limits::WATCH_BATCH_BYTES_MAX;

/// Selects the changes that a watch receives. The `Ord` implementation is arbitrary.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchFilter {
    /// The watched keys.
    pub range: KeyRange,
    /// Exclude puts.
    pub no_put: bool,
    /// Exclude deletions.
    pub no_delete: bool,
    /// Include the previous pair.
    pub want_previous: bool,
}

impl WatchFilter {
    /// Whether the watch wants this change.
    #[must_use]
    pub fn wants(&self, change: &Change) -> bool {
        let unwanted = if change.deleted { self.no_delete } else { self.no_put };
        !unwanted && self.range.contains(change.kv.key())
    }

    /// The matching changes of a revision, or `None`. If the filter removes nothing, returns the revision's own list,
    /// so that all such watches share it.
    #[must_use]
    pub fn select(&self, changes: &Changes) -> Option<Changes> {
        let as_is = |change: &Change| {
            self.wants(change) && (self.want_previous || change.previous.is_none())
        };
        if changes.changes.iter().all(as_is) {
            return Some(changes.clone());
        }
        let selected: Arc<[Change]> = changes
            .changes
            .iter()
            .filter(|change| self.wants(change))
            .map(|c| self.trim(c))
            .collect();
        (!selected.is_empty()).then_some(Changes { revision: changes.revision, changes: selected })
    }

    fn trim(&self, change: &Change) -> Change {
        Change {
            kv: change.kv.clone(),
            deleted: change.deleted,
            previous: change.previous.clone().filter(|_| self.want_previous),
        }
    }
}

/// A page of history, filtered for one watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesPage {
    /// Revisions with at least one wanted change, whole, in ascending order.
    pub batches: Vec<Changes>,
    /// The revision at which to resume. It is above the current revision once all history was examined, even if
    /// nothing matched.
    pub next: Revision,
}

/// The requested history has been compacted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compacted {
    /// The oldest revision that can be watched.
    pub oldest: Revision,
}

/// The matching changes of at most `revisions_max` (at least one) revisions from `from` on. The limit counts examined
/// revisions, matching or not, to bound the cost, so a page may be empty although more follow. A page also ends at
/// `WATCH_BATCH_BYTES_MAX`.
pub(crate) fn changes(
    store: &Store,
    filter: &WatchFilter,
    from: Revision,
    revisions_max: usize,
) -> Result<ChangesPage, Compacted> {
    if let Some(oldest) = store.compacted().filter(|oldest| from < *oldest) {
        return Err(Compacted { oldest });
    }
    if from > store.revision() {
        return Ok(ChangesPage { batches: Vec::new(), next: from });
    }
    let mut page = ChangesPage { batches: Vec::new(), next: store.revision().next() };
    let mut bytes = 0u64;
    for (seen, changes) in store.since(from).enumerate() {
        let wanted = filter.select(&changes);
        bytes = bytes.saturating_add(wanted.as_ref().map_or(0, size));
        let full = bytes > WATCH_BATCH_BYTES_MAX && !page.batches.is_empty();
        if seen >= revisions_max.max(1) || full {
            page.next = changes.revision;
            break;
        }
        page.batches.extend(wanted);
    }
    base::invariant!(I59, page.next > from);
    Ok(page)
}

/// The bytes of keys and values that are sent to the client.
fn size(changes: &Changes) -> u64 {
    let of = |change: &Change| {
        change.kv.bytes().saturating_add(change.previous.as_ref().map_or(0, Pair::bytes))
    };
    changes.changes.iter().map(of).fold(0, u64::saturating_add)
}
