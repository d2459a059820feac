//! Worlds in which a replica pulls missing log entries, installs a checkpoint or loses its disk.

use crate::model::scope::Size::{Huge, Long, Short};
use crate::model::scope::{ActionCounts, NOTHING, QUIET, Start, Sync, WorldSpec};
use consensus::protocol::ProtocolKind::{Paxos, Raft, Zab};

pub(super) const WORLDS: &[WorldSpec] = &[
    WorldSpec {
        name: "non-voting-and-command",
        about: "a disk loss, one command and a second election",
        runs: &[(Raft, Long)],
        budget: ActionCounts { losses: 1, proposals: 1, elections: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[2],
        slow: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "non-voting-and-command",
        about: "a disk loss, one command and a second election",
        runs: &[(Paxos, Long), (Zab, Long)],
        budget: ActionCounts { losses: 1, proposals: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        may_fail: &[3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-non-voting",
        about: "a disk loss and a second election",
        runs: &[(Raft, Short), (Paxos, Short), (Zab, Short)],
        budget: ActionCounts { losses: 1, elections: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "one-pull",
        about: "the logs have diverged, any node pulls entries from any other, and n3 campaigns",
        runs: &[(Raft, Short)],
        start: Start::Parted,
        budget: ActionCounts { pulls: 1, elections: 1, ..NOTHING },
        candidates: &[3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "one-repair",
        about: "a disk loss, a log repair and a second election",
        runs: &[(Raft, Short), (Paxos, Short), (Zab, Short)],
        budget: ActionCounts { repairs: 1, losses: 1, elections: 1, ..NOTHING },
        may_fail: &[3],
        candidates: &[2],
        ..QUIET
    },
    WorldSpec {
        name: "one-restore",
        about: "a node with a divergent log installs a checkpoint and loses power",
        runs: &[(Raft, Short), (Paxos, Long), (Zab, Huge)],
        start: Start::Parted,
        budget: ActionCounts { checkpoints: 1, crashes: 1, installs: 1, proposals: 1, ..NOTHING },
        may_fail: &[1],
        slow: &[1],
        ..QUIET
    },
    WorldSpec {
        name: "pull-and-ballot",
        about: "the logs have diverged, any node pulls entries from any other, and any node \
             campaigns",
        runs: &[(Raft, Long)],
        start: Start::Parted,
        budget: ActionCounts { pulls: 1, elections: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "pull-and-command",
        about: "one command, a second election, and a pull of missing entries from any node",
        runs: &[(Raft, Long)],
        budget: ActionCounts { proposals: 1, pulls: 1, elections: 1, ..NOTHING },
        candidates: &[2],
        slow: &[3],
        ..QUIET
    },
    WorldSpec {
        name: "pull-and-crash",
        about: "the logs have diverged, any node pulls entries from any other, and one node loses \
             power",
        runs: &[(Raft, Long)],
        start: Start::Parted,
        budget: ActionCounts { crashes: 1, pulls: 1, elections: 1, ..NOTHING },
        candidates: &[1, 3],
        sync: Sync::Each,
        slow: &[1, 3],
        may_fail: &[1, 3],
        ..QUIET
    },
    WorldSpec {
        name: "repair-and-ballots",
        about: "a disk loss concurrent with a command, a log repair and two more elections",
        runs: &[(Raft, Huge)],
        budget: ActionCounts { repairs: 1, losses: 1, proposals: 1, elections: 2, ..NOTHING },
        may_fail: &[3],
        candidates: &[1, 2],
        slow: &[3],
        ..QUIET
    },
    WorldSpec {
        name: "repair-and-ballots",
        about: "a disk loss concurrent with a command, a log repair and two more elections",
        runs: &[(Paxos, Huge), (Zab, Huge)],
        budget: ActionCounts { repairs: 1, losses: 1, proposals: 1, elections: 2, ..NOTHING },
        may_fail: &[3],
        candidates: &[1, 2],
        slow: &[],
        ..QUIET
    },
    WorldSpec {
        name: "restore-and-ballot",
        about: "a node with a divergent log installs a checkpoint and campaigns",
        runs: &[(Raft, Long)],
        start: Start::Parted,
        budget: ActionCounts { checkpoints: 1, installs: 1, elections: 1, ..NOTHING },
        candidates: &[1],
        slow: &[1],
        ..QUIET
    },
    WorldSpec {
        name: "restore-behind",
        about: "a node that is two commands behind installs a checkpoint and loses power",
        runs: &[(Raft, Long)],
        budget: ActionCounts { checkpoints: 1, crashes: 1, installs: 1, proposals: 2, ..NOTHING },
        may_fail: &[3],
        slow: &[3],
        ..QUIET
    },
    WorldSpec {
        name: "two-pulls",
        about: "the logs have diverged, missing entries are pulled twice, and one node campaigns",
        runs: &[(Raft, Long)],
        start: Start::Parted,
        budget: ActionCounts { pulls: 2, elections: 1, ..NOTHING },
        candidates: &[1, 2, 3],
        slow: &[],
        ..QUIET
    },
];
