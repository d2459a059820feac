//! Serializes the state into chunks, and restores it from them. It uses `apply`, `store` and
//! `request`.
//!
//! ```text
//! head      revision u64 | compacted revision + 1 u64 | n v, n alarms
//! leases    for each: id i64 | ttl ms v | log time at which the TTL started v | fixed u8
//! keys      the versions that can still be read or watched (`version`)
//! ```
//!
//! For large values, these chunks only contain the length and checksum. The bytes are stored by
//! [`model::chunk::layout`].
//!
//! The chunks do not depend on the tree shape, the sweep progress, or whether the state was itself
//! restored. Derived data is not stored. This includes the keys attached to each lease, the changes
//! in each revision, digests and byte counts.

mod by_revision;
mod prefetch;
mod restore;

mod transfer;
mod version;

use crate::apply::state::Data;
use crate::store::{Store, VersionCursor};
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Codec, Reader, Writer};
pub use by_revision::{ByRevision, StoredVersion};
use bytes::Bytes;
use model::chunk::{FIRST_KIND, SnapshotError, fill};
use model::contract::Checkpoint;
use model::value::ValueHandle;
use prefetch::Prefetch;
use restore::PartialData;

/// The chunk kind for leases, ordered by ID.
const LEASES: u8 = FIRST_KIND;
/// The chunk kind for versions, ordered by key and revision.
const KEYS: u8 = FIRST_KIND + 1;

/// The position at which the next chunk starts.
#[derive(Clone, Debug, Default)]
pub struct Cursor {
    next: Option<Next>,
    /// The large values encountered so far.
    values: Vec<ValueHandle>,
}

#[derive(Clone, Debug)]
enum Next {
    /// Leases, starting at the given ID.
    Leases(i64),
    /// Versions, starting at the given position.
    Keys(VersionCursor),
    End,
}

impl Checkpoint for Data {
    type Cursor = Cursor;
    type Partial = PartialData;

    fn freeze(&self) -> Self {
        Self { store: self.store.without_history(), ..self.clone() }
    }

    fn put_head(&self, out: &mut Vec<u8>) {
        out.put_u64(self.store.revision().0);
        out.put_u64(self.store.compacted().map_or(0, |revision| revision.next().0));
        self.alarms.list().put(out);
    }

    fn take_values(cursor: &mut Cursor) -> Vec<ValueHandle> {
        core::mem::take(&mut cursor.values)
    }

    fn take_restored_values(partial: &mut PartialData) -> Vec<ValueHandle> {
        core::mem::take(&mut partial.values)
    }

    /// Releases keys as soon as they are encoded, so that overwritten data is not kept in memory
    /// longer than necessary.
    fn next_chunk(&mut self, cursor: &mut Cursor) -> Option<Bytes> {
        let (chunk, next) = match cursor.next.as_ref().unwrap_or(&Next::Leases(i64::MIN)) {
            Next::Leases(from) => self.leases_chunk(*from),
            Next::Keys(from) => self.versions_chunk(from, &mut cursor.values),
            Next::End => return None,
        };
        match &next {
            Next::Leases(_) => {}
            Next::Keys(from) => self.store.forget_below(&from.key),
            Next::End => self.store = Store::default(),
        }
        cursor.next = Some(next);
        chunk.or_else(|| self.next_chunk(cursor))
    }

    fn take_head(head: &mut Reader, log_time: u64) -> Result<PartialData, SnapshotError> {
        PartialData::new(head, log_time)
    }

    fn add_chunk(
        partial: &mut PartialData,
        kind: u8,
        mut items: Reader,
    ) -> Result<(), SnapshotError> {
        let mut is_first = true;
        while items.left() > 0 {
            match kind {
                LEASES => partial.add_lease(&mut items)?,
                KEYS => partial.add_version(&mut items, is_first)?,
                got => return Err(SnapshotError::Kind { got }),
            }
            is_first = false;
        }
        Ok(())
    }

    fn finish(partial: PartialData) -> Result<Self, SnapshotError> {
        partial.finish()
    }
}

impl Data {
    fn leases_chunk(&self, from: i64) -> (Option<Bytes>, Next) {
        let (chunk, next) = fill(LEASES, self.leases.times_from(from), |out, lease, _| {
            lease.put(out);
            hash64(&lease.id.to_le_bytes())
        });
        (chunk, next.map_or(Next::Keys(VersionCursor::default()), |lease| Next::Leases(lease.id)))
    }

    /// Encodes a chunk of versions. Each version's stored digest is reused as its hash, so nothing
    /// has to be hashed here.
    fn versions_chunk(
        &self,
        from: &VersionCursor,
        values: &mut Vec<ValueHandle>,
    ) -> (Option<Bytes>, Next) {
        let (chunk, next) =
            fill(KEYS, Prefetch::new(self.store.kept_from(from)), |out, kept, first| {
                version::write(out, kept, first);
                // The version that did not fit in a chunk is encoded again in the next one, so
                // avoid adding its value twice.
                let is_new =
                    |value: &&ValueHandle| values.last().is_none_or(|last| !last.is_shared(value));
                values.extend(kept.version.large().filter(is_new).cloned());
                kept.version.digest()
            });
        let cursor = next.map(|kept| VersionCursor {
            key: kept.version.key().into(),
            revision: kept.version.modified(),
        });
        (chunk, cursor.map_or(Next::End, Next::Keys))
    }
}
