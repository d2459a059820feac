//! An immutable snapshot of a group's state, for a checkpoint or a streamed backup.

use alloc::boxed::Box;
use base::Revision;
use bytes::Bytes;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use service::{ServiceKind, StateSnapshot};

/// The state of a keyspace at one log position. Chunks are encoded lazily, preferably on a separate thread.
#[derive(Clone, Debug)]
pub struct Snapshot {
    place: Place,
    log_time: u64,
    protocol: ProtocolKind,
    partial: bool,
    source: Source,
}

impl Snapshot {
    /// A snapshot of `source`, which is the state at this log position and log time.
    pub const fn new(
        place: Place,
        log_time: u64,
        protocol: ProtocolKind,
        partial: bool,
        source: Source,
    ) -> Self {
        Self { place, log_time, protocol, partial, source }
    }

    /// The log position of the snapshot.
    #[must_use]
    pub const fn place(&self) -> Place {
        self.place
    }

    /// The log time of the entry at that position.
    #[must_use]
    pub const fn log_time(&self) -> u64 {
        self.log_time
    }

    /// Whether no majority confirmed that the snapshot is current. It has all writes up to its revision, but may lack
    /// later acknowledged ones.
    #[must_use]
    pub const fn is_partial(&self) -> bool {
        self.partial
    }

    /// The protocol of the group.
    #[must_use]
    pub const fn protocol(&self) -> ProtocolKind {
        self.protocol
    }

    /// The data model; `None` for the metadata.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKind> {
        self.source.service()
    }

    /// The keyspace's newest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.source.state().map_or(Revision::ZERO, |it| it.summary().revision)
    }

    /// How many keys exist.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.source.state().map_or(0, |it| it.summary().keys)
    }

    /// The next chunk in canonical order, identical to that of a checkpoint at this position.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        self.source.next_chunk()
    }
}

/// States at the same position of one log are equal.
impl PartialEq for Snapshot {
    fn eq(&self, other: &Self) -> bool {
        self.place == other.place
    }
}

impl Eq for Snapshot {}

/// An immutable state that yields chunks.
#[derive(Clone, Debug)]
pub enum Source {
    /// The single metadata chunk, until it is taken.
    Metadata(Option<Bytes>),
    /// A service.
    Service(Box<StateSnapshot>),
}

impl Source {
    /// The data model; `None` for the metadata.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKind> {
        self.state().map(StateSnapshot::service)
    }

    fn state(&self) -> Option<&StateSnapshot> {
        match self {
            Self::Metadata(_) => None,
            Self::Service(frozen) => Some(frozen),
        }
    }

    /// The next chunk, in canonical order.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        match self {
            Self::Metadata(chunk) => chunk.take(),
            Self::Service(frozen) => frozen.next_chunk(),
        }
    }
}
