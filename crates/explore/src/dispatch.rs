//! Dispatches operations on messages to the module of their protocol.

use crate::class::MessageClass;
use crate::disk::DurableState;
use crate::net::SentMessage;
use crate::{paxos, raft, zab};
use base::Index;
use consensus::message::ProtocolMessage;

/// The class of a message.
#[must_use]
pub const fn class(message: &ProtocolMessage) -> MessageClass {
    match message {
        ProtocolMessage::Raft(message) => raft::messages::class(message),
        ProtocolMessage::Paxos(message) => paxos::messages::class(message),
        ProtocolMessage::Zab(message) => zab::messages::class(message),
    }
}

/// A response that grants the pre-vote. `named` is the sender's promised round, if the protocol reports it.
#[must_use]
pub fn grant_pre_vote(question: &ProtocolMessage, named: u64) -> ProtocolMessage {
    match question {
        ProtocolMessage::Raft(message) => {
            ProtocolMessage::Raft(raft::messages::grant_pre_vote(message))
        }
        ProtocolMessage::Paxos(message) => {
            ProtocolMessage::Paxos(paxos::messages::grant_pre_vote(message))
        }
        ProtocolMessage::Zab(_) => ProtocolMessage::Zab(zab::messages::grant_pre_vote(named)),
    }
}

/// Reports a violation if a message asserts state that is not on its sender's disk. `chosen` is the sender's commit
/// index.
#[must_use]
pub fn check_durability(sent: &SentMessage, disk: &DurableState, chosen: Index) -> Option<String> {
    let SentMessage { from, to, message } = sent;
    match message {
        ProtocolMessage::Raft(message) => {
            raft::messages::check_durability(*from, disk, *to, message)
        }
        ProtocolMessage::Paxos(message) => {
            paxos::messages::check_durability(*from, disk, chosen, message)
        }
        ProtocolMessage::Zab(message) => zab::messages::check_durability(*from, disk, message),
    }
}
