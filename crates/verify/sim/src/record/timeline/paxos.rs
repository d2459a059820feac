//! Describes Multi-Paxos messages for diagrams.

use super::EventKind;
use consensus::message::paxos::{Content, Message};

/// Returns the kind, ballot round and description of a message.
pub(super) fn message(message: &Message) -> (EventKind, u64, String) {
    let Message { ballot, non_voting, content } = message;
    let (kind, text) = match content {
        Content::Canvass { commit } => {
            (EventKind::Vote, format!("canvass: chosen up to index {}", commit.0))
        }
        Content::CanvassResponse { granted: true } => {
            (EventKind::Vote, "canvass reply: granted".into())
        }
        Content::CanvassResponse { .. } => (EventKind::Vote, "canvass reply: rejected".into()),
        Content::Prepare { from, forced } => {
            let why = if *forced { ", leadership transfer" } else { "" };
            (EventKind::Vote, format!("prepare: from index {}{why}", from.0))
        }
        Content::Promise { from, slots, .. } if slots.is_empty() => {
            (EventKind::Vote, format!("promise: nothing accepted from index {} onward", from.0))
        }
        Content::Promise { from, upto, last, slots, .. } => {
            let count = slots.len();
            let from = from.0;
            let upto = upto.0;
            let last = last.0;
            (
                EventKind::Vote,
                format!(
                    "promise: {count} accepted entries in indexes {from} to {upto}, last index \
                 {last}"
                ),
            )
        }
        Content::Nack => (EventKind::Other, "nack: already promised another ballot".into()),
        Content::Accept { prev, commit, entries } => {
            let what = match (entries.first(), entries.last()) {
                (Some(first), Some(last)) if first.index == last.index => {
                    format!("entry {}", first.index.0)
                }
                (Some(first), Some(last)) => {
                    format!("entries {} to {}", first.index.0, last.index.0)
                }
                _ => format!("no entries after index {}", prev.0),
            };
            (EventKind::Append, format!("accept: {what}, chosen up to {}", commit.0))
        }
        Content::Commit { commit } => {
            (EventKind::Append, format!("chosen up to index {}", commit.0))
        }
        Content::Accepted { matched, after_gap, .. } => {
            let gap = if after_gap.is_empty() { "" } else { ", and more after a gap" };
            (EventKind::Append, format!("accepted: durable up to index {}{gap}", matched.0))
        }
        Content::Learn { commit, .. } => {
            (EventKind::Heartbeat, format!("learn: chosen up to index {}", commit.0))
        }
        Content::LearnResponse { held, matched, .. } => {
            let held = held.0;
            let matched = matched.0;
            (
                EventKind::Heartbeat,
                format!("learn reply: received up to index {held}, durable up to {matched}"),
            )
        }
        Content::ReadRequest { .. } => (EventKind::Read, "read: request for the read index".into()),
        Content::ReadResponse { index, .. } => {
            (EventKind::Read, format!("read reply: index {}", index.0))
        }
        Content::TakeOver => (EventKind::Vote, "take over: start an election now".into()),
    };
    let non_voting = if *non_voting { " (from a non-voting node)" } else { "" };
    (kind, ballot.round, format!("{text}{non_voting}"))
}
