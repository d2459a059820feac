//! Worlds in which commands, reads and leadership transfers run concurrently with elections.

use crate::model::scope::Size::{Huge, Long, Short};
use crate::model::scope::{ActionCounts, NOTHING, QUIET, Sync, WorldSpec};
use consensus::protocol::ProtocolKind::{Paxos, Raft, Zab};

pub(super) const WORLDS: &[WorldSpec] = &[
    WorldSpec {
        name: "command-and-crash",
        about: "one command, a second election, and a power failure on any node",
        runs: &[(Raft, Long), (Zab, Long)],
        budget: ActionCounts { crashes: 1, proposals: 1, elections: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "command-and-crash",
        about: "one command, a second election, and a power failure on the new leader",
        runs: &[(Paxos, Long)],
        budget: ActionCounts { crashes: 1, proposals: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2],
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "gap",
        about: "two commands that may be reordered, with disks that sync all pending writes at once",
        runs: &[(Paxos, Short)],
        budget: ActionCounts { proposals: 2, ..NOTHING },
        ..QUIET
    },
    WorldSpec {
        name: "gap-and-ballot",
        about: "two commands that may be reordered and a second election, with fast disks",
        runs: &[(Paxos, Long)],
        budget: ActionCounts { proposals: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "heartbeat-and-ballot",
        about: "one command, a second election, and a heartbeat that triggers retransmissions",
        runs: &[(Paxos, Long), (Zab, Long)],
        budget: ActionCounts { proposals: 1, elections: 1, ticks: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-command",
        about: "one command and a second election, with disks that sync one write at a time",
        runs: &[(Raft, Short), (Paxos, Long), (Zab, Short)],
        budget: ActionCounts { proposals: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "one-read",
        about: "a linearizable read concurrent with a second election",
        runs: &[(Raft, Short), (Paxos, Short), (Zab, Short)],
        budget: ActionCounts { reads: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-transfer",
        about: "a leadership transfer concurrent with a command",
        runs: &[(Raft, Short), (Zab, Short)],
        budget: ActionCounts { proposals: 1, transfers: 1, ..NOTHING },
        ..QUIET
    },
    WorldSpec {
        name: "one-transfer",
        about: "a leadership transfer concurrent with a command",
        runs: &[(Paxos, Short)],
        budget: ActionCounts { proposals: 1, transfers: 1, ..NOTHING },
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "read-at-follower",
        about: "a linearizable follower read, one command and a second election",
        runs: &[(Raft, Long), (Paxos, Long), (Zab, Long)],
        budget: ActionCounts { proposals: 1, reads: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[3],
        slow: &[2],
        ..QUIET
    },
    // Zab does not append an entry when an epoch starts, so a stale read is only possible if there
    // is also a command.
    WorldSpec {
        name: "reads-and-command",
        about: "two linearizable leader reads, one command and a second election",
        runs: &[(Zab, Long)],
        budget: ActionCounts { proposals: 1, reads: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "transfer-and-crash",
        about: "a leadership transfer concurrent with a command and a power failure",
        runs: &[(Raft, Long)],
        budget: ActionCounts { crashes: 1, proposals: 1, transfers: 1, ..NOTHING },
        ..QUIET
    },
    WorldSpec {
        name: "two-ballots",
        about: "two more elections and one command, while the second leader's disk syncs one write \
             at a time",
        runs: &[(Raft, Huge)],
        budget: ActionCounts { proposals: 1, elections: 2, ..NOTHING },
        candidates: &[1, 2],
        slow: &[2],
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "two-commands",
        about: "two commands and a second election, with fast disks",
        runs: &[(Raft, Long), (Zab, Long)],
        budget: ActionCounts { proposals: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "two-reads",
        about: "two linearizable leader reads concurrent with a second election",
        runs: &[(Raft, Long), (Paxos, Long), (Zab, Long)],
        budget: ActionCounts { reads: 2, elections: 1, ..NOTHING },
        candidates: &[2],
        reading: &[1, 2],
        slow: &[2],
        ..QUIET
    },
];
