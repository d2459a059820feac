//! How a cluster's outputs read as text.

use super::{Flight, Output};
use base::Ballot;
use consensus::contract::{Answer, Lead, Refusal, Write};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::message::ProtocolMessage;
use consensus::{paxos, raft};

pub fn output(from: base::NodeId, output: &Output) -> String {
    match output {
        Output::Write(lsn, write) => format!("  {from} writes {lsn}: {}", self::write(write)),
        Output::ProtocolMessage { to, message, after, gated: true } => {
            format!("  {from} -> {to} {}, after {after}", self::message(message))
        }
        Output::ProtocolMessage { to, message, .. } => {
            format!("  {from} -> {to} {}", self::message(message))
        }
        Output::Leaves(to, message) => {
            format!("  {from} releases -> {to} {}", self::message(message))
        }
        Output::Commit(index) => format!("  {from} commits {index}"),
        Output::Answer(answer) => format!("  {from} answers {}", self::answer(answer)),
        Output::Lead(lead) => format!("  {from} {}", self::lead(lead)),
        Output::Behind(peer, has) => format!("  {from} finds {peer} behind at {has}"),
        Output::Dropped(why) => format!("  {from} drops it: {why}"),
    }
}

pub fn flight(flight: &Flight) -> String {
    format!("{} => {} {}", flight.from, flight.to, message(&flight.message))
}

fn write(write: &Write) -> String {
    match write {
        Write::Entry { entry, cut: false, .. } => format!("entry {}", self::entry(entry)),
        Write::Entry { entry, cut: true, .. } => format!("entry {}, cutting", self::entry(entry)),
        Write::Cut { from } => format!("cut from {from}"),
        Write::Slot { entry, accepted, chosen } => {
            format!("slot {} under {accepted}, chosen {chosen}", self::entry(entry))
        }
        Write::Again { first, last, accepted, chosen } => {
            format!("{first} to {last} again under {accepted}, chosen {chosen}")
        }
        Write::Restore { place, keep: true } => format!("restore {}, keeping", self::place(*place)),
        Write::Restore { place, keep: false } => format!("restore {}", self::place(*place)),
        Write::Vote { ballot, .. } if ballot.node.0 == 0 => format!("round {}", ballot.round),
        Write::Vote { ballot, .. } => format!("vote {ballot}"),
    }
}

/// Index, ballot, and what is in it: `i3=b2.1 "x"`.
pub fn entry(entry: &Entry) -> String {
    let at = place(Place { ballot: entry.ballot, index: entry.index });
    match entry.kind {
        EntryKind::Open => format!("{at} open"),
        EntryKind::Members => format!("{at} members"),
        EntryKind::NoOp => format!("{at} no-op"),
        EntryKind::Command => format!("{at} {:?}", String::from_utf8_lossy(&entry.body)),
    }
}

pub fn place(place: Place) -> String {
    match place.ballot {
        Ballot::ZERO => "start".to_owned(),
        ballot => format!("{}={ballot}", place.index),
    }
}

fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Accepted { id, index, ballot } => format!("{id}: accepted at {index}={ballot}"),
        Answer::Error { id, why: Refusal::Busy } => format!("{id}: busy"),
        Answer::Error { id, why: Refusal::Members(why) } => format!("{id}: {why}"),
        Answer::Error { id, why: Refusal::NotLeader(None) } => format!("{id}: no leader"),
        Answer::Error { id, why: Refusal::NotLeader(Some(who)) } => {
            format!("{id}: {who} leads")
        }
        Answer::ReadAt { id, index } => format!("{id}: read at {index}"),
    }
}

fn lead(lead: &Lead) -> String {
    match lead.leader {
        Some(leader) => format!("sees {leader} lead round {}", lead.ballot.round),
        None => format!("sees no leader in round {}", lead.ballot.round),
    }
}

fn message(message: &ProtocolMessage) -> String {
    match message {
        ProtocolMessage::Raft(message) => raft(message),
        ProtocolMessage::Paxos(message) => paxos(message),
        ProtocolMessage::Zab(message) => super::zab::message(message),
    }
}

