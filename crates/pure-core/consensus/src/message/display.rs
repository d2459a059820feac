//! Formats messages for test transcripts and model checker traces.

use super::{ProtocolMessage, paxos, raft, zab};
use crate::entry::Entry;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::Index;
use core::fmt;

impl fmt::Display for ProtocolMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Raft(message) => raft(message),
            Self::Paxos(message) => paxos(message),
            Self::Zab(message) => zab(message),
        })
    }
}

fn raft(message: &raft::Message) -> String {
    use raft::Content;
    let what = match &message.content {
        Content::PreVote { last } => format!("PreVote last {last}"),
        Content::PreVoteResponse { granted, last } => {
            format!("PreVoteResponse {}, last {last}", yes(*granted))
        }
        Content::Vote { last } => format!("Vote last {last}"),
        Content::VoteResponse { granted, last } => {
            format!("VoteResponse {}, last {last}", yes(*granted))
        }
        Content::Append { prev, commit, entries } => {
            format!("Append prev {prev} commit {commit} {}", list(entries))
        }
        Content::Commit { place } => format!("Commit {place}"),
        Content::AppendResponse { matched } => format!("AppendResponse matched {matched}"),
        Content::Reject { tried, near } => format!("Reject tried {tried} near {near}"),
        Content::Heartbeat { commit, round } => format!("Heartbeat commit {commit} round {round}"),
        Content::HeartbeatResponse { held, matched, round } => {
            format!("HeartbeatResponse held {held} matched {matched} round {round}")
        }
        Content::ReadRequest { .. } => "ReadRequest".to_owned(),
        Content::ReadResponse { index, .. } => format!("ReadResponse {index}"),
        Content::TermOver => "TermOver".to_owned(),
        Content::Pull { near } => format!("Pull near {near}"),
        Content::Pulled { prev, last, entries } => {
            format!("Pulled {} after {prev}, last {last}", entries.len())
        }
        Content::TimeoutNow => "TimeoutNow".to_owned(),
        Content::VoteForced { last } => format!("VoteForced last {last}"),
    };
    let non_voting = if message.non_voting { ", non-voting" } else { "" };
    format!("t{} {what}{non_voting}", message.term)
}

fn paxos(message: &paxos::Message) -> String {
    use paxos::Content;
    let what = match &message.content {
        Content::Canvass { commit } => format!("Canvass commit {commit}"),
        Content::CanvassResponse { granted } => format!("CanvassResponse {}", yes(*granted)),
        Content::Prepare { from, forced } => {
            format!("Prepare from {from}{}", if *forced { ", forced" } else { "" })
        }
        Content::Promise { from, upto, last, commit, slots } => {
            let slot = |it: &paxos::Accepted| format!("{} under {}", it.entry, it.accepted);
            let slots: Vec<String> = slots.iter().map(slot).collect();
            let slots = slots.join(", ");
            format!("Promise from {from} upto {upto} of {last}, commit {commit} [{slots}]")
        }
        Content::Nack => "Nack".to_owned(),
        Content::Accept { prev, commit, entries } => {
            format!("Accept prev {prev} commit {commit} {}", list(entries))
        }
        Content::Commit { commit } => format!("Commit {commit}"),
        Content::Accepted { prev, matched, after_gap } => {
            let stretch = |(first, last): &(Index, Index)| format!(" {first} to {last}");
            let after_gap: String = after_gap.iter().map(stretch).collect();
            let and = if after_gap.is_empty() { "" } else { " and" };
            format!("Accepted prev {prev} matched {matched}{and}{after_gap}")
        }
        Content::Learn { commit, round } => format!("Learn commit {commit} round {round}"),
        Content::LearnResponse { held, matched, round } => {
            format!("LearnResponse held {held} matched {matched} round {round}")
        }
        Content::ReadRequest { .. } => "ReadRequest".to_owned(),
        Content::ReadResponse { index, .. } => format!("ReadResponse {index}"),
        Content::TakeOver => "TakeOver".to_owned(),
    };
    let non_voting = if message.non_voting { ", non-voting" } else { "" };
    format!("{} {what}{non_voting}", message.ballot)
}

fn zab(message: &zab::Message) -> String {
    use zab::{Content, History};
    let log = |history: &History| format!("last {} accepted {}", history.last, history.accepted);
    let what = match &message.content {
        Content::Claim { history } => format!("Claim {}", log(history)),
        Content::CEpoch => "CEpoch".to_owned(),
        Content::NewEpoch { forced: false } => "NewEpoch".to_owned(),
        Content::NewEpoch { forced: true } => "NewEpoch forced".to_owned(),
        Content::AckEpoch { history } => format!("AckEpoch {}", log(history)),
        Content::Pull { near } => format!("Pull near {near}"),
        Content::Pulled { prev, last, entries } => {
            format!("Pulled {} after {prev}, last {last}", entries.len())
        }
        Content::Diff { prev, entries } => format!("Diff prev {prev} {}", list(entries)),
        Content::NewLeader { history } => format!("NewLeader history {history}"),
        Content::AckNewLeader { matched } => format!("AckNewLeader matched {matched}"),
        Content::Proposal { prev, commit, entries } => {
            format!("Proposal prev {prev} commit {commit} {}", list(entries))
        }
        Content::Inform { prev, commit, entries } => {
            format!("Inform prev {prev} commit {commit} {}", list(entries))
        }
        Content::Commit { commit } => format!("Commit {commit}"),
        Content::Ack { matched } => format!("Ack matched {matched}"),
        Content::Reject { tried, near } => format!("Reject tried {tried} near {near}"),
        Content::Ping => "Ping".to_owned(),
        Content::UpToDate { commit, round } => format!("UpToDate commit {commit} round {round}"),
        Content::Pong { held, matched, round } => {
            format!("Pong held {held} matched {matched} round {round}")
        }
        Content::ReadRequest { .. } => "ReadRequest".to_owned(),
        Content::ReadResponse { index, .. } => format!("ReadResponse {index}"),
        Content::TransferLeadership => "TransferLeadership".to_owned(),
        Content::EpochOver => "EpochOver".to_owned(),
    };
    let non_voting = if message.non_voting { ", non-voting" } else { "" };
    let epoch = message.ballot;
    format!("e{}.{} {what}{non_voting}", epoch.round, epoch.node.0)
}

fn list(entries: &[Entry]) -> String {
    let entries: Vec<String> = entries.iter().map(Entry::to_string).collect();
    format!("[{}]", entries.join(", "))
}

const fn yes(granted: bool) -> &'static str {
    if granted { "yes" } else { "no" }
}
