//! Checks the safety properties of Multi-Paxos (Lamport, "Paxos Made Simple", section 2.2).

use crate::model::disk::{DurableState, LogSlot};
use crate::model::ghost::Ghost;
use crate::model::net::SentMessage;
use base::Ballot;
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::message::paxos::{Content, Message};

/// Descriptions of the Multi-Paxos properties.
pub const RULES: &[&str] = &[
    "Consistency: at most one entry is chosen for each slot, and a chosen entry never changes",
    "P1a: an acceptor never accepts or acknowledges a proposal below its promised ballot",
    "P2b: a leader has every entry that was chosen in a lower ballot",
    "P2c: once an entry is chosen, it is the highest-ballot entry for its slot in every quorum",
    "a ballot has at most one leader, which proposes at most one entry for each slot",
    "acceptors that accept a slot in the same ballot accept the same entry",
    "a ballot is durable before it is prepared, promised or counted",
    "a promise reports every entry that was accepted in a lower ballot",
    "a leader's proposal is never chosen in a higher slot than a later leader's proposal",
    "an acceptor only acknowledges durable entries that it accepted in that ballot or knows to \
     be chosen",
];

/// Returns true if a prepare phase with these acceptors would recover the entry.
#[must_use]
pub fn survives(entry: &Entry, disks: &[&DurableState]) -> bool {
    let applied = disks.iter().any(|disk| disk.checkpoint.index >= entry.index);
    let found = disks.iter().filter_map(|disk| disk.slot(entry.index));
    applied || found.max_by_key(|slot| slot.accepted).is_some_and(|slot| slot.entry == *entry)
}

/// Returns the entries that all of these acceptors have accepted in the same ballot, if that ballot
/// is lower than `below`.
#[must_use]
pub fn settled<'a>(disks: &[&'a DurableState], below: Ballot) -> Vec<&'a Entry> {
    let Some((first, others)) = disks.split_first() else { return Vec::new() };
    let has = |slot: &LogSlot| others.iter().all(|it| it.slot(slot.entry.index) == Some(slot));
    let settled = first.log.iter().filter(|slot| slot.accepted < below && has(slot));
    settled.map(|slot| &slot.entry).collect()
}

/// Returns a violation for the first entry that was chosen in a higher slot than a later leader's
/// entry. No-op entries do not belong to any leader.
#[must_use]
pub fn late(ghost: &Ghost) -> Option<String> {
    let mut before = Ballot::ZERO;
    let late = ghost.committed.iter().find(|entry| {
        let led = entry.place(before).ballot;
        core::mem::replace(&mut before, led) > led
    })?;
    Some(format!(
        "{}={} was chosen in a higher slot than a later leader's proposal",
        late.index, late.ballot
    ))
}

/// Returns the ballot and entries of an accept request, or `None` for other messages.
#[must_use]
pub const fn proposed(sent: &SentMessage) -> Option<(Ballot, &Vec<Entry>)> {
    match &sent.message {
        ProtocolMessage::Paxos(Message {
            ballot,
            content: Content::Accept { entries, .. },
            ..
        }) => Some((*ballot, entries)),
        _ => None,
    }
}

/// Returns the first slot for which the two acceptors have accepted different entries in the same
/// ballot.
#[must_use]
pub fn conflict<'a>(a: &'a DurableState, b: &DurableState) -> Option<&'a LogSlot> {
    a.log.iter().find(|slot| {
        let other = b.slot(slot.entry.index).filter(|other| other.accepted == slot.accepted);
        other.is_some_and(|other| other.entry != slot.entry)
    })
}
