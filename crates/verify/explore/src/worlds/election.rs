//! Worlds in which leaders are elected, and nothing new is proposed.

use crate::model::scope::Size::{Long, Short, Vast};
use crate::model::scope::{ActionCounts, NOTHING, QUIET, Start, Sync, WorldSpec};
use base::limits::PROTOCOL_MESSAGE_BYTES_MAX;
use consensus::protocol::ProtocolKind::{Paxos, Raft, Zab};

pub(super) const WORLDS: &[WorldSpec] = &[
    WorldSpec {
        name: "election-and-crash",
        about: "three empty disks, pre-votes by messages, two candidates, a loss of power",
        runs: &[(Raft, Long)],
        start: Start::Cold,
        budget: ActionCounts { crashes: 1, elections: 2, ..NOTHING },
        candidates: &[1, 2],
        may_fail: &[2],
        pre_votes: true,
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "figure-8",
        about: "n1 leads again with what it alone has from an earlier term (Raft, figure 8)",
        runs: &[(Raft, Long)],
        start: Start::Parted,
        budget: ActionCounts { elections: 1, ticks: 1, ..NOTHING },
        candidates: &[1],
        slow: &[1, 3],
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "figure-8",
        about: "what an epoch inherits is committed, and somebody has a later proposal",
        runs: &[(Zab, Vast)],
        start: Start::Parted,
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "first-election",
        about: "three empty disks, pre-votes by messages, one candidate beside every other",
        runs: &[(Raft, Short)],
        start: Start::Cold,
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2],
        pre_votes: true,
        ..QUIET
    },
    WorldSpec {
        name: "first-election",
        about: "three empty disks, questions by messages, one candidate beside every other",
        runs: &[(Paxos, Short), (Zab, Short)],
        start: Start::Cold,
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2],
        pre_votes: true,
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-crash",
        about: "a second ballot and a loss of power",
        runs: &[(Raft, Short), (Paxos, Short), (Zab, Short)],
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "parted",
        about: "slots that differ in entry and ballot, and any node campaigns",
        runs: &[(Paxos, Short)],
        start: Start::Parted,
        budget: ActionCounts { elections: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "parted",
        about: "logs that differ in history and epoch, and n1 or n3 claims",
        runs: &[(Zab, Short)],
        start: Start::Parted,
        budget: ActionCounts { elections: 1, ..NOTHING },
        candidates: &[1, 3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "parted-and-crash",
        about: "slots that differ in entry and ballot, a third ballot, a loss of power",
        runs: &[(Paxos, Long)],
        start: Start::Parted,
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        candidates: &[3],
        may_fail: &[3],
        slow: &[3],
        ..QUIET
    },
    WorldSpec {
        name: "parted-and-crash",
        about: "logs that differ in history and epoch, a third epoch, a loss of power",
        runs: &[(Zab, Long)],
        start: Start::Parted,
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        candidates: &[1],
        may_fail: &[1],
        slow: &[1],
        ..QUIET
    },
    WorldSpec {
        name: "parts",
        about: "two commands are chosen and nobody knows it; promises come in parts",
        runs: &[(Paxos, Long)],
        start: Start::Silent,
        budget: ActionCounts { elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        bytes: PROTOCOL_MESSAGE_BYTES_MAX / 2 + 1,
        ..QUIET
    },
    WorldSpec {
        name: "silent",
        about: "two commands are chosen and nobody knows it; a second ballot and a loss of power",
        runs: &[(Paxos, Short)],
        start: Start::Silent,
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2, 3],
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "silent",
        about: "two commands are committed and nobody knows it; a second epoch and a loss of power",
        runs: &[(Zab, Short)],
        start: Start::Silent,
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "silent-and-ballots",
        about: "two commands are chosen and nobody knows it; two more ballots",
        runs: &[(Paxos, Long), (Zab, Long)],
        start: Start::Silent,
        budget: ActionCounts { elections: 2, ..NOTHING },
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "three-candidates",
        about: "two more ballots of any two nodes",
        runs: &[(Raft, Long), (Paxos, Long), (Zab, Long)],
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2, 3],
        ..QUIET
    },
    WorldSpec {
        name: "two-candidates",
        about: "two more ballots of two nodes, disks that are fast",
        runs: &[(Paxos, Short), (Zab, Short)],
        budget: ActionCounts { elections: 2, ..NOTHING },
        slow: &[],
        ..QUIET
    },
];
