//! Formats a counterexample as a readable trace, in the notation of the transcripts.
//!
//! May use `model` and `search`.

use crate::model::action::Action;
use crate::model::net::SentMessage;
use crate::model::node::{TurnEffects, read_id};
use crate::model::quorums::NODES;
use crate::search::{Move, Search};
use consensus::contract::{Answer, Refusal, Write};
use consensus::protocol::ProtocolKind;
use consensus::zab::recover::read_vote;

/// The steps as numbered sentences, and what broke in the last.
#[must_use]
pub fn render(search: &mut Search<'_>, steps: &[Move], what: &str) -> String {
    let mut text = String::new();
    for (number, (Move { at, action }, outcome)) in search.replay(steps).into_iter().enumerate() {
        let who = NODES.get(at).copied().unwrap_or_default();
        let follows = follows(search, &outcome.turn);
        let follows = if follows.is_empty() { "nothing".to_owned() } else { follows.join("; ") };
        let happens = happens(search, who, action);
        text += &format!("{:>3}. {happens}\n     n{who}: {follows}\n", number + 1);
    }
    text + &format!("\nBroken: {what}\n")
}

fn happens(search: &Search<'_>, who: u64, action: Action) -> String {
    match action {
        Action::ProtocolMessage { message, late } => {
            let SentMessage { from, message, .. } = search.message(message);
            let late = if late { ", having heard no leader for long" } else { "" };
            format!("n{who} gets from {from}{late}: {message}")
        }
        Action::Sync(count) => format!("The disk of n{who} has synced {count} of its writes."),
        Action::Timer { named: 0 } => format!("The timer of n{who} is over."),
        Action::Timer { named } => {
            format!("The timer of n{who} is over; who would follow it has promised {named}.")
        }
        Action::QuorumLost => format!("n{who}, which leads, has heard no majority for long."),
        Action::Propose(number) => format!("A client gives n{who} the command {number}."),
        Action::Tick => format!("The heartbeat timer of n{who} fires."),
        Action::Read(number) => format!("A client begins the read {number} at n{who}."),
        Action::Transfer(to) => format!("n{who} is asked to hand its leadership to n{to}."),
        Action::Pull(of) => format!("n{who} may claim, and n{of} refuses it for what it lacks."),
        Action::Checkpoint => format!("n{who} has a checkpoint of all that it applied."),
        Action::Install { of, place } => {
            format!("n{who} installs the checkpoint of n{of}, which ends at {place}.")
        }
        Action::Crash { keep } => {
            format!("n{who} loses its power and starts again; {keep} unsynced writes are there.")
        }
        Action::Heal => format!("n{who} has repaired its log and votes again."),
        Action::LoseDisk => format!("n{who} loses its disk and starts again on an empty one."),
    }
}

fn follows(search: &Search<'_>, turn: &TurnEffects) -> Vec<String> {
    let mut text = Vec::new();
    text.extend(turn.dropped.map(|why| format!("drops it ({why})")));
    text.extend(
        turn.writes.iter().map(|write| format!("writes {}", self::write(search.protocol(), write))),
    );
    text.extend(turn.messages.iter().map(|number| {
        let SentMessage { to, message, .. } = search.message(*number);
        format!("sends {to}: {message}")
    }));
    text.extend(turn.committed.iter().map(|entry| format!("reports {entry} as committed")));
    text.extend(turn.answers.iter().map(answer));
    text
}

/// A vote record of Zab also holds the epoch in which the log was accepted.
fn write(kind: ProtocolKind, write: &Write) -> String {
    match write {
        Write::Vote { body, .. } if kind == ProtocolKind::Zab => {
            let (_, accepted) = read_vote(body.clone()).unwrap_or_default();
            format!("{write}, accepted {accepted}")
        }
        _ => write.to_string(),
    }
}

fn answer(answer: &Answer) -> String {
    let name = |id: base::RequestId| match id.0.checked_sub(read_id(0).0) {
        Some(read) => format!("the read {read}"),
        None => format!("the command {}", id.0),
    };
    match answer {
        Answer::Accepted { id, index, .. } => format!("takes {} at {index}", name(*id)),
        Answer::Error { id, why: Refusal::Busy } => format!("is too busy for {}", name(*id)),
        Answer::Error { id, .. } => format!("does not take {}: it does not lead", name(*id)),
        Answer::ReadAt { id, index } => format!("answers {} with the state at {index}", name(*id)),
    }
}
