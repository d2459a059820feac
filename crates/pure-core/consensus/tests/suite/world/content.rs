//! Formats a cluster's output for transcripts.

use super::{Flight, Output};
use consensus::contract::{InputResponse, Lead, Rejection};

pub fn output(from: base::NodeId, output: &Output) -> String {
    match output {
        Output::Write(lsn, write) => format!("  {from} writes {lsn}: {write}"),
        Output::ProtocolMessage { to, message, after, gated: true } => {
            format!("  {from} -> {to} {message}, after {after}")
        }
        Output::ProtocolMessage { to, message, .. } => {
            format!("  {from} -> {to} {message}")
        }
        Output::Leaves(to, message) => {
            format!("  {from} releases -> {to} {message}")
        }
        Output::Commit(index) => format!("  {from} commits {index}"),
        Output::Response(response) => format!("  {from} responds to {}", self::respond(response)),
        Output::Lead(lead) => format!("  {from} {}", self::lead(lead)),
        Output::Behind(peer, has) => format!("  {from} finds {peer} behind at {has}"),
        Output::Dropped(why) => format!("  {from} drops the input: {why}"),
    }
}

pub fn flight(flight: &Flight) -> String {
    format!("{} => {} {}", flight.from, flight.to, flight.message)
}

fn respond(response: &InputResponse) -> String {
    match response {
        InputResponse::Accepted { id, index, ballot } => {
            format!("{id}: accepted at {index}={ballot}")
        }
        InputResponse::Error { id, why: Rejection::Busy } => format!("{id}: busy"),
        InputResponse::Error { id, why: Rejection::Members(why) } => format!("{id}: {why}"),
        InputResponse::Error { id, why: Rejection::NotLeader(None) } => format!("{id}: no leader"),
        InputResponse::Error { id, why: Rejection::NotLeader(Some(who)) } => {
            format!("{id}: {who} leads")
        }
        InputResponse::ReadAt { id, index } => format!("{id}: read at {index}"),
    }
}

fn lead(lead: &Lead) -> String {
    match lead.leader {
        Some(leader) => format!("sees {leader} lead round {}", lead.ballot.round),
        None => format!("sees no leader in round {}", lead.ballot.round),
    }
}
