//! Formats Zab messages for traces.

use crate::trace::words::{at, entries};
use bytes::Bytes;
use consensus::message::zab::{Content, History, Message};
use consensus::zab::recover::read_vote;

/// Describes a message.
#[must_use]
pub fn message(message: &Message) -> String {
    let Message { ballot, non_voting, content } = message;
    let non_voting = if *non_voting { ", non-voting" } else { "" };
    format!(
        "\"{}\" (epoch {} of {}{non_voting})",
        self::content(content),
        ballot.round,
        ballot.node
    )
}

/// Describes a promise record: f.p and f.a.
#[must_use]
pub fn promise(body: &Bytes) -> String {
    let (promised, accepted) = read_vote(body.clone()).unwrap_or_default();
    let (epoch, node, accepted) = (promised.round, promised.node, accepted.round);
    format!("its promise of epoch {epoch} to {node}; its log is accepted in epoch {accepted}")
}

fn content(content: &Content) -> String {
    match content {
        Content::Claim { history } => format!("would you follow me? {}", log(history)),
        Content::CEpoch => "this epoch I have promised".to_owned(),
        Content::NewEpoch { forced } => {
            let why = if *forced { ", the leader asked me to campaign" } else { "" };
            format!("promise me this epoch{why}")
        }
        Content::AckEpoch { history } => format!("promised; {}", log(history)),
        Content::Pull { near } => format!("what do you have behind {}, or before it?", at(*near)),
        Content::Pulled { prev, last, entries: all } => {
            format!("behind {} I have {}; my log ends at {}", at(*prev), entries(all), at(*last))
        }
        Content::Diff { prev, entries: all } => {
            format!("behind {} the history has {}", at(*prev), entries(all))
        }
        Content::NewLeader { history } => {
            format!("I lead, and the history of this epoch ends at {}", at(*history))
        }
        Content::AckNewLeader { matched } => {
            format!("my log is accepted in this epoch; my disk has it up to {matched}")
        }
        Content::Proposal { prev, commit, entries: all } => {
            format!("behind {} I propose {}; committed up to {commit}", at(*prev), entries(all))
        }
        Content::Inform { prev, commit, entries: all } => {
            format!("behind {} comes {}; committed up to {commit}", at(*prev), entries(all))
        }
        Content::Commit { commit } => format!("committed up to {commit}"),
        Content::Ack { matched } => format!("my disk has your log up to {matched}"),
        Content::Reject { tried, near } => {
            format!("my log is not yours at {tried}; they may agree at {}", at(*near))
        }
        Content::Ping => "I lead".to_owned(),
        Content::UpToDate { commit, round } => {
            format!("I serve, round {round}; committed up to {commit}")
        }
        Content::Pong { held, matched, round } => {
            format!(
                "I follow, round {round}; I hold your log up to {held}, my disk up to {matched}"
            )
        }
        Content::ReadAsk { .. } => "from where may I read?".to_owned(),
        Content::ReadAnswer { index, .. } => format!("read at {index} or later"),
        Content::HandOver => "claim the next epoch now".to_owned(),
        Content::EpochOver => "this epoch I have promised, yours is over".to_owned(),
    }
}

fn log(history: &History) -> String {
    let (last, epoch) = (at(history.last), history.accepted.round);
    format!("my log ends at {last}, accepted in epoch {epoch}")
}
