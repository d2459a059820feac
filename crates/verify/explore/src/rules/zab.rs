//! Checks the safety properties of Zab (Junqueira, Reed and Serafini, DSN 2011, III).

use crate::model::disk::{DurableState, LogSlot};
use crate::model::ghost::Ghost;
use crate::model::messages::zab::history;
use crate::model::net::SentMessage;
use base::Ballot;
use consensus::contract::Status;
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::message::zab::{Content, Message};

/// The rules, as they are printed.
pub const RULES: &[&str] = &[
    "Total Order, Agreement: everyone delivers the same at an index",
    "Local Primary Order: a primary only appends to its log; an epoch and an index name one entry",
    "Global Primary Order: nothing of an earlier epoch is delivered behind a later one",
    "Primary Integrity: who proposes has delivered everything that was delivered before its epoch",
    "an epoch has one leader at most, and its history holds everything that was delivered before",
    "two logs that hold one entry agree in all before it",
    "the best history of any majority holds everything that is delivered",
    "an epoch is claimed, promised and counted when that is on disk",
    "the history that is sent with a promise is the one on disk",
    "NEWLEADER is acknowledged, and a follower in sync, when the log and f.a are on disk",
];

/// Whether the best history of these has the entry.
#[must_use]
pub fn survives(entry: &Entry, disks: &[&DurableState]) -> bool {
    let best = disks.iter().map(|disk| history(disk)).max();
    disks.iter().all(|disk| Some(history(disk)) < best || disk.holds(entry))
}

/// What all of these have of one epoch's log, if it is earlier than that of a new leader.
#[must_use]
pub fn settled<'a>(disks: &[&'a DurableState], below: Ballot) -> Vec<&'a Entry> {
    let Some((first, others)) = disks.split_first() else { return Vec::new() };
    let epoch = history(first).accepted;
    let one = epoch.round < below.round && others.iter().all(|it| history(it).accepted == epoch);
    let has = |slot: &LogSlot| others.iter().all(|it| it.slot(slot.entry.index) == Some(slot));
    first.log.iter().filter(|slot| one && has(slot)).map(|slot| &slot.entry).collect()
}

/// The entries that a message proposes, and under what.
#[must_use]
pub const fn proposed(sent: &SentMessage) -> Option<(Ballot, &Vec<Entry>)> {
    match &sent.message {
        ProtocolMessage::Zab(Message {
            ballot,
            content: Content::Proposal { entries, .. },
            ..
        }) => Some((*ballot, entries)),
        _ => None,
    }
}

/// Checks primary order and primary integrity after a turn of the node with this status.
#[must_use]
pub fn disorder(ghost: &Ghost, status: &Status) -> Option<String> {
    let epochs = ghost.committed.windows(2);
    let back = epochs.filter_map(|pair| match pair {
        [before, after] if after.ballot < before.ballot => Some(after),
        _ => None,
    });
    if let Some(entry) = { back }.next() {
        let index = entry.index;
        let ballot = entry.ballot;
        return Some(format!("{index}={ballot} is delivered behind a later epoch"));
    }
    let epoch = status.ballot.round;
    let earlier = ghost.committed.iter().filter(|entry| entry.ballot.round < epoch);
    let missed = earlier.map(|entry| entry.index).max().filter(|index| *index > status.commit)?;
    let serves = status.leads;
    serves.then(|| format!("the primary of {epoch} has not delivered {missed}"))
}
