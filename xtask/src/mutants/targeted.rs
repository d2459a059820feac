//! Lists the mutants that a specific test of their own crate must kill.
//!
//! The simulator's seeds miss some of them, which need a crash between two adjacent operations on an unusual log, or
//! corruption at every position. The simulator finds the others too, but more slowly.

use super::binaries::{NAMED, TestBinaries};
use super::killed;
use xtask::Result;

/// A mutant and the test that must kill it.
pub(super) struct TargetedMutant {
    pub(super) name: &'static str,
    /// The file of the test.
    pub(super) test: &'static str,
    /// The protocol to run, if the test supports several.
    protocol: &'static str,
}

/// The random schedules of consensus.
const fn schedules(protocol: &'static str, name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-core/consensus/tests/suite/random.rs", protocol }
}

/// Behaviour specific to Zab.
const fn zab(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-core/consensus/tests/suite/zab.rs", protocol: "zab" }
}

/// What only Multi-Paxos does.
const fn paxos(name: &'static str) -> TargetedMutant {
    TargetedMutant {
        name,
        test: "crates/pure-core/consensus/tests/suite/paxos.rs",
        protocol: "paxos",
    }
}

/// Members that return on an empty disk.
const fn emptied(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/emptied.rs", protocol: "" }
}

/// Nodes whose connections are late, lost or dead.
const fn lost(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/lost.rs", protocol: "" }
}

/// Writes that are under way when the leader changes.
const fn writes(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/writes.rs", protocol: "" }
}

/// Every crash point of a log, across restarts.
const fn crash_points(name: &'static str) -> TargetedMutant {
    TargetedMutant {
        name,
        test: "crates/pure-core/journal/tests/suite/crash_points.rs",
        protocol: "",
    }
}

/// Every flipped bit of a log at rest.
const fn flips(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-core/journal/tests/suite/damage.rs", protocol: "" }
}

/// Nodes that come and go, and shards that follow.
const fn turnover(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/turnover.rs", protocol: "" }
}

/// Keyspaces that are deleted, and made anew.
const fn deleted(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/deleted.rs", protocol: "" }
}

/// Shards that move while metadata is stale or a node is unreachable.
const fn moves(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/moves.rs", protocol: "" }
}

/// A node that comes back to a shard.
const fn returns(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/returns.rs", protocol: "" }
}

/// Disks that lose the end of their log, or go back to an older copy.
const fn rollback(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/rollback.rs", protocol: "" }
}

/// Permissions that are granted and revoked.
const fn users(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/users.rs", protocol: "" }
}

/// The steps of a rebuild.
const fn rebuild(name: &'static str) -> TargetedMutant {
    TargetedMutant {
        name,
        test: "crates/pure-cluster/node/tests/suite/matrix/rebuild.rs",
        protocol: "",
    }
}

