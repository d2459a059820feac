//! The one match over protocols: what their messages mean to a world.

use crate::disk::DurableState;
use crate::net::SentMessage;
use crate::class::MessageClass;
use crate::{paxos, raft, zab};
use base::Index;
use consensus::message::ProtocolMessage;

/// The part that a message plays.
#[must_use]
pub const fn class(message: &ProtocolMessage) -> MessageClass {
    match message {
        ProtocolMessage::Raft(message) => raft::messages::class(message),
        ProtocolMessage::Paxos(message) => paxos::messages::class(message),
        ProtocolMessage::Zab(message) => zab::messages::class(message),
    }
}

/// The yes to a question; `named` is the round of ballots that who says it has
/// promised, where that is part of the answer.
#[must_use]
pub fn grant_pre_vote(question: &ProtocolMessage, named: u64) -> ProtocolMessage {
    match question {
        ProtocolMessage::Raft(message) => ProtocolMessage::Raft(raft::messages::grant_pre_vote(message)),
        ProtocolMessage::Paxos(message) => {
            ProtocolMessage::Paxos(paxos::messages::grant_pre_vote(message))
        }
        ProtocolMessage::Zab(_) => ProtocolMessage::Zab(zab::messages::grant_pre_vote(named)),
    }
}

/// What a message vouches for and is not on its sender's disk when it leaves.
/// `chosen`: up to where the sender knows what is chosen.
#[must_use]
pub fn check_durability(sent: &SentMessage, disk: &DurableState, chosen: Index) -> Option<String> {
    let SentMessage { from, to, message } = sent;
    match message {
        ProtocolMessage::Raft(message) => raft::messages::check_durability(*from, disk, *to, message),
        ProtocolMessage::Paxos(message) => paxos::messages::check_durability(*from, disk, chosen, message),
        ProtocolMessage::Zab(message) => zab::messages::check_durability(*from, disk, message),
    }
}
