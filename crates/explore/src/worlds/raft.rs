//! Defines the worlds for Raft.

use crate::model::scope::{Budget, NOTHING, QUIET, Scope, Start, Sync};

/// The worlds of `cargo test`: some seconds together.
pub const SHORT: &[Scope] = &[
    Scope {
        name: "first-election",
        about: "three empty disks, pre-votes by messages, one candidate beside every other",
        start: Start::Cold,
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2],
        pre_votes: true,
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
        name: "one-crash",
        about: "a second ballot and a loss of power",
        budget: Budget { stands: 1, crashes: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "one-transfer",
        about: "leadership handed over beside a command",
        budget: Budget { transfers: 1, proposals: 1, ..NOTHING },
        ..QUIET
    },
    Scope {
        name: "one-pull",
        about: "logs that differ, any is completed from any other, and n3 campaigns",
        start: Start::Parted,
        budget: Budget { pulls: 1, stands: 1, ..NOTHING },
        candidates: &[3],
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
    Scope {
        name: "one-non-voting",
        about: "a disk is lost, and a second ballot",
        budget: Budget { losses: 1, stands: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[2],
        ..QUIET
    },
    Scope {
        name: "one-heal",
        about: "a disk is lost, its log is repaired, and a second ballot",
        budget: Budget { losses: 1, heals: 1, stands: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[2],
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
        name: "two-candidates",
        about: "two more ballots of any two nodes",
        budget: Budget { stands: 2, ..NOTHING },
        candidates: &[1, 2, 3],
        ..QUIET
    },
    Scope {
        name: "two-commands",
        about: "two commands and a second ballot, disks that are fast",
        budget: Budget { stands: 1, proposals: 2, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "command-and-crash",
        about: "a command, a second ballot and a loss of power anywhere",
        budget: Budget { stands: 1, proposals: 1, crashes: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "election-and-crash",
        about: "three empty disks, pre-votes by messages, two candidates, a loss of power",
        start: Start::Cold,
        budget: Budget { stands: 2, crashes: 1, ..NOTHING },
        candidates: &[1, 2],
        may_fail: &[2],
        pre_votes: true,
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "figure-8",
        about: "n1 leads again with what it alone has from an earlier term (Raft, figure 8)",
        start: Start::Parted,
        budget: Budget { stands: 1, ticks: 1, ..NOTHING },
        candidates: &[1],
        slow: &[1, 3],
        sync: Sync::Each,
        ..QUIET
    },
    Scope {
        name: "transfer-and-crash",
        about: "leadership handed over beside a command and a loss of power",
        budget: Budget { transfers: 1, proposals: 1, crashes: 1, ..NOTHING },
        ..QUIET
    },
    Scope {
        name: "pull-and-ballot",
        about: "logs that differ, any is completed from any other, and any node campaigns",
        start: Start::Parted,
        budget: Budget { pulls: 1, stands: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "pull-and-crash",
        about: "logs that differ, any is completed from any other, a loss of power",
        start: Start::Parted,
        budget: Budget { pulls: 1, stands: 1, crashes: 1, ..NOTHING },
        candidates: &[1, 3],
        sync: Sync::Each,
        slow: &[1, 3],
        may_fail: &[1, 3],
        ..QUIET
    },
    Scope {
        name: "pull-and-command",
        about: "a command, a second ballot, and a log completed from any other",
        budget: Budget { pulls: 1, stands: 1, proposals: 1, ..NOTHING },
        candidates: &[2],
        slow: &[3],
        ..QUIET
    },
    Scope {
        name: "two-pulls",
        about: "logs that differ, two are completed, and one node campaigns",
        start: Start::Parted,
        budget: Budget { pulls: 2, stands: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
    Scope {
        name: "non-voting-and-command",
        about: "a disk is lost, a command and a second ballot",
        budget: Budget { losses: 1, stands: 1, proposals: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[2],
        slow: &[2],
        ..QUIET
    },
    Scope {
        name: "restore-behind",
        about: "a checkpoint for a node that lags behind two commands, its loss of power",
        budget: Budget { proposals: 2, checkpoints: 1, installs: 1, crashes: 1, ..NOTHING },
        may_fail: &[3],
        slow: &[3],
        ..QUIET
    },
    Scope {
        name: "restore-and-ballot",
        about: "a checkpoint for a node whose log differs, and which campaigns",
        start: Start::Parted,
        budget: Budget { checkpoints: 1, installs: 1, stands: 1, ..NOTHING },
        candidates: &[1],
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
];

/// Worlds too large to exhaust, used only to search for bugs.
pub const VAST: &[Scope] = &[
    Scope {
        name: "heal-and-stand",
        about: "a disk is lost beside a command, its log is repaired, and two more ballots",
        budget: Budget { losses: 1, heals: 1, stands: 2, proposals: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[1, 2],
        slow: &[3],
        ..QUIET
    },
    Scope {
        name: "two-ballots",
        about: "two more ballots and a command, the second leader's disk syncs write by write",
        budget: Budget { stands: 2, proposals: 1, ..NOTHING },
        candidates: &[1, 2],
        slow: &[2],
        sync: Sync::Each,
        ..QUIET
    },
];
