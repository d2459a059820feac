//! Lists the mutants that must be killed by a specific test in their own crate.
//!
//! The simulator misses some of these mutants, because they require a crash between two adjacent
//! operations on an unusual log, or corruption at every offset. It does find the others, but a
//! targeted test is faster.

use super::binaries::{NAMED, TestBinaries};
use super::killed;
use xtask::Result;

/// A mutant and the test that must kill it.
pub(super) struct TargetedMutant {
    pub(super) name: &'static str,
    /// The source file that contains the test.
    pub(super) test: &'static str,
    /// The protocol to run, if the test supports several.
    protocol: &'static str,
}

/// A mutant killed by the randomized consensus tests.
const fn schedules(protocol: &'static str, name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-core/consensus/tests/suite/random.rs", protocol }
}

/// A mutant killed by the Zab tests.
const fn zab(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-core/consensus/tests/suite/zab.rs", protocol: "zab" }
}

/// A mutant killed by the Multi-Paxos tests.
const fn paxos(name: &'static str) -> TargetedMutant {
    TargetedMutant {
        name,
        test: "crates/pure-core/consensus/tests/suite/paxos.rs",
        protocol: "paxos",
    }
}

/// A mutant killed by the tests for members that restart with a wiped disk.
const fn wiped(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/wiped.rs", protocol: "" }
}

/// A mutant killed by the tests for delayed, dropped and dead connections.
const fn lost(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/lost.rs", protocol: "" }
}

/// A mutant killed by the tests for writes that are in flight during a leader change.
const fn writes(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/writes.rs", protocol: "" }
}

/// A mutant killed by the tests of a node's memory account.
const fn memory(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/memory.rs", protocol: "" }
}

/// A mutant killed by the tests that crash the log at every possible point, across restarts.
const fn crash_points(name: &'static str) -> TargetedMutant {
    TargetedMutant {
        name,
        test: "crates/pure-core/journal/tests/suite/crash_points.rs",
        protocol: "",
    }
}

/// A mutant killed by the tests that flip each bit of a stored log.
const fn flips(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-core/journal/tests/suite/damage.rs", protocol: "" }
}

/// A mutant killed by the tests that add and remove nodes and rebalance their shards.
const fn turnover(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/turnover.rs", protocol: "" }
}

/// A mutant killed by the tests that delete and recreate keyspaces.
const fn deleted(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/deleted.rs", protocol: "" }
}

/// A mutant killed by the tests that move shards while metadata is stale or a node is unreachable.
const fn moves(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/moves.rs", protocol: "" }
}

/// A mutant killed by the tests that move a shard back to a node that held it before.
const fn returns(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/returns.rs", protocol: "" }
}

/// A mutant killed by the tests for disks that lose their log tail or revert to an older copy.
const fn rollback(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/rollback.rs", protocol: "" }
}

/// A mutant killed by the tests that grant and revoke permissions.
const fn users(name: &'static str) -> TargetedMutant {
    TargetedMutant { name, test: "crates/pure-cluster/node/tests/suite/users.rs", protocol: "" }
}

/// A mutant killed by the tests for the steps of a shard rebuild.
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
    // The simulator rarely makes a shard copy compete with a rebuild for the last free space.
    TargetedMutant {
        name: "RebuildReservesNothing",
        test: "crates/pure-cluster/node/src/disk/account/mod.rs",
        protocol: "",
    },
    // The simulator's nodes have no limit for their data, and its clients write too little at once.
    memory("BurstCountsAsData"),
    memory("WritesNeverThrottled"),
    returns("NewReplicaVotesAsOld"),
    wiped("LiveTwinReplaced"),
    wiped("EmptyMembersFoundAgain"),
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

/// Returns the message of the last panic in `output`, truncated to 70 characters.
fn last_panic(output: &str) -> String {
    let message = output.rsplit("panicked at ").next().and_then(|it| it.lines().nth(1));
    message.unwrap_or("no message").chars().take(70).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mutant would always survive if it were assigned to a file without tests.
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
