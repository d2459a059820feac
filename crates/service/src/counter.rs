//! A minimal service: a counter that clients add to and watch. It is an example and a test of the service interface;
//! no client API exposes it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, Writer};
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use kv::command::Envelope;
use kv::watch::Compacted;

/// The first bytes of a counter's snapshot.
pub(crate) const MAGIC: &[u8; 6] = b"TRIMCT";

/// The number of recent changes that can be watched.
const HISTORY_MAX: usize = 256;

/// Adds to a counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Add(pub i64);

/// The value of a counter at one revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Count {
    /// It grows by one with every change.
    pub revision: Revision,
    /// The sum of all that was added.
    pub sum: i64,
}

/// The state of a counter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Counter {
    keyspace: KeyspaceId,
    applied: Index,
    now: Count,
    /// The newest changes, oldest first.
    history: VecDeque<Count>,
}

impl Add {
    pub(crate) fn encode(self, envelope: &Envelope) -> Bytes {
        let mut bytes = Vec::with_capacity(16);
        bytes.put_u64(envelope.keyspace.0);
        bytes.put_u64(self.0.cast_unsigned());
        bytes.into()
    }
}

impl Counter {
    pub(crate) const fn new(keyspace: KeyspaceId) -> Self {
        let now = Count { revision: Revision::ZERO, sum: 0 };
        Self { keyspace, applied: Index::ZERO, now, history: VecDeque::new() }
    }

    pub(crate) const fn applied(&self) -> Index {
        self.applied
    }

    pub(crate) const fn count(&self) -> Count {
        self.now
    }

    pub(crate) const fn skip(&mut self, index: Index) {
        self.applied = index;
    }

    pub(crate) fn decode(&self, body: &Bytes) -> Result<Add, CodecError> {
        let mut reader = Reader::new(body.clone());
        let (keyspace, add) = (reader.u64()?, reader.u64()?.cast_signed());
        reader.finish()?;
        if keyspace != self.keyspace.0 {
            return Err(CodecError::Invalid { what: "keyspace", got: keyspace });
        }
        Ok(Add(add))
    }

    pub(crate) fn apply(&mut self, index: Index, body: &Bytes) -> Result<Count, CodecError> {
        let Add(more) = self.decode(body)?;
        self.applied = index;
        self.now =
            Count { revision: self.now.revision.next(), sum: self.now.sum.wrapping_add(more) };
        self.history.push_back(self.now);
        if self.history.len() > HISTORY_MAX {
            self.history.pop_front();
        }
        Ok(self.now)
    }

    /// At most `most` changes from revision `from` on.
    pub(crate) fn changes(&self, from: Revision, most: usize) -> Result<Vec<Count>, Compacted> {
        let oldest = self.history.front().map_or(self.now.revision.next(), |first| first.revision);
        if from < oldest && from > Revision::ZERO {
            return Err(Compacted { oldest });
        }
        let wanted = self.history.iter().filter(|change| change.revision >= from);
        Ok(wanted.take(most.max(1)).copied().collect())
    }

    /// Bumps the revision and discards the history, keeping the sum.
    pub(crate) fn raise(&mut self, by: u64) {
        self.now.revision = Revision(self.now.revision.0.saturating_add(by));
        self.history.clear();
    }

    /// The state as one chunk.
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = MAGIC.to_vec();
        for number in [self.keyspace.0, self.applied.0, self.history.len() as u64] {
            bytes.put_u64(number);
        }
        for Count { revision, sum } in self.history.iter().chain([&self.now]) {
            bytes.put_u64(revision.0);
            bytes.put_u64(sum.cast_unsigned());
        }
        bytes.into()
    }

    pub(crate) fn restore(keyspace: KeyspaceId, chunk: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(chunk.clone());
        reader.take(MAGIC.len())?;
        let (of, applied, changes) = (reader.u64()?, Index(reader.u64()?), reader.u64()?);
        if of != keyspace.0 || changes > HISTORY_MAX as u64 {
            return Err(CodecError::Invalid { what: "head of a counter", got: of });
        }
        let mut count =
            || Ok(Count { revision: Revision(reader.u64()?), sum: reader.u64()?.cast_signed() });
        let history = (0..changes).map(|_| count()).collect::<Result<_, CodecError>>()?;
        let now = count()?;
        reader.finish()?;
        Ok(Self { keyspace, applied, now, history })
    }
}
