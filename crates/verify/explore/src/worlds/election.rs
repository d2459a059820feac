//! Worlds that exercise leader elections, without any new proposals.

use crate::model::scope::Size::{Huge, Long, Short};
use crate::model::scope::{ActionCounts, NOTHING, QUIET, Start, Sync, WorldSpec};
use base::limits::PROTOCOL_MESSAGE_BYTES_MAX;
use consensus::protocol::ProtocolKind::{Paxos, Raft, Zab};

pub(super) const WORLDS: &[WorldSpec] = &[
    WorldSpec {
        name: "election-and-crash",
        about: "two candidates start from empty disks and exchange pre-votes, with one power \
             failure",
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
        about: "n1 is re-elected with entries from an earlier term that no other node has (Raft \
             paper, figure 8)",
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
        about: "an epoch commits its inherited entries while another node holds a later proposal",
        runs: &[(Zab, Huge)],
        start: Start::Parted,
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "first-election",
        about: "two candidates start from empty disks and exchange pre-votes",
        runs: &[(Raft, Short)],
        start: Start::Cold,
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2],
        pre_votes: true,
        ..QUIET
    },
    WorldSpec {
        name: "first-election",
        about: "two candidates start from empty disks and exchange pre-votes, with fast disks",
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
        about: "a second election and one power failure",
        runs: &[(Raft, Short), (Paxos, Short), (Zab, Short)],
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "parted",
        about: "any node campaigns while the logs have conflicting entries and ballots",
        runs: &[(Paxos, Short)],
        start: Start::Parted,
        budget: ActionCounts { elections: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "parted",
        about: "n1 or n3 campaigns while the logs have conflicting histories and epochs",
        runs: &[(Zab, Short)],
        start: Start::Parted,
        budget: ActionCounts { elections: 1, ..NOTHING },
        candidates: &[1, 3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "parted-and-crash",
        about: "a third election with conflicting entries and ballots, and one power failure",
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
        about: "a third election with conflicting histories and epochs, and one power failure",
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
        about: "two commands are chosen but not yet learned, and promises span multiple messages",
        runs: &[(Paxos, Long)],
        start: Start::Unresponsive,
        budget: ActionCounts { elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[],
        bytes: PROTOCOL_MESSAGE_BYTES_MAX / 2 + 1,
        ..QUIET
    },
    WorldSpec {
        name: "silent",
        about: "two commands are chosen but not yet learned, followed by an election and a power \
             failure",
        runs: &[(Paxos, Short)],
        start: Start::Unresponsive,
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[2, 3],
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "silent",
        about: "two commands are on a quorum but not yet delivered, followed by an election and a \
             power failure",
        runs: &[(Zab, Short)],
        start: Start::Unresponsive,
        budget: ActionCounts { crashes: 1, elections: 1, ..NOTHING },
        sync: Sync::Each,
        ..QUIET
    },
    WorldSpec {
        name: "silent-and-ballots",
        about: "two commands are chosen but not yet learned, followed by two elections",
        runs: &[(Paxos, Long), (Zab, Long)],
        start: Start::Unresponsive,
        budget: ActionCounts { elections: 2, ..NOTHING },
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "three-candidates",
        about: "two more elections, in which any node may campaign",
        runs: &[(Raft, Long), (Paxos, Long), (Zab, Long)],
        budget: ActionCounts { elections: 2, ..NOTHING },
        candidates: &[1, 2, 3],
        ..QUIET
    },
    WorldSpec {
        name: "two-candidates",
        about: "two more elections with two candidates and fast disks",
        runs: &[(Paxos, Short), (Zab, Short)],
        budget: ActionCounts { elections: 2, ..NOTHING },
        slow: &[],
        ..QUIET
    },
];
