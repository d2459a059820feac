//! Describes Raft messages for diagrams, using the names from the paper.

use super::EventKind;
use consensus::entry::{Entry, Place};
use consensus::message::raft::{Content, Message};

/// Returns the kind, term and description of a message.
pub(super) fn message(message: &Message) -> (EventKind, u64, String) {
    let Message { term, non_voting, content } = message;
    let (kind, text) = match content {
        Content::PreVote { last } => (EventKind::Vote, format!("PreVote: {}", ends(*last))),
        Content::PreVoteResponse { granted, last } => {
            (EventKind::Vote, format!("PreVote reply: {}, {}", yes(*granted), ends(*last)))
        }
        Content::Vote { last } => (EventKind::Vote, format!("RequestVote: {}", ends(*last))),
        Content::VoteForced { last } => {
            (EventKind::Vote, format!("RequestVote: leadership transfer, {}", ends(*last)))
        }
        Content::VoteResponse { granted, last } => {
            (EventKind::Vote, format!("RequestVote reply: {}, {}", yes(*granted), ends(*last)))
        }
        Content::Append { prev, commit, entries } => {
            let what = which(entries);
            let index = prev.index.0;
            let round = prev.ballot.round;
            (
                EventKind::Append,
                format!(
                    "AppendEntries: {what} after index {index} (term {round}), commit {}",
                    commit.0
                ),
            )
        }
        Content::Commit { place } => {
            (EventKind::Append, format!("AppendEntries: advance commit to index {}", place.index.0))
        }
        Content::AppendResponse { matched } => (
            EventKind::Append,
            format!("AppendEntries reply: success, durable up to index {}", matched.0),
        ),
        Content::Reject { tried, near } => (
            EventKind::Append,
            format!(
                "AppendEntries reply: log mismatch at index {}, retry from {}",
                tried.0, near.index.0
            ),
        ),
        Content::Heartbeat { commit, .. } => (
            EventKind::Heartbeat,
            format!("heartbeat: AppendEntries without entries, commit {}", commit.0),
        ),
        Content::HeartbeatResponse { held, matched, .. } => (
            EventKind::Heartbeat,
            format!(
                "heartbeat reply: received up to index {}, durable up to {}",
                held.0, matched.0
            ),
        ),
        Content::ReadRequest { .. } => (EventKind::Read, "ReadIndex: request".into()),
        Content::ReadResponse { index, .. } => {
            (EventKind::Read, format!("ReadIndex reply: index {}", index.0))
        }
        Content::Pull { near } => {
            (EventKind::Vote, format!("Pull: request entries after index {}", near.index.0))
        }
        Content::Pulled { prev, entries, .. } => {
            let count = entries.len();
            let index = prev.index.0;
            (EventKind::Append, format!("Pull reply: {count} entries after index {index}"))
        }
        Content::TermOver => (EventKind::Other, "TermOver: a newer term has started".into()),
        Content::TimeoutNow => (EventKind::Vote, "TimeoutNow: start an election now".into()),
    };
    let non_voting = if *non_voting { " (from a non-voting node)" } else { "" };
    (kind, *term, format!("{text}{non_voting}"))
}

fn which(entries: &[Entry]) -> String {
    match (entries.first(), entries.last()) {
        (Some(first), Some(last)) if first.index == last.index => {
            format!("entry {}", first.index.0)
        }
        (Some(first), Some(last)) => format!("entries {} to {}", first.index.0, last.index.0),
        _ => "no entries".into(),
    }
}

fn ends(last: Place) -> String {
    format!("last index {} (term {})", last.index.0, last.ballot.round)
}

const fn yes(granted: bool) -> &'static str {
    if granted { "granted" } else { "rejected" }
}
