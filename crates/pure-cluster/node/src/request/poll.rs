//! The request and response that a node uses to fetch changes from a shard on another node, in
//! order to serve watches.

use alloc::vec::Vec;
use any_model::{Change, Filter};
use base::codec::{Codec, Read, Reader, Writer, invalid, read_number};
use base::{Index, NodeId, Revision};

/// A request for a shard's next changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Poll {
    /// The node that relays the changes to its watches.
    pub node: NodeId,
    /// Selects the changes to return.
    pub filter: Filter,
    /// The first revision to return. If `None`, the poll starts after the current revision.
    pub from: Option<Revision>,
    /// Determines when the response is sent.
    pub mode: PollMode,
}

/// Determines when a replica responds to a poll.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PollMode {
    /// Respond immediately. This is used for watches that are catching up, and does not replace the
    /// node's other outstanding poll.
    History,
    /// Respond once the replica has applied this index, which the polling node has already exposed
    /// to its clients.
    Current(Index),
    /// Respond when there is a change, or after a timeout if there is none (a long poll).
    Wait,
}

/// The response to a poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PollResponse {
    /// The replica's current revision.
    pub revision: Revision,
    /// The replica's fence, which is the minimum auth revision that it accepts.
    pub fence: u64,
    /// The matching changes in order, and the revision at which the next poll should start.
    pub changes: Result<(Vec<Change>, Revision), HistoryGap>,
}

/// The reason that a response cannot include the changes starting at the poll's first revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryGap {
    /// The changes have been compacted, or contain too many large values for one response.
    NotRetained {
        /// The first revision after the gap.
        next: Revision,
    },
    /// One of the changes has a large value that cannot be read from the replica's disk or from any
    /// peer.
    Unreadable {
        /// The first revision after the gap.
        next: Revision,
    },
}

impl HistoryGap {
    pub(crate) const fn next(self) -> Revision {
        match self {
            Self::NotRetained { next } | Self::Unreadable { next } => next,
        }
    }
}

impl PollResponse {
    /// Returns the revision at which the next poll should start.
    pub(crate) fn next(&self) -> Revision {
        self.changes.as_ref().map_or_else(|gap| gap.next(), |(_, next)| *next)
    }
}

base::variants!(PollMode { 0 => History, 1 => Wait, 2 => Current(index) });

impl Codec for Poll {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.node.0);
        self.filter.put(out);
        out.put_u64(self.from.map_or(0, |it| it.next().0));
        self.mode.put(out);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(Self {
            node: NodeId(reader.u64()?),
            filter: Filter::take(reader)?,
            from: read_number(reader, "first revision")?.checked_sub(1).map(Revision),
            mode: PollMode::take(reader)?,
        })
    }
}

impl Codec for PollResponse {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.revision.0);
        out.put_varint(self.fence);
        match &self.changes {
            Err(HistoryGap::NotRetained { .. }) => out.put_u8(0),
            Ok((changes, _)) => {
                out.put_u8(1);
                changes.put(out);
            }
            Err(HistoryGap::Unreadable { .. }) => out.put_u8(2),
        }
        out.put_u64(self.next().0);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let revision = Revision::take(reader)?;
        let fence = reader.varint()?;
        let changes = match reader.u8()? {
            0 => Err(HistoryGap::NotRetained { next: Revision::take(reader)? }),
            1 => Ok((Vec::take(reader)?, Revision::take(reader)?)),
            2 => Err(HistoryGap::Unreadable { next: Revision::take(reader)? }),
            other => return invalid("poll result type", other),
        };
        Ok(Self { revision, fence, changes })
    }
}
