//! Worlds with commands, reads and leadership transfers beside elections.

use crate::model::scope::Size::{Long, Short, Vast};
use crate::model::scope::{ActionCounts, NOTHING, QUIET, Sync, WorldSpec};
use consensus::protocol::ProtocolKind::{Paxos, Raft, Zab};

pub(super) const WORLDS: &[WorldSpec] = &[
    WorldSpec {
        name: "command-and-crash",
        about: "a command, a second ballot and a loss of power anywhere",
        runs: &[(Raft, Long), (Zab, Long)],
        budget: ActionCounts { crashes: 1, proposals: 1, elections: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "command-and-crash",
        about: "a command, a second ballot, and the second leader loses its power",
        runs: &[(Paxos, Long)],
        budget: ActionCounts { crashes: 1, proposals: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2],
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "gap",
        about: "two commands that overtake each other, disks that sync all that waits",
        runs: &[(Paxos, Short)],
        budget: ActionCounts { proposals: 2, ..NOTHING },
        ..QUIET
    },
    WorldSpec {
        name: "gap-and-ballot",
        about: "two commands that overtake each other and a second ballot, disks that are fast",
        runs: &[(Paxos, Long)],
        budget: ActionCounts { proposals: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "heartbeat-and-ballot",
        about: "a command, a second ballot and a heartbeat: what may be lost is sent again",
        runs: &[(Paxos, Long), (Zab, Long)],
        budget: ActionCounts { proposals: 1, elections: 1, ticks: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-command",
        about: "a command, a second ballot, disks that sync write by write",
        runs: &[(Raft, Short), (Paxos, Long), (Zab, Short)],
        budget: ActionCounts { proposals: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "one-read",
        about: "a linearizable read beside a second ballot",
        runs: &[(Raft, Short), (Paxos, Short), (Zab, Short)],
        budget: ActionCounts { reads: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-transfer",
        about: "leadership handed over beside a command",
        runs: &[(Raft, Short), (Zab, Short)],
        budget: ActionCounts { proposals: 1, transfers: 1, ..NOTHING },
        ..QUIET
    },
    WorldSpec {
        name: "one-transfer",
        about: "leadership handed over beside a command",
        runs: &[(Paxos, Short)],
        budget: ActionCounts { proposals: 1, transfers: 1, ..NOTHING },
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "read-at-follower",
        about: "a linearizable read at a follower, a command and a second ballot",
        runs: &[(Raft, Long), (Paxos, Long), (Zab, Long)],
        budget: ActionCounts { proposals: 1, reads: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[3],
        slow: &[2],
        ..QUIET
    },
    // A new epoch has no entry of its own: without a command, no read can be stale.
    WorldSpec {
        name: "reads-and-command",
        about: "two linearizable reads at the leaders, a command and a second epoch",
        runs: &[(Zab, Long)],
        budget: ActionCounts { proposals: 1, reads: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "transfer-and-crash",
        about: "leadership handed over beside a command and a loss of power",
        runs: &[(Raft, Long)],
        budget: ActionCounts { crashes: 1, proposals: 1, transfers: 1, ..NOTHING },
        ..QUIET
    },
    WorldSpec {
        name: "two-ballots",
        about: "two more ballots and a command, the second leader's disk syncs write by write",
        runs: &[(Raft, Vast)],
        budget: ActionCounts { proposals: 1, elections: 2, ..NOTHING },
        candidates: &[1, 2],
        slow: &[2],
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "two-commands",
        about: "two commands and a second ballot, disks that are fast",
        runs: &[(Raft, Long), (Zab, Long)],
        budget: ActionCounts { proposals: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "two-reads",
        about: "two linearizable reads at the leaders beside a second ballot",
        runs: &[(Raft, Long), (Paxos, Long), (Zab, Long)],
        budget: ActionCounts { reads: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[2],
        ..QUIET
    },
];
