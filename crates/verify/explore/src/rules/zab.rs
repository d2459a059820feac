//! Checks the safety properties of Zab (Junqueira, Reed and Serafini, DSN 2011, section III).

use crate::model::disk::{DurableState, LogSlot};
use crate::model::ghost::Ghost;
use crate::model::messages::zab::history;
use crate::model::net::SentMessage;
use base::Ballot;
use consensus::contract::Status;
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::message::zab::{Content, Message};

/// Descriptions of the Zab properties.
pub const RULES: &[&str] = &[
    "Total Order, Agreement: all nodes deliver the same entry at a given index",
    "Local Primary Order: a primary only appends to its log, and an epoch and index identify a \
     unique entry",
    "Global Primary Order: an entry is never delivered after an entry from a later epoch",
    "Primary Integrity: a primary delivers all entries delivered in earlier epochs before it \
     proposes",
    "an epoch has at most one leader, whose history contains every previously delivered entry",
    "if two logs contain the same entry, they are identical up to that entry",
    "the most recent history in any quorum contains every delivered entry",
    "an epoch is durable before it is proposed, promised or counted",
    "the history sent with a promise matches the durable history",
    "a follower persists its log and current epoch (f.a) before it acknowledges NEWLEADER or \
     reports being in sync",
];

/// Returns true if the most recent history on these disks contains the entry.
#[must_use]
pub fn survives(entry: &Entry, disks: &[&DurableState]) -> bool {
    let best = disks.iter().map(|disk| history(disk)).max();
    disks.iter().all(|disk| Some(history(disk)) < best || disk.holds(entry))
}

/// Returns the entries that are on all of these disks, if their logs were all accepted in the same
/// epoch and that epoch is earlier than `below`.
#[must_use]
pub fn settled<'a>(disks: &[&'a DurableState], below: Ballot) -> Vec<&'a Entry> {
    let Some((first, others)) = disks.split_first() else { return Vec::new() };
    let epoch = history(first).accepted;
    let one = epoch.round < below.round && others.iter().all(|it| history(it).accepted == epoch);
    let has = |slot: &LogSlot| others.iter().all(|it| it.slot(slot.entry.index) == Some(slot));
    first.log.iter().filter(|slot| one && has(slot)).map(|slot| &slot.entry).collect()
}

/// Returns the ballot and entries of a proposal, or `None` for other messages.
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

/// Checks primary order and primary integrity. `status` is the status of the node that just took a
/// turn.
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
        return Some(format!("{index}={ballot} was delivered after an entry from a later epoch"));
    }
    let epoch = status.ballot.round;
    let earlier = ghost.committed.iter().filter(|entry| entry.ballot.round < epoch);
    let missed = earlier.map(|entry| entry.index).max().filter(|index| *index > status.commit)?;
    let serves = status.leads;
    serves.then(|| {
        format!("the primary of epoch {epoch} is serving, but has not delivered index {missed}")
    })
}
