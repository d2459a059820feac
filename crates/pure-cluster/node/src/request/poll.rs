//! The request with which a node gets the changes of a shard that it does not hold, and its response.

use alloc::vec::Vec;
use any_model::{Change, Filter};
use base::codec::{Codec, Read, Reader, Writer, invalid, read_number};
use base::{Index, NodeId, Revision};

/// A request for the next changes of a shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Poll {
    /// The node that relays them.
    pub node: NodeId,
    /// Which changes.
    pub filter: Filter,
    /// The first revision; `None` is the one after the newest.
    pub from: Option<Revision>,
    /// When it is answered.
    pub mode: PollMode,
}

/// When a poll is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PollMode {
    /// At once. It is for watches that are behind, and does not replace the node's other poll.
    History,
    /// As soon as the replica has applied this index, which the node has shown to its clients.
    Current(Index),
    /// When there is a change, or after some time without one.
    Wait,
}

/// The response to a poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PollResponse {
    /// The newest revision of the replica.
    pub revision: Revision,
    /// The replica's fence: the least revision of the users that it accepts.
    pub fence: u64,
    /// All matching changes before a revision, in order, and that revision.
    pub changes: Result<(Vec<Change>, Revision), HistoryGap>,
}

/// Why a response lacks the changes from the poll's first revision on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryGap {
    /// They are compacted, or have too many large values for one response.
    NotRetained {
        /// The first revision after the gap.
        next: Revision,
    },
    /// Neither the replica's disk nor a peer gives one of their large values.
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
    /// The revision at which the next poll begins.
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
            other => return invalid("result of a poll", other),
        };
        Ok(Self { revision, fence, changes })
    }
}
