//! Formats a counterexample as a human-readable trace, using the same notation as the transcript
//! tests.
//!
//! May use `model` and `search`.

use crate::model::action::NodeAction;
use crate::model::net::SentMessage;
use crate::model::node::{TurnEffects, read_id};
use crate::model::quorums::NODES;
use crate::search::{Move, Search};
use consensus::contract::{InputResponse, Rejection, Write};
use consensus::protocol::ProtocolKind;
use consensus::zab::recover::read_vote;

/// Renders the steps as a numbered list, followed by the violation `what`.
#[must_use]
pub fn render(search: &mut Search<'_>, steps: &[Move], what: &str) -> String {
    let mut text = String::new();
    for (number, (Move { at, action }, outcome)) in search.replay(steps).into_iter().enumerate() {
        let who = NODES.get(at).copied().unwrap_or_default();
        let follows = follows(search, &outcome.turn);
        let follows = if follows.is_empty() { "no effect".to_owned() } else { follows.join("; ") };
        let happens = happens(search, who, action);
        text += &format!("{:>3}. {happens}\n     n{who}: {follows}\n", number + 1);
    }
    text + &format!("\nViolation: {what}\n")
}

fn happens(search: &Search<'_>, who: u64, action: NodeAction) -> String {
    match action {
        NodeAction::ProtocolMessage { message, late } => {
            let SentMessage { from, message, .. } = search.message(message);
            let late = if late { " (no recent leader contact)" } else { "" };
            format!("n{who} receives from {from}{late}: {message}")
        }
        NodeAction::Sync(count) => format!("n{who} syncs {count} pending writes to disk."),
        NodeAction::Timer { named: 0 } => format!("n{who} times out."),
        NodeAction::Timer { named } => {
            format!(
                "n{who} times out. Its pre-vote is granted by a node that has promised epoch \
                 {named}."
            )
        }
        NodeAction::QuorumLost => format!("Leader n{who} loses contact with a quorum."),
        NodeAction::Propose(number) => format!("A client proposes command {number} on n{who}."),
        NodeAction::Tick => format!("The heartbeat timer fires on n{who}."),
        NodeAction::Read(number) => format!("A client starts read {number} on n{who}."),
        NodeAction::Transfer(to) => {
            format!("n{who} receives a request to transfer leadership to n{to}.")
        }
        NodeAction::Pull(of) => {
            format!("n{who} campaigns, and n{of} rejects it because its log is incomplete.")
        }
        NodeAction::Checkpoint => format!("n{who} checkpoints all applied entries."),
        NodeAction::Install { of, place } => {
            format!("n{who} installs a checkpoint from n{of}, which ends at {place}.")
        }
        NodeAction::Crash { keep } => {
            format!("n{who} loses power and restarts, keeping {keep} unsynced writes.")
        }
        NodeAction::Repair => format!("n{who} finishes repairing its log and regains its vote."),
        NodeAction::LoseDisk => format!("n{who} restarts with a wiped disk."),
    }
}

fn follows(search: &Search<'_>, turn: &TurnEffects) -> Vec<String> {
    let mut text = Vec::new();
    text.extend(turn.dropped.map(|why| format!("drops the input ({why})")));
    text.extend(
        turn.writes.iter().map(|write| format!("writes {}", self::write(search.protocol(), write))),
    );
    text.extend(turn.messages.iter().map(|number| {
        let SentMessage { to, message, .. } = search.message(*number);
        format!("sends to {to}: {message}")
    }));
    text.extend(turn.committed.iter().map(|entry| format!("reports {entry} as committed")));
    text.extend(turn.responses.iter().map(respond));
    text
}

/// Formats a write. For a Zab vote record, this includes the epoch in which the log was accepted.
fn write(kind: ProtocolKind, write: &Write) -> String {
    match write {
        Write::Vote { body, .. } if kind == ProtocolKind::Zab => {
            let (_, accepted) = read_vote(body.clone()).unwrap_or_default();
            format!("{write}, accepted {accepted}")
        }
        _ => write.to_string(),
    }
}

fn respond(response: &InputResponse) -> String {
    let name = |id: base::RequestId| match id.0.checked_sub(read_id(0).0) {
        Some(read) => format!("read {read}"),
        None => format!("command {}", id.0),
    };
    match response {
        InputResponse::Accepted { id, index, .. } => {
            format!("appends {} at index {index}", name(*id))
        }
        InputResponse::Error { id, why: Rejection::Busy } => {
            format!("rejects {}: too busy", name(*id))
        }
        InputResponse::Error { id, .. } => format!("rejects {}: not the leader", name(*id)),
        InputResponse::ReadAt { id, index } => {
            format!("serves {} at index {index}", name(*id))
        }
    }
}
