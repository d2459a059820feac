//! The request with which a node gets the changes of a shard that it does not hold, and its response.

use alloc::vec::Vec;
use base::codec::{Reader, Writer};
use base::{Index, NodeId, Revision};
use model::codec::{Codec, Read, invalid, read_flags, read_number};
use model::contract::NotRetained;
use service::{Change, Filter};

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
    pub changes: Result<(Vec<Change>, Revision), NotRetained>,
}

impl Codec for Poll {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.node.0);
        self.filter.put(out);
        out.put_u64(self.from.map_or(0, |it| it.next().0));
        match self.mode {
            PollMode::History => out.put_u8(0),
            PollMode::Wait => out.put_u8(1),
            PollMode::Current(index) => {
                out.put_u8(2);
                out.put_varint(index.0);
            }
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(Self {
            node: NodeId(reader.u64()?),
            filter: Filter::take(reader)?,
            from: read_number(reader, "first revision")?.checked_sub(1).map(Revision),
            mode: match reader.u8()? {
                0 => PollMode::History,
                1 => PollMode::Wait,
                2 => PollMode::Current(Index(reader.varint()?)),
                other => return invalid("mode of a poll", other),
            },
        })
    }
}

impl Codec for PollResponse {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.revision.0);
        out.put_varint(self.fence);
        out.put_u8(u8::from(self.changes.is_ok()));
        match &self.changes {
            Ok((changes, next)) => {
                changes.put(out);
                out.put_u64(next.0);
            }
            Err(NotRetained { oldest }) => out.put_u64(oldest.0),
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let take_revision = |reader: &mut Reader| read_number(reader, "revision").map(Revision);
        let revision = take_revision(reader)?;
        let fence = reader.varint()?;
        let changes = match read_flags(reader, 1, "result of a poll")? {
            0 => Err(NotRetained { oldest: take_revision(reader)? }),
            _ => Ok((Vec::take(reader)?, take_revision(reader)?)),
        };
        Ok(Self { revision, fence, changes })
    }
}
