//! Classifies Raft messages and checks them against the sender's disk.

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use base::{Ballot, Index, NodeId};
use consensus::entry::Place;
use consensus::message::raft::{Content, Message};

/// The class of a message.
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

/// A response that grants the pre-vote.
#[must_use]
pub fn grant_pre_vote(question: &Message) -> Message {
    let content = Content::PreVoteResponse { granted: true, last: Place::default() };
    Message { term: question.term, non_voting: false, content }
}

/// A pre-vote rejection in this term from a node whose log is ahead of all others.
#[must_use]
pub const fn refusal(from: NodeId, term: u64) -> Message {
    let last = Place { ballot: Ballot::new(u64::MAX, from), index: Index(u64::MAX) };
    Message { term, non_voting: false, content: Content::PreVoteResponse { granted: false, last } }
}

/// Reports a violation if the message asserts state that is not durable.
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
            Some(format!("{id} asks for votes in term {term}, and its own is not on its disk"))
        }
        Content::VoteResponse { granted: true, .. } if !promised(to) => {
            Some(format!("{id} gives {to} its vote in term {term}, not on its disk"))
        }
        Content::AppendResponse { matched } | Content::HeartbeatResponse { matched, .. }
            if *matched > disk.last().index =>
        {
            Some(format!("{id} confirms {matched}, and its disk ends at {}", disk.last().index))
        }
        Content::AppendResponse { .. }
        | Content::HeartbeatResponse { .. }
        | Content::ReadRequest { .. }
            if vote.round > *term =>
        {
            Some(format!("{id} confirms something in term {term}, and has promised a later one"))
        }
        Content::Pull { .. } if vote.round < *term => {
            Some(format!("{id} pulls in term {term}, which is not on its disk"))
        }
        _ => None,
    }
}
