//! Classifies Zab messages and checks them against the sender's disk.

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use base::{Ballot, Index, NodeId};
use consensus::message::zab::{Content, History, Message};
use consensus::zab::recover::read_vote;

/// Classifies a Zab message.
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

/// Builds a CEPOCH message, the Zab equivalent of a granted pre-vote, from a node that has promised
/// epoch `named`.
#[must_use]
pub const fn grant_pre_vote(named: u64) -> Message {
    Message {
        ballot: Ballot::new(named, NodeId::ZERO),
        non_voting: false,
        content: Content::CEpoch,
    }
}

/// Returns a violation if the message depends on state that is not yet durable.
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
            Some(format!(
                "{id} sent a message as the owner of epoch {ballot}, but its durable promise is \
                 {promised}"
            ))
        }
        // This response only signals liveness and does not acknowledge any entries.
        Content::Ack { matched: Index::ZERO } => None,
        Content::AckEpoch { .. }
        | Content::Ack { .. }
        | Content::AckNewLeader { .. }
        | Content::Pong { .. }
            if promised != *ballot =>
        {
            Some(format!(
                "{id} sent an acknowledgement in epoch {ballot}, but its durable promise is \
                 {promised}"
            ))
        }
        Content::AckEpoch { history } if *history != here => Some(format!(
            "{id} reported a log that ends at {} and was accepted in epoch {}, but its durable log \
             ends at {} and was accepted in epoch {}",
            history.last, history.accepted, here.last, here.accepted
        )),
        Content::AckNewLeader { .. } | Content::Pong { .. } if here.accepted != *ballot => {
            let accepted = here.accepted;
            Some(format!(
                "{id} claimed to be in sync with epoch {ballot}, but its durable log was \
                 accepted in epoch {accepted}"
            ))
        }
        Content::AckNewLeader { matched }
        | Content::Ack { matched }
        | Content::Pong { matched, .. }
            if *matched > here.last.index =>
        {
            Some(format!(
                "{id} acknowledged index {matched}, but its durable log ends at {}",
                here.last.index
            ))
        }
        _ => None,
    }
}

/// Returns the durable history, which is the last log position and the epoch in which the log was
/// accepted.
#[must_use]
pub fn history(disk: &DurableState) -> History {
    let vote = disk.vote.as_ref().and_then(|(_, body)| read_vote(body.clone()).ok());
    let accepted = vote.map(|(_, accepted)| accepted).unwrap_or_default();
    History { accepted, last: disk.last() }
}
