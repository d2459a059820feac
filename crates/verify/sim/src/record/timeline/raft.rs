//! Describes Raft messages for diagrams, with their names from the paper.

use super::EventKind;
use consensus::entry::{Entry, Place};
use consensus::message::raft::{Content, Message};

/// What kind of message it is, its term, and what it says.
pub(super) fn message(message: &Message) -> (EventKind, u64, String) {
    let Message { term, non_voting, content } = message;
    let (kind, text) = match content {
        Content::PreVote { last } => {
            (EventKind::Vote, format!("PreVote: would you vote for me? My log {}", ends(*last)))
        }
        Content::PreVoteResponse { granted, last } => {
            (EventKind::Vote, format!("PreVote reply: {}; my log {}", yes(*granted), ends(*last)))
        }
        Content::Vote { last } => (EventKind::Vote, format!("RequestVote: my log {}", ends(*last))),
        Content::VoteForced { last } => {
            (EventKind::Vote, format!("RequestVote: leadership transfer, my log {}", ends(*last)))
        }
        Content::VoteResponse { granted, last } => (
            EventKind::Vote,
            format!("RequestVote reply: {}; my log {}", yes(*granted), ends(*last)),
        ),
        Content::Append { prev, commit, entries } => {
            let what = which(entries);
            let index = prev.index.0;
            let round = prev.ballot.round;
            (
                EventKind::Append,
                format!("AppendEntries: {what} behind {index} (term {round}), commit {}", commit.0),
            )
        }
        Content::Commit { place } => {
            (EventKind::Append, format!("AppendEntries: only commit {}", place.index.0))
        }
        Content::AppendResponse { matched } => (
            EventKind::Append,
            format!("AppendEntries reply: success, on my disk up to {}", matched.0),
        ),
        Content::Reject { tried, near } => (
            EventKind::Append,
            format!(
                "AppendEntries reply: no entry like yours at {}, try {}",
                tried.0, near.index.0
            ),
        ),
        Content::Heartbeat { commit, .. } => (
            EventKind::Heartbeat,
            format!("heartbeat: AppendEntries without entries, commit {}", commit.0),
        ),
        Content::HeartbeatResponse { held, matched, .. } => (
            EventKind::Heartbeat,
            format!("heartbeat reply: I hold up to {}, on disk up to {}", held.0, matched.0),
        ),
        Content::ReadRequest { .. } => {
            (EventKind::Read, "ReadIndex: from which index on may I read?".into())
        }
        Content::ReadResponse { index, .. } => {
            (EventKind::Read, format!("ReadIndex reply: from index {}", index.0))
        }
        Content::Pull { near } => {
            (EventKind::Vote, format!("Pull: what do you have behind {}?", near.index.0))
        }
        Content::Pulled { prev, entries, .. } => {
            let count = entries.len();
            let index = prev.index.0;
            (EventKind::Append, format!("Pull reply: {count} entries behind {index}"))
        }
        Content::TermOver => (EventKind::Other, "TermOver: mine is newer".into()),
        Content::TimeoutNow => (EventKind::Vote, "TimeoutNow: campaign at once".into()),
    };
    let non_voting = if *non_voting { " (from a node without a vote)" } else { "" };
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
    format!("ends at {} (term {})", last.index.0, last.ballot.round)
}

const fn yes(granted: bool) -> &'static str {
    if granted { "granted" } else { "refused" }
}
