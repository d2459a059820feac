//! Defines the worlds for Multi-Paxos.

use crate::model::quorums::Quorums;
use crate::model::scope::{Budget, NOTHING, QUIET as SILENT, Scope, Start, Sync};
use base::limits::PROTOCOL_MESSAGE_BYTES_MAX;
use consensus::protocol::ProtocolKind;

/// Nothing happens but what a scope adds.
const QUIET: Scope = Scope { protocol: ProtocolKind::Paxos, ..SILENT };

/// The worlds of `cargo test`: some seconds together.
pub const SHORT: &[Scope] = &[
    Scope {
        name: "first-ballot",
        about: "three empty disks, questions by messages, one candidate beside every other",
        start: Start::Cold,
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2],
        pre_votes: true,
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "gap",
        about: "two commands that overtake each other, disks that sync all that waits",
        budget: Budget { proposals: 2, ..NOTHING },
        ..QUIET
    },
    Scope {
        name: "one-crash",
        about: "a second ballot and a loss of power, disks that sync write by write",
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "parted",
        about: "places that differ in entry and ballot, and any node campaigns",
        start: Start::Parted,
        budget: Budget { stands: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "silent",
        about: "two commands are chosen and nobody knows it; a second ballot and a loss of power",
        start: Start::Silent,
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2, 3],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "two-candidates",
        about: "two more ballots of two nodes, disks that are fast",
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[2, 3],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "heavy",
        about: "n1 has two votes of four and is enough to elect, as n2 and n3 are; three commit",
        quorums: Quorums { votes: [2, 1, 1], claim: 2, commit: 3 },
        budget: Budget { stands: 1, proposals: 1, crashes: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "one-transfer",
        about: "leadership handed over beside a command",
        budget: Budget { transfers: 1, proposals: 1, ..NOTHING },
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "one-non-voting",
        about: "a disk is lost, and a second ballot",
        budget: Budget { losses: 1, stands: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        ..QUIET
    },
    Scope {
        name: "one-heal",
        about: "a disk is lost, its log is repaired, and a second ballot",
        budget: Budget { losses: 1, heals: 1, stands: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        ..QUIET
    },
    Scope {
        name: "one-read",
        about: "a linearizable read beside a second ballot",
        budget: Budget { reads: 1, stands: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1],
        slow: &[],
        ..QUIET
    },
];

/// The worlds of `cargo xtask explore`, with the short ones.
pub const LONG: &[Scope] = &[
    Scope {
        name: "heavy-and-ballots",
        about: "the same votes, and two more ballots beside a command",
        quorums: Quorums { votes: [2, 1, 1], claim: 2, commit: 3 },
        budget: Budget { stands: 2, proposals: 1, ..NOTHING },
        candidates: &[1, 2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "parts",
        about: "two commands are chosen and nobody knows it; promises come in parts",
        start: Start::Silent,
        budget: Budget { stands: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        bytes: PROTOCOL_MESSAGE_BYTES_MAX / 2 + 1,
        ..QUIET
    },
    Scope {
        name: "one-command",
        about: "a command, a second ballot, disks that sync write by write",
        budget: Budget { stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "gap-and-ballot",
        about: "two commands that overtake each other and a second ballot, disks that are fast",
        budget: Budget { stands: 1, proposals: 2, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "command-and-crash",
        about: "a command, a second ballot, and the second leader loses its power",
        budget: Budget { stands: 1, proposals: 1, crashes: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "silent-and-ballots",
        about: "two commands are chosen and nobody knows it; two more ballots",
        start: Start::Silent,
        budget: Budget { stands: 2, ..NOTHING },
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "parted-and-crash",
        about: "places that differ in entry and ballot, a third ballot, a loss of power",
        start: Start::Parted,
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        candidates: &[3],
        may_fail: &[3],
        slow: &[3],
        ..QUIET
    },
    Scope {
        name: "one-restore",
        about: "a checkpoint installed by a node whose places differ, which loses its power",
        start: Start::Parted,
        budget: Budget { proposals: 1, checkpoints: 1, installs: 1, crashes: 1, ..NOTHING },
        may_fail: &[1],
        slow: &[1],
        ..QUIET
    },
    Scope {
        name: "two-reads",
        about: "two linearizable reads at the leaders beside a second ballot",
        budget: Budget { reads: 2, stands: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "read-at-follower",
        about: "a linearizable read at a follower, a command and a second ballot",
        budget: Budget { reads: 1, stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        reading: &[3],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "three-candidates",
        about: "two more ballots of any nodes, disks that sync all that waits",
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2, 3],
        ..QUIET
    },
    Scope {
        name: "heartbeat-and-ballot",
        about: "a command, a second ballot and a heartbeat: what may be lost is sent again",
        budget: Budget { stands: 1, proposals: 1, ticks: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "non-voting-and-command",
        about: "a disk is lost, a command and a second ballot",
        budget: Budget { losses: 1, stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        slow: &[],
        ..QUIET
    },
];

/// Worlds too large to exhaust, used only to search for bugs.
pub const VAST: &[Scope] = &[Scope {
    name: "heal-and-stand",
    about: "a disk is lost beside a command, its log is repaired, and two more ballots",
    budget: Budget { losses: 1, heals: 1, stands: 2, proposals: 1, ..NOTHING },
    may_fail: &[3],
    candidates: &[1, 2],
    slow: &[],
    ..QUIET
}];
