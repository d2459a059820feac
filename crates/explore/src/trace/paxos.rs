//! Formats Multi-Paxos messages for traces.

use crate::trace::words::{entries, entry, yes};
use base::Ballot;
use consensus::message::paxos::{Accepted, Content, Message};

/// Describes a message.
#[must_use]
pub fn message(message: &Message) -> String {
    let Message { ballot, non_voting, content } = message;
    let non_voting = if *non_voting { ", non-voting" } else { "" };
    format!("\"{}\" (ballot {}{non_voting})", self::content(content), ballot.round)
}

/// Describes a promise record.
#[must_use]
pub fn promise(ballot: Ballot) -> String {
    format!("its promise of ballot {} to {}", ballot.round, ballot.node)
}

fn content(content: &Content) -> String {
    match content {
        Content::Canvass { .. } => "would you promise me this ballot?".to_owned(),
        Content::CanvassAnswer { granted } => format!("{}, I would promise it", yes(*granted)),
        Content::Prepare { from, forced } => {
            let why = if *forced { ", the leader told me to ask" } else { "" };
            format!("promise me this ballot{why}, and tell me what you accepted from {from} on")
        }
        Content::Promise { from, upto, last, commit, slots } => {
            let text: Vec<String> = slots.iter().map(accepted).collect();
            let text = if text.is_empty() { "nothing".to_owned() } else { text.join(", ") };
            format!(
                "promised; from {from} to {upto} of {last} I accepted {text}; chosen up to {commit}"
            )
        }
        Content::Nack => "I have promised this higher ballot".to_owned(),
        Content::Accept { prev, commit, entries: all } => {
            format!("behind {prev} accept {}; chosen up to {commit}", entries(all))
        }
        Content::Commit { commit } => format!("chosen up to {commit}"),
        Content::Accepted { matched, after_gap, .. } => {
            let after_gap: Vec<String> =
                after_gap.iter().map(|(first, last)| format!(", and {first} to {last}")).collect();
            format!("my disk has all up to {matched}{}", after_gap.concat())
        }
        Content::Learn { commit, round } => format!("I lead, round {round}; chosen up to {commit}"),
        Content::LearnAnswer { held, matched, round } => {
            format!("I follow, round {round}; I hold all up to {held}, my disk up to {matched}")
        }
        Content::ReadAsk { .. } => "from where may I read?".to_owned(),
        Content::ReadAnswer { index, .. } => format!("read at {index} or later"),
        Content::TakeOver => "ask for promises now".to_owned(),
    }
}

fn accepted(slot: &Accepted) -> String {
    format!("{} under ballot {}", entry(&slot.entry), slot.accepted.round)
}
