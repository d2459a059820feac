//! Wraps the messages of all protocols in one type and one encoding.
//!
//! The first byte names the protocol, the second the version of the encoding.
//!
//! May use `entry`.

mod display;
pub mod kind;
pub mod paxos;
pub mod raft;
mod table;
pub mod zab;

use crate::entry::Entry;
use crate::message::kind::ProtocolKind;
use crate::message::paxos::Message as PaxosMessage;
use crate::message::raft::Message as RaftMessage;
use crate::message::zab::Message as ZabMessage;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader, invalid};
use base::limits::FRAME_BYTES_MAX;
use base::{NodeId, Time};
use bytes::Bytes;

/// The version that this code writes, and the only one it reads.
const VERSION: u8 = 1;

/// A message between two replicas of a group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "one variant for each protocol")]
pub enum ProtocolMessage {
    Raft(RaftMessage),
    Paxos(PaxosMessage),
    Zab(ZabMessage),
}

impl ProtocolMessage {
    /// Appends the message's bytes.
    pub fn encode(&self, into: &mut Vec<u8>) {
        match self {
            Self::Raft(message) => {
                into.extend([ProtocolKind::Raft as u8, VERSION]);
                message.encode(into);
            }
            Self::Paxos(message) => {
                into.extend([ProtocolKind::Paxos as u8, VERSION]);
                message.encode(into);
            }
            Self::Zab(message) => {
                into.extend([ProtocolKind::Zab as u8, VERSION]);
                message.encode(into);
            }
        }
    }

    /// Whether the message belongs to the stream of entries and their commits,
    /// which may be long and is best kept in order; all others are short and urgent.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        match self {
            Self::Raft(message) => message.is_bulk(),
            Self::Paxos(message) => message.is_bulk(),
            Self::Zab(message) => message.is_bulk(),
        }
    }

    /// The entries that a leader sends in this message for a follower to store. Empty for all other messages, including those
    /// that bring entries to a candidate.
    #[must_use]
    pub fn replicated_entries(&self) -> &[Entry] {
        match self {
            Self::Raft(RaftMessage { content: raft::Content::Append { entries, .. }, .. })
            | Self::Paxos(PaxosMessage {
                content: paxos::Content::Accept { entries, .. }, ..
            })
            | Self::Zab(ZabMessage {
                content:
                    zab::Content::Diff { entries, .. }
                    | zab::Content::Proposal { entries, .. }
                    | zab::Content::Inform { entries, .. },
                ..
            }) => entries,
            _ => &[],
        }
    }

    /// Adapts a message from another incarnation of a known node, one that left and rejoined. Its votes and
    /// acknowledgements must not count for the known incarnation, whose promised data it lacks. Its messages as a
    /// leader are unaffected.
    #[must_use]
    pub fn of_another(self) -> Option<Self> {
        match self {
            Self::Raft(message) => message.of_another().map(Self::Raft),
            Self::Paxos(message) => message.of_another().map(Self::Paxos),
            Self::Zab(message) => message.of_another().map(Self::Zab),
        }
    }

    /// Reads a message that fills `frame`. Bodies of entries are slices of it.
    pub fn decode(frame: Bytes) -> Result<Self, CodecError> {
        if frame.len() > FRAME_BYTES_MAX {
            return invalid("length of a message", frame.len() as u64);
        }
        let mut reader = Reader::new(frame);
        let protocol = reader.u8()?;
        let version = reader.u8()?;
        let message = match ProtocolKind::from_u8(protocol) {
            None => return invalid("protocol of a message", protocol),
            _ if version != VERSION => return invalid("version of a message", version),
            Some(ProtocolKind::Raft) => Self::Raft(RaftMessage::decode(&mut reader)?),
            Some(ProtocolKind::Paxos) => Self::Paxos(PaxosMessage::decode(&mut reader)?),
            Some(ProtocolKind::Zab) => Self::Zab(ZabMessage::decode(&mut reader)?),
        };
        reader.finish()?;
        Ok(message)
    }
}

/// The sender of a response, its arrival time, and whether the sender is non-voting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseOrigin {
    pub(crate) from: NodeId,
    pub(crate) at: Time,
    pub(crate) non_voting: bool,
}
