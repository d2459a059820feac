//! Checks the safety properties of Multi-Paxos (Lamport, "Paxos made simple", 2.2).

use crate::model::disk::{DurableState, LogSlot};
use crate::model::ghost::Ghost;
use crate::model::net::SentMessage;
use base::Ballot;
use consensus::entry::Entry;
use consensus::message::ProtocolMessage;
use consensus::message::paxos::{Content, Message};

/// The rules, as they are printed.
pub const RULES: &[&str] = &[
    "Consistency: one entry is chosen at a place, and nothing that is chosen is ever changed",
    "P1a: nothing is accepted or confirmed below the ballot that is promised",
    "P2b: who leads has everything that was chosen under lower ballots",
    "P2c: of what any quorum has accepted at a place, the highest ballot's is what is chosen",
    "a ballot has one leader at most, and it proposes one entry at a place, once",
    "under one ballot two acceptors accept the same at a place",
    "a ballot is asked for, promised and counted when that is on disk",
    "a promise tells everything that was accepted under lower ballots",
    "what a leader proposed is not chosen behind what a later one did",
    "what an acceptor confirms is on its disk, accepted under that ballot or known to be chosen",
];

/// Whether a prepare that these answer finds the entry.
#[must_use]
pub fn survives(entry: &Entry, disks: &[&DurableState]) -> bool {
    let applied = disks.iter().any(|disk| disk.checkpoint.index >= entry.index);
    let found = disks.iter().filter_map(|disk| disk.slot(entry.index));
    applied || found.max_by_key(|slot| slot.accepted).is_some_and(|slot| slot.entry == *entry)
}

/// What all of these have accepted under one ballot, below that of a new leader.
#[must_use]
pub fn settled<'a>(disks: &[&'a DurableState], below: Ballot) -> Vec<&'a Entry> {
    let Some((first, others)) = disks.split_first() else { return Vec::new() };
    let has = |slot: &LogSlot| others.iter().all(|it| it.slot(slot.entry.index) == Some(slot));
    let settled = first.log.iter().filter(|slot| slot.accepted < below && has(slot));
    settled.map(|slot| &slot.entry).collect()
}

/// Reports the first entry that is chosen after one of a later leader. No-ops belong to no leader.
#[must_use]
pub fn late(ghost: &Ghost) -> Option<String> {
    let mut before = Ballot::ZERO;
    let late = ghost.committed.iter().find(|entry| {
        let led = entry.place(before).ballot;
        core::mem::replace(&mut before, led) > led
    })?;
    Some(format!("{}={} is chosen behind what a later leader proposed", late.index, late.ballot))
}

/// The entries that a message proposes, and under what.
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

/// The first place at which the two have accepted two entries under one ballot.
#[must_use]
pub fn parted<'a>(a: &'a DurableState, b: &DurableState) -> Option<&'a LogSlot> {
    a.log.iter().find(|slot| {
        let other = b.slot(slot.entry.index).filter(|other| other.accepted == slot.accepted);
        other.is_some_and(|other| other.entry != slot.entry)
    })
}
