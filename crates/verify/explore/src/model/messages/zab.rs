//! Classifies Zab messages and checks them against the sender's disk.

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use base::{Ballot, Index, NodeId};
use consensus::message::zab::{Content, History, Message};
use consensus::zab::recover::read_vote;

/// The class of a message.
#[must_use]
pub const fn class(message: &Message) -> MessageClass {
    match &message.content {
        Content::Claim { .. } => MessageClass::PreVote,
        Content::CEpoch => MessageClass::PreVoteResponse,
        Content::NewEpoch { forced: false } => MessageClass::Claim,
        Content::AckEpoch { .. } | Content::AckNewLeader { .. } => MessageClass::Grant,
        Content::NewLeader { .. } => MessageClass::History,
        Content::ReadRequest { .. } => MessageClass::Read(message.ballot.round),
        Content::UpToDate { round, .. } => MessageClass::Tick(message.ballot.round, *round),
        _ => MessageClass::Other,
    }
}

/// CEPOCH from a node that has promised the epoch `named`.
#[must_use]
pub const fn grant_pre_vote(named: u64) -> Message {
    Message {
        ballot: Ballot::new(named, NodeId::ZERO),
        non_voting: false,
        content: Content::CEpoch,
    }
}

/// Reports a violation if the message asserts state that is not durable.
#[must_use]
pub fn check_durability(id: NodeId, disk: &DurableState, message: &Message) -> Option<String> {
    let Message { ballot, content, .. } = message;
    let promised = disk.vote.as_ref().map(|(ballot, _)| *ballot).unwrap_or_default();
    let here = history(disk);
    match content {
        Content::NewEpoch { .. }
        | Content::Diff { .. }
        | Content::NewLeader { .. }
        | Content::Proposal { .. }
        | Content::Commit { .. }
        | Content::Ping
        | Content::UpToDate { .. }
            if promised < *ballot =>
        {
            Some(format!("{id} speaks as the owner of {ballot}, and its disk has {promised}"))
        }
        // Only a sign of liveness; it acknowledges nothing.
        Content::Ack { matched: Index::ZERO } => None,
        Content::AckEpoch { .. }
        | Content::Ack { .. }
        | Content::AckNewLeader { .. }
        | Content::Pong { .. }
            if promised != *ballot =>
        {
            Some(format!("{id} confirms something in {ballot}, and its disk has {promised}"))
        }
        Content::AckEpoch { history } if *history != here => {
            Some(format!("{id} says that its log is {history:?}, and its disk has {here:?}"))
        }
        Content::AckNewLeader { .. } | Content::Pong { .. } if here.accepted != *ballot => {
            let accepted = here.accepted;
            Some(format!("{id} is in sync with {ballot}, and its disk was with {accepted}"))
        }
        Content::AckNewLeader { matched }
        | Content::Ack { matched }
        | Content::Pong { matched, .. }
            if *matched > here.last.index =>
        {
            Some(format!("{id} confirms {matched}, and its disk ends at {}", here.last.index))
        }
        _ => None,
    }
}

/// The log that a disk gives back, and the epoch that it was accepted in.
#[must_use]
pub fn history(disk: &DurableState) -> History {
    let vote = disk.vote.as_ref().and_then(|(_, body)| read_vote(body.clone()).ok());
    let accepted = vote.map(|(_, accepted)| accepted).unwrap_or_default();
    History { accepted, last: disk.last() }
}
