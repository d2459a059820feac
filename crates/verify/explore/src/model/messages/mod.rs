//! Dispatches message operations to the protocol-specific modules.

pub mod paxos;
pub mod raft;
pub mod zab;

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use crate::model::net::SentMessage;
use base::Index;
use consensus::message::ProtocolMessage;

/// Classifies a message.
#[must_use]
pub const fn class(message: &ProtocolMessage) -> MessageClass {
    match message {
        ProtocolMessage::Raft(message) => raft::class(message),
        ProtocolMessage::Paxos(message) => paxos::class(message),
        ProtocolMessage::Zab(message) => zab::class(message),
    }
}

/// Builds a response that grants a pre-vote request. `named` is the responder's promised round, for
/// protocols that report it.
#[must_use]
pub fn grant_pre_vote(question: &ProtocolMessage, named: u64) -> ProtocolMessage {
    match question {
        ProtocolMessage::Raft(message) => ProtocolMessage::Raft(raft::grant_pre_vote(message)),
        ProtocolMessage::Paxos(message) => ProtocolMessage::Paxos(paxos::grant_pre_vote(message)),
        ProtocolMessage::Zab(_) => ProtocolMessage::Zab(zab::grant_pre_vote(named)),
    }
}

/// Returns a violation if a message depends on state that is not yet durable on the sender's disk.
/// `committed` is the sender's commit index.
#[must_use]
pub fn check_durability(
    sent: &SentMessage,
    disk: &DurableState,
    committed: Index,
) -> Option<String> {
    let SentMessage { from, to, message } = sent;
    match message {
        ProtocolMessage::Raft(message) => raft::check_durability(*from, disk, *to, message),
        ProtocolMessage::Paxos(message) => paxos::check_durability(*from, disk, committed, message),
        ProtocolMessage::Zab(message) => zab::check_durability(*from, disk, message),
    }
}
