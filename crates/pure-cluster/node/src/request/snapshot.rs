//! An immutable snapshot of a group's state, for a checkpoint or a streamed backup.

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

/// The state of a keyspace at one log position. Chunks are encoded lazily, preferably on a separate thread.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The log position of the state.
    pub place: Place,
    /// The log time of the entry at that position.
    pub log_time: u64,
    /// The protocol of the group.
    pub protocol: ProtocolKind,
    /// No majority has confirmed that the state is current. It has all writes up to its revision, but may lack later
    /// acknowledged ones.
    pub is_partial: bool,
    /// The state itself, or the chunks that another node has sent.
    pub source: Source,
}

impl Snapshot {
    /// The data model; `None` for the metadata.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKind> {
        self.source.service()
    }

    /// The keyspace's newest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.source.size().0
    }

    /// How many keys exist.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.source.size().1
    }

    /// The large values of the next chunk. [`crate::event::Event::LoadValues`] reads those that are missing.
    #[must_use]
    pub fn needs(&self) -> ValueNeeds {
        if let Source::Service(frozen) = &self.source { frozen.needs() } else { ValueNeeds::NONE }
    }

    /// Passes over the next chunk, and returns its size. It needs no large value.
    pub fn skip_chunk(&mut self) -> Option<usize> {
        match &mut self.source {
            Source::Service(frozen) => frozen.skip_chunk(),
            other => other.next_chunk().map(|it| it.len()),
        }
    }

    /// The next chunk in canonical order, identical on every replica at this position. Its [`Self::needs`] must be held.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        self.source.next_chunk()
    }

    /// Encodes all but the chunks of a service's snapshot, for another node. Each chunk follows with its length.
    pub(crate) fn put_head(&self, out: &mut Vec<u8>) {
        let Place { ballot, index } = self.place;
        [ballot.round, ballot.node.0, index.0, self.log_time, self.revision().0, self.keys()]
            .into_iter()
            .for_each(|number| out.put_varint(number));
        let service = self.service().map_or(0, |it| it as u8);
        out.extend([service, self.protocol as u8, u8::from(self.is_partial)]);
    }

    /// Decodes a head and the chunks after it, to the end of the input.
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
    /// A service, as another node has sent it.
    Received {
        /// Its data model.
        service: ServiceKind,
        /// Its newest revision, and how many keys it has.
        size: (Revision, u64),
        /// The chunks that are not taken yet.
        chunks: VecDeque<Bytes>,
    },
}

impl Source {
    /// The data model; `None` for the metadata.
    #[must_use]
    pub fn service(&self) -> Option<ServiceKind> {
        match self {
            Self::Metadata(_) => None,
            Self::Service(frozen) => Some(frozen.service()),
            Self::Received { service, .. } => Some(*service),
        }
    }

    /// The newest revision, and how many keys exist.
    fn size(&self) -> (Revision, u64) {
        match self {
            Self::Metadata(_) => (Revision::ZERO, 0),
            Self::Service(frozen) => (frozen.summary().revision, frozen.summary().keys),
            Self::Received { size, .. } => *size,
        }
    }

    /// The next chunk of what a node keeps in memory.
    pub fn next_state_chunk(&mut self) -> Option<Bytes> {
        if let Self::Service(frozen) = self { frozen.next_state_chunk() } else { self.next_chunk() }
    }

    /// The large values, after the last of those chunks.
    pub fn take_values(&mut self) -> Vec<ValueHandle> {
        if let Self::Service(frozen) = self { frozen.take_values() } else { Vec::new() }
    }

    /// The next chunk, in canonical order.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        match self {
            Self::Metadata(chunk) => chunk.take(),
            Self::Service(frozen) => frozen.next_chunk(),
            Self::Received { chunks, .. } => chunks.pop_front(),
        }
    }
}
