//! Reads filtered pages of history for watches.

use crate::request::encode::EtcdRange;
use crate::store::{Change, Changes, RecordedChanges, RevisionRecord, Store};
use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Codec, Format, Read, Reader, Writer, read_flags};
use base::limits::WATCH_BATCH_BYTES_MAX;
use model::contract::{Change as _, Filter, NotRetained, Page};
use model::value::ValueNeeds;
use model::{Access, KeyRange, Need};

/// A batch of watch events. It contains complete revisions in order, each with at least one
/// matching change.
pub type Events = Arc<[Changes]>;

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
    /// Returns true if the change matches this filter.
    #[must_use]
    pub fn wants(&self, change: &Change) -> bool {
        let unwanted = if change.deleted { self.no_delete } else { self.no_put };
        !unwanted && self.range.contains(change.kv.key())
    }

    /// Returns the matching changes in a revision, or `None` if there are none. If nothing is
    /// filtered out, the original list is returned so that it can be shared between watches.
    #[must_use]
    pub fn of_revision(&self, changes: &Changes) -> Option<Changes> {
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

    /// Like [`Self::of_revision`], but for a history record. Changes that do not match are not
    /// cloned.
    fn of_record(&self, record: &RevisionRecord) -> Option<Changes> {
        let RecordedChanges::One(change) = &record.changes else {
            return self.of_revision(&record.changes());
        };
        let revision = record.revision;
        self.wants(change).then(|| Changes { revision, changes: Arc::from([self.trim(change)]) })
    }

    /// Returns the change as it is sent to the watch, without the previous pair unless that was
    /// requested.
    #[must_use]
    pub fn trim(&self, change: &Change) -> Change {
        Change {
            kv: change.kv.clone(),
            deleted: change.deleted,
            previous: change.previous.clone().filter(|_| self.want_previous),
        }
    }
}

impl Filter for WatchFilter {
    type Change = Change;
    type Events = Events;

    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        need(Need::Keys(Cow::Borrowed(&self.range), Access::READ));
    }

    fn keys(&self) -> KeyRange {
        self.range.clone()
    }

    fn select<'a>(&self, changes: impl Iterator<Item = &'a Change>) -> Events {
        let wanted: Vec<_> = changes.filter(|it| self.wants(it)).map(|it| self.trim(it)).collect();
        let batch = |changes: &[Change]| {
            Some(Changes { revision: changes.first()?.revision(), changes: changes.into() })
        };
        wanted.chunk_by(|a, b| a.revision() == b.revision()).filter_map(batch).collect()
    }

    fn changes(events: &Events) -> Vec<Change> {
        events.iter().flat_map(|it| it.changes.iter().cloned()).collect()
    }

    fn need_values(events: &Events, needs: &mut ValueNeeds) {
        events.iter().flat_map(|it| it.changes.iter()).for_each(|it| it.need_values(needs));
    }

    fn fill_values(events: &mut Events) {
        for Changes { changes, .. } in Arc::make_mut(events) {
            Arc::make_mut(changes).iter_mut().for_each(Change::fill_values);
        }
    }

    fn cover(&self, other: &Self) -> Self {
        Self {
            range: self.range.cover(&other.range),
            no_put: self.no_put && other.no_put,
            no_delete: self.no_delete && other.no_delete,
            want_previous: self.want_previous || other.want_previous,
        }
    }
}

/// Encoded as the range followed by a flags byte: 1 excludes puts, 2 excludes deletions, and 4
/// includes previous pairs.
impl Codec for WatchFilter {
    fn put(&self, out: &mut Vec<u8>) {
        EtcdRange::put(&self.range, out);
        let Self { no_put, no_delete, want_previous, .. } = *self;
        out.put_u8(u8::from(no_put) | u8::from(no_delete) << 1 | u8::from(want_previous) << 2);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let range = EtcdRange::take(reader)?;
        let flags = read_flags(reader, 0b111, "watch flags")?;
        let [no_put, no_delete, want_previous] = [1, 2, 4].map(|bit| flags & bit != 0);
        Ok(Self { range, no_put, no_delete, want_previous })
    }
}

/// Rejects a watch that starts at a compacted revision.
pub(crate) fn check_retained(store: &Store, from: Revision) -> Result<(), NotRetained> {
    let oldest = store.compacted().filter(|oldest| from < *oldest);
    oldest.map_or(Ok(()), |oldest| Err(NotRetained { oldest }))
}

/// Returns the matching changes starting at revision `from`. The page covers between one and
/// `revisions_max` revisions, and is also limited by `WATCH_BATCH_BYTES_MAX`.
///
/// If the range contains only a few keys, their versions are read directly, so that changes to
/// other keys cost nothing. Otherwise the history is scanned and every revision counts towards the
/// limit, whether or not it matches. A page can therefore be empty even though more changes follow.
pub(crate) fn changes(
    store: &Store,
    filter: &WatchFilter,
    from: Revision,
    revisions_max: usize,
) -> Result<Page<Events>, NotRetained> {
    check_retained(store, from)?;
    if from > store.revision() {
        return Ok(Page { events: Events::default(), next: from, visited: 0 });
    }
    let limit = revisions_max.max(1);
    let end = store.revision().next();
    let keys_max = usize::try_from(end.0 - from.0).map_or(limit, |behind| behind.min(limit));
    // Fetch one extra revision to find out where the next page begins.
    let page = match store.changes_by_key(&filter.range, from, limit.saturating_add(1), keys_max) {
        Some((changes, keys)) => {
            let filtered = |it: &Changes| (it.revision, it.changes.len(), filter.of_revision(it));
            page(changes.iter().map(filtered), limit, end, keys)
        }
        None => {
            let filtered =
                |it: &RevisionRecord| (it.revision, it.as_slice().len(), filter.of_record(it));
            page(store.since(from).map(filtered), limit, end, keys_max)
        }
    };
    base::invariant!(I59, page.next > from);
    Ok(page)
}

/// Builds a page from the first revisions in `history`, which ends before `end`. Each item consists
/// of a revision, its total number of changes, and the matching changes. `visited` is the cost
/// already spent on finding them.
fn page(
    history: impl Iterator<Item = (Revision, usize, Option<Changes>)>,
    limit: usize,
    end: Revision,
    mut visited: usize,
) -> Page<Events> {
    let mut batches = Vec::new();
    let mut next = end;
    let mut bytes = 0u64;
    for (seen, (revision, changes, wanted)) in history.enumerate() {
        if seen >= limit {
            next = revision;
            break;
        }
        visited += changes;
        let Some(wanted) = wanted else { continue };
        bytes = wanted.changes.iter().map(Change::bytes).fold(bytes, u64::saturating_add);
        if bytes > WATCH_BATCH_BYTES_MAX && !batches.is_empty() {
            next = revision;
            break;
        }
        batches.push(wanted);
    }
    Page { events: batches.into(), next, visited }
}
