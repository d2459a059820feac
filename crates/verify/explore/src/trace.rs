//! Formats a counterexample as a readable trace, in the notation of the transcripts.
//!
//! May use `model` and `search`.

use crate::model::action::NodeAction;
use crate::model::net::SentMessage;
use crate::model::node::{TurnEffects, read_id};
use crate::model::quorums::NODES;
use crate::search::{Move, Search};
use consensus::contract::{InputResponse, Refusal, Write};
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

fn happens(search: &Search<'_>, who: u64, action: NodeAction) -> String {
    match action {
        NodeAction::ProtocolMessage { message, late } => {
            let SentMessage { from, message, .. } = search.message(message);
            let late = if late { ", having heard no leader for long" } else { "" };
            format!("n{who} gets from {from}{late}: {message}")
        }
        NodeAction::Sync(count) => format!("The disk of n{who} has synced {count} of its writes."),
        NodeAction::Timer { named: 0 } => format!("The timer of n{who} is over."),
        NodeAction::Timer { named } => {
            format!("The timer of n{who} is over; who would follow it has promised {named}.")
        }
        NodeAction::QuorumLost => format!("n{who}, which leads, has heard no majority for long."),
        NodeAction::Propose(number) => format!("A client gives n{who} the command {number}."),
        NodeAction::Tick => format!("The heartbeat timer of n{who} fires."),
        NodeAction::Read(number) => format!("A client begins the read {number} at n{who}."),
        NodeAction::Transfer(to) => format!("n{who} is asked to hand its leadership to n{to}."),
        NodeAction::Pull(of) => {
            format!("n{who} may claim, and n{of} refuses it for what it lacks.")
        }
        NodeAction::Checkpoint => format!("n{who} has a checkpoint of all that it applied."),
        NodeAction::Install { of, place } => {
            format!("n{who} installs the checkpoint of n{of}, which ends at {place}.")
        }
        NodeAction::Crash { keep } => {
            format!("n{who} loses its power and starts again; {keep} unsynced writes are there.")
        }
        NodeAction::Repair => format!("n{who} has repaired its log and votes again."),
        NodeAction::LoseDisk => format!("n{who} loses its disk and starts again on an empty one."),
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
    text.extend(turn.responses.iter().map(answer));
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

fn answer(answer: &InputResponse) -> String {
    let name = |id: base::RequestId| match id.0.checked_sub(read_id(0).0) {
        Some(read) => format!("the read {read}"),
        None => format!("the command {}", id.0),
    };
    match answer {
        InputResponse::Accepted { id, index, .. } => format!("takes {} at {index}", name(*id)),
        InputResponse::Error { id, why: Refusal::Busy } => format!("is too busy for {}", name(*id)),
        InputResponse::Error { id, .. } => format!("does not take {}: it does not lead", name(*id)),
        InputResponse::ReadAt { id, index } => {
            format!("answers {} with the state at {index}", name(*id))
        }
    }
}
