//! Defines the worlds for Zab.

use crate::model::scope::{Budget, NOTHING, QUIET as SILENT, Scope, Start, Sync};
use consensus::protocol::ProtocolKind;

/// Nothing happens but what a scope adds.
const QUIET: Scope = Scope { protocol: ProtocolKind::Zab, ..SILENT };

/// The worlds of `cargo test`: some seconds together.
pub const SHORT: &[Scope] = &[
    Scope {
        name: "first-epoch",
        about: "three empty disks, CEPOCH by messages, one claimant beside every other",
        start: Start::Cold,
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2],
        pre_votes: true,
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "one-command",
        about: "a command, a second epoch, disks that sync write by write",
        budget: Budget { stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "one-crash",
        about: "a second epoch and a loss of power, disks that sync write by write",
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "parted",
        about: "logs that differ in history and epoch, and n1 or n3 claims",
        start: Start::Parted,
        budget: Budget { stands: 1, ..NOTHING },
        candidates: &[1, 3],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "silent",
        about: "two commands are committed and nobody knows it; a second epoch and a loss of power",
        start: Start::Silent,
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "two-claimants",
        about: "two more epochs of two nodes, disks that are fast",
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[2, 3],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "one-transfer",
        about: "leadership handed over beside a command",
        budget: Budget { transfers: 1, proposals: 1, ..NOTHING },
        ..QUIET
    },
    Scope {
        name: "one-non-voting",
        about: "a disk is lost, and a second epoch",
        budget: Budget { losses: 1, stands: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        ..QUIET
    },
    Scope {
        name: "one-heal",
        about: "a disk is lost, its log is repaired, and a second epoch",
        budget: Budget { losses: 1, heals: 1, stands: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        ..QUIET
    },
    Scope {
        name: "one-read",
        about: "a linearizable read beside a second epoch",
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
        name: "two-commands",
        about: "two commands and a second epoch, disks that are fast",
        budget: Budget { stands: 1, proposals: 2, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "command-and-crash",
        about: "a command, a second epoch, a loss of power anywhere",
        budget: Budget { stands: 1, proposals: 1, crashes: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "silent-and-epochs",
        about: "two commands are committed and nobody knows it; two more epochs",
        start: Start::Silent,
        budget: Budget { stands: 2, ..NOTHING },
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "parted-and-crash",
        about: "logs that differ in history and epoch, a third epoch, a loss of power",
        start: Start::Parted,
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        candidates: &[1],
        may_fail: &[1],
        slow: &[1],
        ..QUIET
    },
    Scope {
        name: "two-reads",
        about: "two linearizable reads at the leaders beside a second epoch",
        budget: Budget { reads: 2, stands: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[2],
        ..QUIET
    },
    // A new epoch has no entry of its own: without a command, no read can be stale.
    Scope {
        name: "reads-and-command",
        about: "two linearizable reads at the leaders, a command and a second epoch",
        budget: Budget { reads: 2, stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "read-at-follower",
        about: "a linearizable read at a follower, a command and a second epoch",
        budget: Budget { reads: 1, stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        reading: &[3],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "three-claimants",
        about: "two more epochs of any nodes, disks that sync all that waits",
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2, 3],
        ..QUIET
    },
    Scope {
        name: "heartbeat-and-epoch",
        about: "a command, a second epoch and a heartbeat: what may be lost is sent again",
        budget: Budget { stands: 1, proposals: 1, ticks: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "non-voting-and-command",
        about: "a disk is lost, a command and a second epoch",
        budget: Budget { losses: 1, stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        slow: &[],
        ..QUIET
    },
];

/// Worlds too large to exhaust, used only to search for bugs.
pub const VAST: &[Scope] = &[
    Scope {
        name: "heal-and-claim",
        about: "a disk is lost beside a command, its log is repaired, and two more epochs",
        budget: Budget { losses: 1, heals: 1, stands: 2, proposals: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[1, 2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "figure-8",
        about: "what an epoch inherits is committed, and somebody has a later proposal",
        start: Start::Parted,
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "one-restore",
        about: "a checkpoint installed by a node whose log differs, which loses its power",
        start: Start::Parted,
        budget: Budget { proposals: 1, checkpoints: 1, installs: 1, crashes: 1, ..NOTHING },
        may_fail: &[1],
        slow: &[1],
        ..QUIET
    },
];
