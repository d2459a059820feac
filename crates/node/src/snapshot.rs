//! A group's whole state at rest, whichever machine it has: for a checkpoint, or
//! for a backup that is streamed to a client.

use base::Revision;
use bytes::Bytes;
use consensus::entry::Place;
use service::state::StateSnapshot;

/// The state of a keyspace at one place of its log. Costs nothing until its
/// chunks are taken, which is best done on a thread of the taker's own.
#[derive(Clone, Debug)]
pub struct Snapshot {
    place: Place,
    clock: u64,
    partial: bool,
    source: Source,
}

impl Snapshot {
    pub(crate) const fn new(place: Place, clock: u64, partial: bool, source: Source) -> Self {
        Self { place, clock, partial, source }
    }

    /// Of which place of the log it is.
    #[must_use]
    pub const fn place(&self) -> Place {
        self.place
    }

    /// The log time of the entry that stands there.
    #[must_use]
    pub const fn clock(&self) -> u64 {
        self.clock
    }

    /// Whether no majority has confirmed that it has every write that was acknowledged: those
    /// up to its revision are certain, and there may be others.
    #[must_use]
    pub const fn is_partial(&self) -> bool {
        self.partial
    }

    /// The keyspace's newest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.source.service().map_or(Revision::ZERO, StateSnapshot::revision)
    }

    /// How many keys exist.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.source.service().map_or(0, StateSnapshot::keys)
    }

    /// The next chunk, in canonical order: what a checkpoint at this place consists of.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        self.source.next_chunk()
    }
}

/// States of one place of one log are equal.
impl PartialEq for Snapshot {
    fn eq(&self, other: &Self) -> bool {
        self.place == other.place
    }
}

impl Eq for Snapshot {}

/// A state at rest that is turned into chunks.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// The directory: one chunk, until it was taken.
    Metadata(Option<Bytes>),
    /// A service.
    Service(StateSnapshot),
}

impl Source {
    fn service(&self) -> Option<&StateSnapshot> {
        match self {
            Self::Metadata(_) => None,
            Self::Service(frozen) => Some(frozen),
        }
    }

    /// The next chunk, in canonical order.
    pub(crate) fn next_chunk(&mut self) -> Option<Bytes> {
        match self {
            Self::Metadata(chunk) => chunk.take(),
            Self::Service(frozen) => frozen.next_chunk(),
        }
    }
}
