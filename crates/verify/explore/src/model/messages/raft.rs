//! Classifies Raft messages and checks them against the sender's disk.

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use base::{Ballot, Index, NodeId};
use consensus::entry::Place;
use consensus::message::raft::{Content, Message};

/// Classifies a Raft message.
#[must_use]
pub const fn class(message: &Message) -> MessageClass {
    match &message.content {
        Content::PreVote { .. } => MessageClass::PreVote,
        Content::PreVoteResponse { .. } => MessageClass::PreVoteResponse,
        Content::Vote { .. } | Content::Pull { .. } => MessageClass::Claim,
        Content::VoteResponse { .. } => MessageClass::Grant,
        Content::ReadRequest { .. } => MessageClass::Read(message.term),
        Content::Heartbeat { round, .. } => MessageClass::Tick(message.term, *round),
        _ => MessageClass::Other,
    }
}

/// Builds a response that grants a pre-vote request.
#[must_use]
pub fn grant_pre_vote(question: &Message) -> Message {
    let content = Content::PreVoteResponse { granted: true, last: Place::default() };
    Message { term: question.term, non_voting: false, content }
}

/// Builds a pre-vote rejection in `term`, from a node whose log is ahead of all others.
#[must_use]
pub const fn rejection(from: NodeId, term: u64) -> Message {
    let last = Place { ballot: Ballot::new(u64::MAX, from), index: Index(u64::MAX) };
    Message { term, non_voting: false, content: Content::PreVoteResponse { granted: false, last } }
}

/// Returns a violation if the message depends on state that is not yet durable.
#[must_use]
pub fn check_durability(
    id: NodeId,
    disk: &DurableState,
    to: NodeId,
    message: &Message,
) -> Option<String> {
    let Message { term, content, .. } = message;
    let vote = disk.vote.as_ref().map(|(ballot, _)| *ballot).unwrap_or_default();
    let promised = |whom| vote.round > *term || vote == Ballot::new(*term, whom);
    match content {
        Content::Vote { .. } | Content::VoteForced { .. } if !promised(id) => {
            Some(format!("{id} requested votes in term {term} before persisting its own vote"))
        }
        Content::VoteResponse { granted: true, .. } if !promised(to) => {
            Some(format!("{id} granted its vote to {to} in term {term} before persisting the vote"))
        }
        Content::AppendResponse { matched } | Content::HeartbeatResponse { matched, .. }
            if *matched > disk.last().index =>
        {
            Some(format!(
                "{id} acknowledged index {matched}, but its durable log ends at {}",
                disk.last().index
            ))
        }
        Content::AppendResponse { .. }
        | Content::HeartbeatResponse { .. }
        | Content::ReadRequest { .. }
            if vote.round > *term =>
        {
            Some(format!(
                "{id} sent an acknowledgement in term {term} after persisting a later term"
            ))
        }
        Content::Pull { .. } if vote.round < *term => {
            Some(format!("{id} pulled entries in term {term} before persisting that term"))
        }
        _ => None,
    }
}
