//! Shares a batch of changes among the watches that receive it. The batch is encoded once, by the
//! first connection that needs it.

use api::etcd::watch::encoded_events::EncodedEvents;
use etcd::{Change, Changes};
use model::contract::Change as _;
use std::sync::{Arc, OnceLock};

/// A batch is large if it exceeds this many bytes, counting [`CHANGE_BYTES`] for each change in
/// addition to its pairs.
const LARGE_BYTES: u64 = 256 << 10;
const CHANGE_BYTES: u64 = 256;

/// A batch of changes and its lazily computed encoding.
#[derive(Debug)]
pub(crate) struct EventBatch {
    batches: Arc<[Changes]>,
    encoded: OnceLock<Arc<EncodedEvents>>,
    /// The memory used by `batches`, excluding data that is shared with the history.
    pub(crate) own_bytes: usize,
    /// Whether encoding or freeing the batch would take too long for a socket thread.
    pub(crate) is_large: bool,
}

impl EventBatch {
    fn new(batches: Arc<[Changes]>) -> Self {
        let own = batches.iter().filter(|it| Arc::strong_count(&it.changes) == 1);
        // The pairs of a relayed watch are not part of any local history, so count them.
        let change_bytes = |change: &Change| {
            let pairs = std::iter::once(&change.kv).chain(&change.previous);
            size_of::<Change>() + pairs.map(|pair| pair.unshared_bytes()).sum::<usize>()
        };
        let changes = own.flat_map(|it| it.changes.iter());
        let own_bytes = size_of_val(&*batches) + changes.map(change_bytes).sum::<usize>();
        let mut bytes = 0;
        let is_large = batches.iter().flat_map(|it| it.changes.iter()).any(|change| {
            bytes += CHANGE_BYTES + change.bytes();
            bytes > LARGE_BYTES
        });
        Self { batches, encoded: OnceLock::new(), own_bytes, is_large }
    }

    pub(crate) fn changes(&self) -> Arc<[Changes]> {
        Arc::clone(&self.batches)
    }

    /// Returns the encoded events, computing them on first use.
    pub(crate) fn encoded(&self) -> Arc<EncodedEvents> {
        let make = || Arc::new(EncodedEvents::new(&self.batches));
        Arc::clone(self.encoded.get_or_init(make))
    }
}

/// Caches the last batch sent. One entry suffices, because watches that share a batch are notified
/// consecutively.
#[derive(Debug, Default)]
pub(crate) struct LastBatch(Option<Arc<EventBatch>>);

impl LastBatch {
    /// Returns the shared batch for these changes.
    pub(crate) fn of(&mut self, batches: Arc<[Changes]>) -> Arc<EventBatch> {
        match &self.0 {
            Some(event_batch) if Arc::ptr_eq(&event_batch.batches, &batches) => {
                Arc::clone(event_batch)
            }
            _ => Arc::clone(self.0.insert(Arc::new(EventBatch::new(batches)))),
        }
    }

    /// Clears the cache at the end of a turn.
    pub(crate) fn end(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Revision;

    #[test]
    fn batch_is_charged_only_for_values_that_it_does_not_share() {
        let create = Revision(2);
        let modified = Revision(2);
        let value = vec![0; 5000].into();
        let kv = etcd::KeyValue {
            key: Default::default(),
            create,
            modified,
            version: 1,
            lease: 0,
            value,
            extension: Default::default(),
        };
        let own_bytes = |change: Change| {
            EventBatch::new([Changes { revision: modified, changes: [change].into() }].into())
                .own_bytes
        };
        let change = Change { kv: kv.into(), deleted: false, previous: None };
        assert!(own_bytes(change.clone()) < 5000);
        assert!(own_bytes(change) > 5000);
    }

    #[test]
    fn watches_with_the_same_changes_share_one_encoded_batch() {
        let changes = |revision| -> Arc<[Changes]> {
            vec![Changes { revision: Revision(revision), changes: Vec::new().into() }].into()
        };
        let one = changes(7);
        let other = changes(7);
        let mut newest = LastBatch::default();
        let pages = [&one, &one, &other].map(|it| newest.of(Arc::clone(it)));
        assert!(Arc::ptr_eq(&pages[0], &pages[1]));
        assert!(
            !Arc::ptr_eq(&pages[1], &pages[2]),
            "equal changes in different allocations are not shared"
        );
        assert!(
            Arc::ptr_eq(&pages[0].encoded(), &pages[1].encoded()),
            "a batch is encoded only once"
        );
        assert_eq!(pages[2].batches[0].revision, Revision(7));
    }
}
