//! An immutable snapshot of a group's state, used for checkpoints and streamed backups.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use any_model::{ServiceKind, StateSnapshot};
use base::codec::{Codec, Read, Reader, Writer};
use base::{Ballot, Index, Revision};
use bytes::Bytes;
use consensus::entry::Place;
use consensus::kind::ProtocolKind;
use model::value::{ValueHandle, ValueNeeds};

/// The state of a keyspace at one log position. Chunks are encoded lazily, preferably on a separate
/// thread.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The log position of the state.
    pub place: Place,
    /// The log time of the entry at that position.
    pub log_time: u64,
    /// The group's consensus protocol.
    pub protocol: ProtocolKind,
    /// True if no majority confirmed that the state is current. The snapshot contains all writes up
    /// to its revision, but later acknowledged writes may be missing.
    pub is_partial: bool,
    /// The local state, or the chunks received from another node.
    pub source: Source,
}

impl Snapshot {
    /// Returns the data model, or `None` for the metadata group.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKind> {
        self.source.service()
    }

    /// Returns the keyspace's revision at the time of the snapshot.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.source.size().0
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.source.size().1
    }

    /// Returns the large values that the next chunk needs. Use [`crate::event::Event::LoadValues`]
    /// to load any that are not in memory.
    #[must_use]
    pub fn needs(&self) -> ValueNeeds {
        if let Source::Service(frozen) = &self.source { frozen.needs() } else { ValueNeeds::NONE }
    }

    /// Skips the next chunk and returns its size. This does not require loading any large values.
    pub fn skip_chunk(&mut self) -> Option<usize> {
        match &mut self.source {
            Source::Service(frozen) => frozen.skip_chunk(),
            other => other.next_chunk().map(|it| it.len()),
        }
    }

    /// Returns the next chunk in canonical order. Every replica produces identical chunks at the
    /// same log position. The caller must keep the values from [`Self::needs`] in memory.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        self.source.next_chunk()
    }

    /// Encodes the header of a service's snapshot for transfer to another node. The length-prefixed
    /// chunks are sent after it.
    pub(crate) fn put_head(&self, out: &mut Vec<u8>) {
        let Place { ballot, index } = self.place;
        [ballot.round, ballot.node.0, index.0, self.log_time, self.revision().0, self.keys()]
            .into_iter()
            .for_each(|number| out.put_varint(number));
        let service = self.service().map_or(0, |it| it as u8);
        out.extend([service, self.protocol as u8, u8::from(self.is_partial)]);
    }

    /// Decodes a header and all the chunks that follow it, up to the end of the input.
    pub(crate) fn take(reader: &mut Reader) -> Read<Self> {
        let ballot = Ballot::take(reader)?;
        let place = Place { ballot, index: Index(reader.varint()?) };
        let log_time = reader.varint()?;
        let size = (Revision(reader.varint()?), reader.varint()?);
        let service = ServiceKind::take(reader)?;
        let protocol = ProtocolKind::take(reader)?;
        let is_partial = bool::take(reader)?;
        let mut chunks = VecDeque::new();
        while reader.left() > 0 {
            chunks.push_back(reader.bytes()?);
        }
        let source = Source::Received { service, size, chunks };
        Ok(Self { place, log_time, protocol, is_partial, source })
    }
}

/// Compares snapshots by position, since two states at the same position in a log are identical.
impl PartialEq for Snapshot {
    fn eq(&self, other: &Self) -> bool {
        self.place == other.place
    }
}

impl Eq for Snapshot {}

/// An immutable state that yields chunks.
#[derive(Clone, Debug)]
pub enum Source {
    /// The metadata group's only chunk, or `None` once it has been taken.
    Metadata(Option<Bytes>),
    /// The local state of a service.
    Service(Box<StateSnapshot>),
    /// The state of a service, received from another node.
    Received {
        /// The service's data model.
        service: ServiceKind,
        /// The revision and the number of keys.
        size: (Revision, u64),
        /// The chunks that have not been taken yet.
        chunks: VecDeque<Bytes>,
    },
}

impl Source {
    /// Returns the data model, or `None` for the metadata group.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKind> {
        match self {
            Self::Metadata(_) => None,
            Self::Service(frozen) => Some(frozen.service()),
            Self::Received { service, .. } => Some(*service),
        }
    }

    /// Returns the revision and the number of keys.
    fn size(&self) -> (Revision, u64) {
        match self {
            Self::Metadata(_) => (Revision::ZERO, 0),
            Self::Service(frozen) => (frozen.summary().revision, frozen.summary().keys),
            Self::Received { size, .. } => *size,
        }
    }

    /// Returns the next chunk of the in-memory state, which excludes large values.
    pub fn next_state_chunk(&mut self) -> Option<Bytes> {
        if let Self::Service(frozen) = self { frozen.next_state_chunk() } else { self.next_chunk() }
    }

    /// Takes the large values. Call this after the last chunk from [`Self::next_state_chunk`].
    pub fn take_values(&mut self) -> Vec<ValueHandle> {
        if let Self::Service(frozen) = self { frozen.take_values() } else { Vec::new() }
    }

    /// Returns the next chunk in canonical order.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        match self {
            Self::Metadata(chunk) => chunk.take(),
            Self::Service(frozen) => frozen.next_chunk(),
            Self::Received { chunks, .. } => chunks.pop_front(),
        }
    }
}