fn paxos(message: &paxos::message::Message) -> String {
    use paxos::message::Content;
    let what = match &message.content {
        Content::Canvass { commit } => format!("Canvass commit {commit}"),
        Content::CanvassAnswer { granted } => format!("CanvassAnswer {}", yes(*granted)),
        Content::Prepare { from, forced } => {
            format!("Prepare from {from}{}", if *forced { ", forced" } else { "" })
        }
        Content::Promise { from, upto, last, commit, slots } => {
            let slot = |it: &paxos::message::Accepted| {
                format!("{} under {}", entry(&it.entry), it.accepted)
            };
            let slots: Vec<String> = slots.iter().map(slot).collect();
            let slots = slots.join(", ");
            format!("Promise from {from} upto {upto} of {last}, commit {commit} [{slots}]")
        }
        Content::Nack => "Nack".to_owned(),
        Content::Accept { prev, commit, entries } => {
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("Accept prev {prev} commit {commit} [{}]", entries.join(", "))
        }
        Content::Commit { commit } => format!("Commit {commit}"),
        Content::Accepted { prev, matched, after_gap } => {
            let stretch =
                |(first, last): &(base::Index, base::Index)| format!(" {first} to {last}");
            let after_gap: String = after_gap.iter().map(stretch).collect();
            let and = if after_gap.is_empty() { "" } else { " and" };
            format!("Accepted prev {prev} matched {matched}{and}{after_gap}")
        }
        Content::Learn { commit, round } => format!("Learn commit {commit} round {round}"),
        Content::LearnAnswer { held, matched, round } => {
            format!("LearnAnswer held {held} matched {matched} round {round}")
        }
        Content::ReadAsk { .. } => "ReadAsk".to_owned(),
        Content::ReadAnswer { index, .. } => format!("ReadAnswer {index}"),
        Content::TakeOver => "TakeOver".to_owned(),
    };
    let non_voting = if message.non_voting { ", non-voting" } else { "" };
    format!("{} {what}{non_voting}", message.ballot)
}

fn raft(message: &raft::message::Message) -> String {
    use raft::message::Content;
    let what = match &message.content {
        Content::PreVote { last } => format!("PreVote last {}", place(*last)),
        Content::PreVoteAnswer { granted, last } => {
            format!("PreVoteAnswer {}, last {}", yes(*granted), place(*last))
        }
        Content::Vote { last } => format!("Vote last {}", place(*last)),
        Content::VoteAnswer { granted, last } => {
            format!("VoteAnswer {}, last {}", yes(*granted), place(*last))
        }
        Content::Append { prev, commit, entries } => {
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("Append prev {} commit {commit} [{}]", place(*prev), entries.join(", "))
        }
        Content::Commit { place } => format!("Commit {}", self::place(*place)),
        Content::AppendAnswer { matched } => format!("AppendAnswer matched {matched}"),
        Content::Reject { tried, near } => format!("Reject tried {tried} near {}", place(*near)),
        Content::Heartbeat { commit, round } => format!("Heartbeat commit {commit} round {round}"),
        Content::HeartbeatAnswer { held, matched, round } => {
            format!("HeartbeatAnswer held {held} matched {matched} round {round}")
        }
        Content::ReadAsk { .. } => "ReadAsk".to_owned(),
        Content::ReadAnswer { index, .. } => format!("ReadAnswer {index}"),
        Content::TermOver => "TermOver".to_owned(),
        Content::Pull { near } => format!("Pull near {}", place(*near)),
        Content::Pulled { prev, last, entries } => {
            format!("Pulled {} behind {}, last {}", entries.len(), place(*prev), place(*last))
        }
        Content::TimeoutNow => "TimeoutNow".to_owned(),
        Content::VoteForced { last } => format!("VoteForced last {}", place(*last)),
    };
    let non_voting = if message.non_voting { ", non-voting" } else { "" };
    format!("t{} {what}{non_voting}", message.term)
}

const fn yes(granted: bool) -> &'static str {
    if granted { "yes" } else { "no" }
}
