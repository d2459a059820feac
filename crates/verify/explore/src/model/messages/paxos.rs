//! Classifies Multi-Paxos messages and checks them against the sender's disk.

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use base::{Ballot, Index, NodeId};
use consensus::message::paxos::{Accepted, Content, Message};
use core::ops::RangeInclusive;

/// The class of a message.
#[must_use]
pub const fn class(message: &Message) -> MessageClass {
    match &message.content {
        Content::Canvass { .. } => MessageClass::PreVote,
        Content::CanvassResponse { .. } => MessageClass::PreVoteResponse,
        Content::Prepare { forced: false, .. } => MessageClass::Claim,
        Content::Promise { .. } => MessageClass::Grant,
        Content::ReadRequest { .. } => MessageClass::Read(message.ballot.round),
        Content::Learn { round, .. } => MessageClass::Tick(message.ballot.round, *round),
        _ => MessageClass::Other,
    }
}

/// A response that grants the pre-vote.
#[must_use]
pub const fn grant_pre_vote(question: &Message) -> Message {
    Message {
        ballot: question.ballot,
        non_voting: false,
        content: Content::CanvassResponse { granted: true },
    }
}

/// Reports a violation if the message asserts state that is not durable. `chosen` is the sender's commit index.
#[must_use]
pub fn check_durability(
    id: NodeId,
    disk: &DurableState,
    chosen: Index,
    message: &Message,
) -> Option<String> {
    let Message { ballot, content, .. } = message;
    let promised = disk.vote.as_ref().map(|(ballot, _)| *ballot).unwrap_or_default();
    match content {
        Content::Prepare { .. }
        | Content::Accept { .. }
        | Content::Commit { .. }
        | Content::Learn { .. }
            if promised < *ballot =>
        {
            Some(format!("{id} speaks as the owner of {ballot}, and its disk has {promised}"))
        }
        Content::Promise { .. } if promised < *ballot => {
            Some(format!("{id} promises {ballot}, and its disk has {promised}"))
        }
        Content::Promise { from, upto, slots, .. } => {
            incomplete(id, disk, *ballot, *from..=*upto, slots)
        }
        // Only a sign of liveness; it acknowledges nothing.
        Content::LearnResponse { matched: Index::ZERO, .. } => None,
        Content::Accepted { .. } | Content::LearnResponse { .. } if promised != *ballot => {
            Some(format!("{id} confirms something under {ballot}, and its disk has {promised}"))
        }
        Content::Accepted { matched, after_gap, .. } => {
            let all = [(Index(1), *matched)].into_iter().chain(after_gap.iter().copied());
            missing(id, disk, chosen, *ballot, all)
        }
        Content::LearnResponse { matched, .. } => {
            missing(id, disk, chosen, *ballot, [(Index(1), *matched)].into_iter())
        }
        _ => None,
    }
}

/// A promise must report everything that was accepted under lower ballots.
fn incomplete(
    id: NodeId,
    disk: &DurableState,
    ballot: Ballot,
    reported: RangeInclusive<Index>,
    seen: &[Accepted],
) -> Option<String> {
    let mut open = disk.log.iter().filter(|slot| slot.accepted < ballot);
    let silent = open.find(|slot| {
        reported.contains(&slot.entry.index) && !seen.iter().any(|it| it.entry == slot.entry)
    })?;
    let index = silent.entry.index;
    let accepted = silent.accepted;
    Some(format!("{id} promises {ballot} and does not tell {index}, accepted under {accepted}"))
}

/// A place that is confirmed was accepted under the ballot, or is known to be chosen.
fn missing(
    id: NodeId,
    disk: &DurableState,
    chosen: Index,
    ballot: Ballot,
    mut stretches: impl Iterator<Item = (Index, Index)>,
) -> Option<String> {
    let lacks = |index: Index| {
        let accepted = disk.slot(index).map(|slot| slot.accepted);
        let known = accepted.is_some() && index <= chosen;
        index > disk.checkpoint.index && accepted != Some(ballot) && !known
    };
    let index = stretches
        .find_map(|(first, last)| (first.0..=last.0).map(Index).find(|index| lacks(*index)))?;
    Some(format!("{id} confirms {index} under {ballot}, and its disk does not have it so"))
}
