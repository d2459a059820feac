//! Serialises a point-in-time snapshot chunk by chunk while the machine keeps applying entries.

use super::chunk::{KEYS, LEASES, SEQUENCES, fill};
use super::head::SnapshotHead;
use super::last_write::{write_last_write, write_lease};
use super::prefetch::Prefetch;
use super::version;
use crate::command::ClientId;
use crate::machine::Machine;
use crate::sequence::Sequences;
use crate::state::State;
use crate::store::VersionCursor;
use base::checksum::hash64;
use base::{Index, Revision};
use bytes::Bytes;
use core::fmt;

/// A snapshot of a machine at one index, with a serialisation cursor.
///
/// It shares all unmodified data with the machine and may be serialised and dropped on another thread. It releases
/// keys as it serialises them, so overwritten data is held twice only until then.
#[derive(Clone)]
pub struct Frozen {
    machine: Machine,
    /// The total number of keys, including those already released.
    keys: u64,
    next: NextChunk,
}

/// The start of the next chunk.
#[derive(Clone, Debug)]
enum NextChunk {
    Head,
    /// Leases, from this id on.
    Leases(i64),
    /// Last writes, from this client on.
    Sequences(ClientId),
    /// Versions, from this one on.
    Keys(VersionCursor),
    End,
}

impl Machine {
    /// Takes a cheap copy-on-write snapshot for serialisation.
    #[must_use]
    pub fn freeze(&self) -> Frozen {
        let state = State { store: self.state.store.without_history(), ..self.state.clone() };
        let machine = Self { state, sequences: self.sequences.clone(), ..*self };
        let without = || Self { sequences: Sequences::default(), ..self.clone() };
        let machine = base::mutant!(SnapshotWithoutSequences, machine, without());
        Frozen { machine, keys: self.keys(), next: NextChunk::Head }
    }
}

impl Frozen {
    /// The last entry that is in the state.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.machine.applied()
    }

    /// The newest revision in it.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.machine.revision()
    }

    /// How many keys exist in it.
    #[must_use]
    pub const fn keys(&self) -> u64 {
        self.keys
    }

    /// The accounted size in memory. In practice this bounds the total size of the chunks.
    #[must_use]
    pub const fn bytes_held(&self) -> u64 {
        self.machine.bytes_held()
    }

    /// Encodes the next chunk; `None` after the last. No work happens between calls.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        loop {
            let (chunk, next) = match &self.next {
                NextChunk::Head => {
                    (Some(SnapshotHead::of(&self.machine).chunk()), NextChunk::Leases(i64::MIN))
                }
                NextChunk::Leases(from) => self.leases(*from),
                NextChunk::Sequences(from) => self.sequences(*from),
                NextChunk::Keys(from) => self.versions(from),
                NextChunk::End => return None,
            };
            if let NextChunk::Keys(from) = &next {
                self.machine.state.store.forget_below(&from.key);
            }
            self.next = next;
            if chunk.is_some() {
                return chunk;
            }
        }
    }

    fn leases(&self, from: i64) -> (Option<Bytes>, NextChunk) {
        let leases = self.machine.state.leases.times_from(from);
        let (chunk, next) = fill(LEASES, leases, |out, lease, _| {
            write_lease(out, lease);
            hash64(&lease.id.to_le_bytes())
        });
        (
            chunk,
            next.map_or(NextChunk::Sequences(ClientId::default()), |lease| {
                NextChunk::Leases(lease.id)
            }),
        )
    }

    fn sequences(&self, from: ClientId) -> (Option<Bytes>, NextChunk) {
        let clients = self.machine.sequences.last_write_from(from);
        let (chunk, next) = fill(SEQUENCES, clients, |out, last_write, _| {
            write_last_write(out, last_write);
            hash64(&last_write.client.id.to_le_bytes())
        });
        (
            chunk,
            next.map_or(NextChunk::Keys(VersionCursor::default()), |last_write| {
                NextChunk::Sequences(last_write.client)
            }),
        )
    }

    /// The digest of a version serves as its hash: nothing is hashed here.
    fn versions(&self, from: &VersionCursor) -> (Option<Bytes>, NextChunk) {
        let versions = Prefetch::new(self.machine.state.store.kept_from(from));
        let (chunk, next) = fill(KEYS, versions, |out, kept, first| {
            version::write(out, kept, first);
            kept.version.digest()
        });
        let cursor = next.map(|kept| VersionCursor {
            key: kept.version.key().into(),
            revision: kept.version.modified(),
        });
        (chunk, cursor.map_or(NextChunk::End, NextChunk::Keys))
    }
}

/// Omits the state, which is too large to print.
impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen")
            .field("applied", &self.applied())
            .field("revision", &self.revision())
            .field("keys", &self.keys())
            .finish_non_exhaustive()
    }
}
