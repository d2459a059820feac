//! Classifies Multi-Paxos messages and checks them against the sender's disk.

use crate::model::class::MessageClass;
use crate::model::disk::DurableState;
use base::{Ballot, Index, NodeId};
use consensus::message::paxos::{Accepted, Content, Message};
use core::ops::RangeInclusive;

/// Classifies a Multi-Paxos message.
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

/// Builds a response that grants a pre-vote request.
#[must_use]
pub const fn grant_pre_vote(question: &Message) -> Message {
    Message {
        ballot: question.ballot,
        non_voting: false,
        content: Content::CanvassResponse { granted: true },
    }
}

/// Returns a violation if the message depends on state that is not yet durable. `chosen` is the
/// sender's commit index.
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
            Some(format!(
                "{id} sent a message as the owner of ballot {ballot}, but its durable promise \
                 is {promised}"
            ))
        }
        Content::Promise { .. } if promised < *ballot => {
            Some(format!("{id} promised ballot {ballot}, but its durable promise is {promised}"))
        }
        Content::Promise { from, upto, slots, .. } => {
            incomplete(id, disk, *ballot, *from..=*upto, slots)
        }
        // This response only signals liveness and does not acknowledge any entries.
        Content::LearnResponse { matched: Index::ZERO, .. } => None,
        Content::Accepted { .. } | Content::LearnResponse { .. } if promised != *ballot => {
            Some(format!(
                "{id} sent an acknowledgement in ballot {ballot}, but its durable promise is \
                 {promised}"
            ))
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

/// Checks that a promise reports every entry in the `reported` range that was accepted under a
/// lower ballot.
fn incomplete(
    id: NodeId,
    disk: &DurableState,
    ballot: Ballot,
    reported: RangeInclusive<Index>,
    seen: &[Accepted],
) -> Option<String> {
    let mut open = disk.log.iter().filter(|slot| slot.accepted < ballot);
    let unresponsive = open.find(|slot| {
        reported.contains(&slot.entry.index) && !seen.iter().any(|it| it.entry == slot.entry)
    })?;
    let index = unresponsive.entry.index;
    let accepted = unresponsive.accepted;
    Some(format!(
        "{id} promised ballot {ballot} without reporting slot {index}, which it accepted in \
         ballot {accepted}"
    ))
}

/// Checks that every acknowledged slot was either accepted under `ballot` or is known to be chosen.
fn missing(
    id: NodeId,
    disk: &DurableState,
    chosen: Index,
    ballot: Ballot,
    mut stretches: impl Iterator<Item = (Index, Index)>,
) -> Option<String> {
    let is_missing = |index: Index| {
        let accepted = disk.slot(index).map(|slot| slot.accepted);
        let known = accepted.is_some() && index <= chosen;
        index > disk.checkpoint.index && accepted != Some(ballot) && !known
    };
    let index = stretches
        .find_map(|(first, last)| (first.0..=last.0).map(Index).find(|index| is_missing(*index)))?;
    Some(format!(
        "{id} acknowledged slot {index} in ballot {ballot}, but has not durably accepted it in \
         that ballot"
    ))
}