pub(super) const MUTANTS: &[TargetedMutant] = &[
    rebuild("RebuildForgetsFence"),
    rebuild("RebuildForgetsNumbers"),
    rebuild("RetiredShardServesReads"),
    rebuild("RetiredShardTakesWrites"),
    schedules("raft", "RestoreKeepsStaleEntries"),
    rollback("DivergenceIgnored"),
    TargetedMutant {
        name: "CommitBeyondMessage",
        test: "crates/pure-core/consensus/tests/suite/paper.rs",
        protocol: "raft",
    },
    schedules("zab", "ZabOwnSyncEarly"),
    schedules("zab", "ZabPromiseNotWritten"),
    schedules("zab", "ZabLeadsWithoutHistory"),
    schedules("zab", "ZabNoTrunc"),
    schedules("zab", "ZabAcceptsBeforeLog"),
    schedules("zab", "ZabAckNewLeaderEarly"),
    schedules("zab", "ZabPongUnsynced"),
    schedules("zab", "ZabAckBeforeSync"),
    zab("ZabAckEpochBeforeSync"),
    zab("ZabServesUnaccepted"),
    zab("ZabEqualEpochTwice"),
    zab("ZabLongestWins"),
    paxos("PrepareBeforeSync"),
    paxos("PromiseBeforeSync"),
    schedules("paxos", "LeadsWithoutPromiseQuorum"),
    paxos("LowestBallotWins"),
    paxos("LateEntryKept"),
    paxos("ReacceptNotPersisted"),
    schedules("paxos", "InheritedEntryRestamped"),
    schedules("paxos", "AcceptedBeforeSync"),
    schedules("paxos", "CommitOfAnyBallot"),
    writes("LoggedWriteRetried"),
    crash_points("TornWriteTakenForCorruption"),
    crash_points("RecoveryDoesNotSync"),
    TargetedMutant {
        name: "RestoreReleasesKeptLog",
        test: "crates/pure-core/journal/tests/suite/retire.rs",
        protocol: "",
    },
    flips("CorruptionTakenForTornWrite"),
    TargetedMutant {
        name: "ExpiryHitsRegrantedLease",
        test: "crates/pure-models/etcd/tests/suite/leases.rs",
        protocol: "",
    },
    TargetedMutant {
        name: "TruncatedResponseCached",
        test: "crates/pure-models/etcd/tests/suite/budget.rs",
        protocol: "",
    },
    TargetedMutant {
        name: "CheckpointBeforeLog",
        test: "crates/pure-cluster/node/tests/suite/checkpoints.rs",
        protocol: "",
    },
    TargetedMutant {
        name: "RenewedAfterRevoke",
        test: "crates/pure-cluster/node/tests/suite/leases.rs",
        protocol: "",
    },
    TargetedMutant {
        name: "OvertakenReadNotRepeated",
        test: "crates/pure-cluster/node/tests/suite/connections.rs",
        protocol: "",
    },
    TargetedMutant {
        name: "WatchMissesChangesDuringRead",
        test: "crates/pure-cluster/node/tests/suite/connections.rs",
        protocol: "",
    },
    lost("RequestToOldProcessExecuted"),
    turnover("OldReplicaVoteForgotten"),
    turnover("ReplicaRemovedBeforeMove"),
    TargetedMutant {
        name: "LastReplicaHolderRemoved",
        test: "crates/pure-cluster/metadata/src/state/mod.rs",
        protocol: "",
    },
    returns("NewReplicaVotesAsOld"),
    emptied("LiveTwinReplaced"),
    emptied("EmptyMembersFoundAgain"),
    moves("BootstrapFromStaleMetadata"),
    moves("LeaderFollowsStalePlacement"),
    moves("MoveReportedBeforeCommit"),
    moves("ReplicaDroppedBeforeSuccessor"),
    TargetedMutant {
        name: "MemberRemovedBeforeDrain",
        test: "crates/pure-cluster/node/tests/suite/removal.rs",
        protocol: "",
    },
    TargetedMutant {
        name: "UnaskedMemberCounts",
        test: "crates/pure-core/consensus/tests/suite/members.rs",
        protocol: "paxos",
    },
    deleted("DeletedNameReusedEarly"),
    users("LeaseKeysNotCompared"),
    users("StalePermissionsNeverExpire"),
    users("HeartbeatConfirmsPermissions"),
    users("WatchSurvivesRevocation"),
    users("UnconfirmedPermissionsUsed"),
    users("FailureBranchNotAuthorized"),
    users("RevocationFenceIgnored"),
    users("RevokedBeforeFence"),
];

impl TargetedMutant {
    /// Runs the test with the mutant enabled. The test must fail.
    pub(super) fn catch(&self, tests: &TestBinaries) -> Result {
        let Self { name, test, protocol } = self;
        let mut command = tests.command(test)?;
        command.env(NAMED, name).env("TRIMARAN_PROTOCOL", protocol);
        let done = command.output()?;
        if done.status.success() {
            return Err(format!("{name} survived {test}").into());
        }
        let output = String::from_utf8_lossy(&done.stderr) + String::from_utf8_lossy(&done.stdout);
        let why = last_panic(&output);
        println!("{name}: caught by {test}\n  {why}");
        killed::add(name, &format!("{}: {why}", test.trim_start_matches("crates/")))
    }
}

/// The message of the last panic, truncated.
fn last_panic(output: &str) -> String {
    let message = output.rsplit("panicked at ").next().and_then(|it| it.lines().nth(1));
    message.unwrap_or("no message").chars().take(70).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mutant that is assigned to a file without tests always survives.
    #[test]
    fn every_named_file_has_tests() {
        for TargetedMutant { test, .. } in MUTANTS {
            assert!(xtask::shell::read(test).is_ok_and(|text| text.contains("#[test]")), "{test}");
        }
    }

    #[test]
    fn the_last_panic_is_the_reason() {
        let output = "thread 'x' panicked at a.rs:1:1:\nfirst\nthread 'x' panicked at b.rs:1:1:\n\
                    zab fails with seed 7\nnote: more";
        assert_eq!(last_panic(output), "zab fails with seed 7");
    }
}
