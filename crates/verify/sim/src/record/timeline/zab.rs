//! Describes Zab messages for diagrams, using the names from the paper.

use super::EventKind;
use consensus::entry::{Entry, Place};
use consensus::message::zab::{Content, Message};

/// Returns the kind, epoch and description of a message.
pub(super) fn message(message: &Message) -> (EventKind, u64, String) {
    let Message { ballot, non_voting, content } = message;
    let (kind, text) = match content {
        Content::Claim { history } => (EventKind::Vote, format!("Claim: {}", ends(history.last))),
        Content::CEpoch => {
            (EventKind::Vote, format!("CEPOCH: last promised epoch {}", ballot.round))
        }
        Content::NewEpoch { forced: false } => (EventKind::Vote, "NEWEPOCH".into()),
        Content::NewEpoch { forced: true } => {
            (EventKind::Vote, "NEWEPOCH: leadership transfer".into())
        }
        Content::AckEpoch { history } => {
            let epoch = history.accepted.round;
            let last = ends(history.last);
            (EventKind::Vote, format!("ACKEPOCH: {last}, accepted in epoch {epoch}"))
        }
        Content::Pull { near } => {
            (EventKind::Vote, format!("Pull: request entries after index {}", near.index.0))
        }
        Content::Pulled { prev, entries, .. } => {
            (EventKind::Append, format!("Pull reply: {}", behind(*prev, entries)))
        }
        Content::Diff { prev, entries } => {
            (EventKind::Append, format!("DIFF: {}", behind(*prev, entries)))
        }
        Content::NewLeader { history } => {
            (EventKind::Append, format!("NEWLEADER: truncate to {}", ends(*history)))
        }
        Content::AckNewLeader { matched } => {
            (EventKind::Append, format!("ACK of NEWLEADER: durable up to index {}", matched.0))
        }
        Content::Proposal { prev, commit, entries } => (
            EventKind::Append,
            format!("PROPOSAL: {}, commit {}", behind(*prev, entries), commit.0),
        ),
        Content::Inform { prev, commit, entries } => {
            (EventKind::Append, format!("INFORM: {}, commit {}", behind(*prev, entries), commit.0))
        }
        Content::Commit { commit } => {
            (EventKind::Append, format!("COMMIT: up to index {}", commit.0))
        }
        Content::Ack { matched } => {
            (EventKind::Append, format!("ACK: durable up to index {}", matched.0))
        }
        Content::Reject { tried, near } => (
            EventKind::Append,
            format!("Reject: log mismatch at index {}, retry from {}", tried.0, near.index.0),
        ),
        Content::Ping => (EventKind::Heartbeat, "PING: leader heartbeat".into()),
        Content::UpToDate { commit, .. } => {
            (EventKind::Heartbeat, format!("UPTODATE: commit {}", commit.0))
        }
        Content::Pong { held, matched, .. } => (
            EventKind::Heartbeat,
            format!("PING reply: received up to index {}, durable up to {}", held.0, matched.0),
        ),
        Content::ReadRequest { .. } => (EventKind::Read, "read: request for the read index".into()),
        Content::ReadResponse { index, .. } => {
            (EventKind::Read, format!("read reply: index {}", index.0))
        }
        Content::TransferLeadership => {
            (EventKind::Vote, "TransferLeadership: start an election now".into())
        }
        Content::EpochOver => {
            (EventKind::Other, format!("EpochOver: already promised epoch {}", ballot.round))
        }
    };
    let non_voting = if *non_voting { " (from a non-voting node)" } else { "" };
    (kind, ballot.round, format!("{text}{non_voting}"))
}

fn ends(last: Place) -> String {
    format!("last index {} (epoch {})", last.index.0, last.ballot.round)
}

fn behind(prev: Place, entries: &[Entry]) -> String {
    let what = match (entries.first(), entries.last()) {
        (Some(first), Some(last)) if first.index == last.index => {
            format!("entry {}", number(first))
        }
        (Some(first), Some(last)) => format!("entries {} to {}", number(first), number(last)),
        _ => "no entries".into(),
    };
    format!("{what} after index {} (epoch {})", prev.index.0, prev.ballot.round)
}

const fn number(entry: &Entry) -> u64 {
    entry.index.0
}
