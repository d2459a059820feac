//! Formats Raft messages for traces.

use crate::trace::words::{at, entries, yes};
use base::{Ballot, NodeId};
use consensus::message::raft::{Content, Message};

/// Describes a message.
#[must_use]
pub fn message(message: &Message) -> String {
    let Message { term, non_voting, content } = message;
    let non_voting = if *non_voting { ", non-voting" } else { "" };
    format!("\"{}\" (term {term}{non_voting})", self::content(content))
}

/// Describes a vote record.
#[must_use]
pub fn promise(ballot: Ballot) -> String {
    match ballot.node {
        NodeId::ZERO => format!("the term {}", ballot.round),
        node => format!("its vote of term {} for {node}", ballot.round),
    }
}

fn content(content: &Content) -> String {
    match content {
        Content::PreVote { last } => format!("would you vote for me? My log ends at {}", at(*last)),
        Content::PreVoteAnswer { granted, .. } => {
            format!("{}, I would vote for you", yes(*granted))
        }
        Content::Vote { last } => format!("vote for me; my log ends at {}", at(*last)),
        Content::VoteForced { last } => {
            format!("vote for me, the leader asked me to campaign; my log ends at {}", at(*last))
        }
        Content::VoteAnswer { granted, .. } => format!("{}, you have my vote", yes(*granted)),
        Content::Append { prev, commit, entries: all } => {
            format!("behind {} comes {}; committed up to {commit}", at(*prev), entries(all))
        }
        Content::Commit { place } => format!("committed up to {}", at(*place)),
        Content::AppendAnswer { matched } => format!("my disk has your log up to {matched}"),
        Content::Reject { tried, near } => {
            format!("my log is not yours at {tried}; they may agree at {}", at(*near))
        }
        Content::Heartbeat { commit, round } => {
            format!("I lead, round {round}; committed up to {commit}")
        }
        Content::HeartbeatAnswer { held, matched, round } => {
            format!(
                "I follow, round {round}; I hold your log up to {held}, my disk up to {matched}"
            )
        }
        Content::ReadAsk { .. } => "from where may I read?".to_owned(),
        Content::ReadAnswer { index, .. } => format!("read at {index} or later"),
        Content::Pull { near } => format!("what do you have behind {}, or before it?", at(*near)),
        Content::Pulled { prev, last, entries: all } => {
            format!("behind {} I have {}; my log ends at {}", at(*prev), entries(all), at(*last))
        }
        Content::TermOver => "your term is over".to_owned(),
        Content::TimeoutNow => "campaign now".to_owned(),
    }
}
