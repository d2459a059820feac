//! The messages that replicas exchange, and their wire format.
//!
//! Each protocol defines its own messages, and [`ProtocolMessage`] wraps all of them in one type.
//! An encoded message starts with one byte for the protocol and one for the encoding version.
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

/// The current encoding version. No other version can be decoded.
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
    /// Appends the encoded message to `into`.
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

    /// Returns true if the message carries log entries or must stay in order with them. Bulk
    /// messages can be large, so they use a separate connection where they cannot delay small,
    /// urgent messages such as heartbeats and votes.
    #[must_use]
    pub const fn is_bulk(&self) -> bool {
        match self {
            Self::Raft(message) => message.is_bulk(),
            Self::Paxos(message) => message.is_bulk(),
            Self::Zab(message) => message.is_bulk(),
        }
    }

    /// Returns the entries that a leader is replicating to a follower in this message. The result
    /// is empty for all other messages, including those that carry entries to a candidate.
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

    /// Returns true if the message only announces the commit index.
    #[must_use]
    pub const fn is_commit_notice(&self) -> bool {
        matches!(
            self,
            Self::Raft(RaftMessage { content: raft::Content::Commit { .. }, .. })
                | Self::Paxos(PaxosMessage { content: paxos::Content::Commit { .. }, .. })
                | Self::Zab(ZabMessage { content: zab::Content::Commit { .. }, .. })
        )
    }

    /// Returns true if the message replicates entries and also announces the commit index.
    #[must_use]
    pub fn carries_commit_with_entries(&self) -> bool {
        !self.replicated_entries().is_empty()
            && !matches!(self, Self::Zab(ZabMessage { content: zab::Content::Diff { .. }, .. }))
    }

    /// Adjusts a message that comes from a different incarnation of a known member, such as a node
    /// that left and rejoined. Returns `None` if the message must be dropped.
    ///
    /// The sender does not have the data that the known incarnation promised to keep, so its votes
    /// are dropped and its acknowledgements are marked as non-voting. Messages that it sends as a
    /// leader are unaffected.
    #[must_use]
    pub fn for_other_incarnation(self) -> Option<Self> {
        match self {
            Self::Raft(message) => message.for_other_incarnation().map(Self::Raft),
            Self::Paxos(message) => message.for_other_incarnation().map(Self::Paxos),
            Self::Zab(message) => message.for_other_incarnation().map(Self::Zab),
        }
    }

    /// Decodes a message that occupies all of `frame`. Entry bodies are zero-copy slices of the
    /// frame.
    pub fn decode(frame: Bytes) -> Result<Self, CodecError> {
        if frame.len() > FRAME_BYTES_MAX {
            return invalid("message length", frame.len() as u64);
        }
        let mut reader = Reader::new(frame);
        let protocol = reader.u8()?;
        let version = reader.u8()?;
        let message = match ProtocolKind::from_u8(protocol) {
            None => return invalid("message protocol", protocol),
            _ if version != VERSION => return invalid("message version", version),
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
