//! Mutants are deliberate bugs that each break one safety rule. They exist to prove that the tests
//! would detect such a bug.
//!
//! `mutant!(AckBeforeSync, right, wrong)` evaluates to `right` in all normal builds.
//! `cargo xtask mutants` and the playground enable this crate's `mutants` feature, and then select
//! one bug at a time at run time. The `wrong` expression is always written inline, so no function or
//! state exists only for a mutant.

use core::sync::atomic::{AtomicUsize, Ordering};

/// Evaluates to `$right`, or to `$wrong` if the named mutant is enabled in a build with the
/// `mutants` feature.
#[macro_export]
macro_rules! mutant {
    ($name:ident, $right:expr, $wrong:expr) => {
        if $crate::mutant::Mutant::$name.on() { $wrong } else { $right }
    };
}

macro_rules! mutants {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// The deliberate bugs. Each of them must be detected by the simulator, the model checker
        /// or a test.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(usize)]
        pub enum Mutant {
            /// No mutant is enabled.
            None,
            $($(#[$doc])* $name,)+
        }

        impl Mutant {
            /// All mutants in declaration order, excluding `None`.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

mutants! {
    // Consensus: all protocols.
    /// A write is treated as durable as soon as it is submitted to the disk, before it is synced.
    AckBeforeSync,
    /// A leader counts its own copy of an entry before the copy is durable.
    LeaderCountsUnsyncedCopy,
    /// Truncating a log does not lower its durable index.
    DurableIndexNotLowered,
    /// A read is confirmed by responses to the previous heartbeat round.
    ReadRoundReused,
    /// A new leader serves reads before it has committed an entry of its own term.
    ReadBeforeFirstCommit,
    /// A leader serves a read without confirming its leadership with a quorum.
    ReadWithoutQuorum,
    /// Installing a checkpoint keeps a log that conflicts with it.
    RestoreKeepsLog,
    /// After a crash, entries that were replaced by an installed checkpoint remain valid on disk.
    RestoreKeepsStaleEntries,
    /// After a crash, slots that were replaced by an installed checkpoint are treated as chosen.
    SlotsBelowInstallTrusted,
    /// Entries are evicted from the in-memory log beyond the latest checkpoint.
    TrimBeyondCheckpoint,
    /// A leader counts acknowledgements from a replica that is non-voting after data loss.
    NonVotingCounts,
    /// A replica grants votes while it is non-voting after data loss.
    NonVotingVotes,
    /// A replica that is being repaired resumes voting as soon as it knows a leader.
    RepairEndsBeforeCatchUp,
    /// A replica that is being repaired resumes voting in an earlier term than one in which it may
    /// have voted.
    RepairEndsInOldTerm,
    /// A re-created replica treats membership entries about its node's former replica as its own.
    FormerReplicaVoteCounts,

    // Raft.
    /// A vote is sent before it is durable.
    VoteBeforeSync,
    /// A term is persisted without its vote.
    VoteNotWritten,
    /// A replica votes for two candidates in one term.
    VoteTwice,
    /// A replica votes for a candidate whose log is less up to date.
    VoteIgnoresLog,
    /// During a leadership transfer, a replica votes for a candidate whose log is less up to date.
    TransferIgnoresLog,
    /// A vote from an earlier term is counted in the current term.
    StaleVoteCounts,
    /// A pre-vote request increases the receiver's term.
    PreVoteRaisesTerm,
    /// A replica fetches entries from a peer without moving to a new term.
    PullKeepsTerm,
    /// A replica acknowledges fetched entries to the leader that created them.
    PulledEntriesAcknowledged,
    /// A replica truncates its log in favor of fetched entries that end in an earlier term.
    PullTruncatesNewerLog,
    /// A follower acknowledges entries before they are durable.
    AppendAckBeforeSync,
    /// A follower truncates its log on an append even though the entries do not conflict.
    AppendTruncatesMatchingLog,
    /// A leader commits an entry from an earlier term by counting replicas (Raft, figure 8).
    CommitEarlierTerm,
    /// A follower commits entries beyond those that the append matched (copycat issue 265,
    /// `ScyllaDB` issue 9965).
    CommitBeyondMessage,
    /// A follower commits its entry at the leader's commit index without comparing terms (tinykv
    /// issue 191).
    CommitOfAnyEntry,
    /// A heartbeat advances a follower's commit index beyond its match index (tinykv issue 191).
    HeartbeatCommitsAll,

    // Multi-Paxos.
    /// A proposer sends `Prepare` before its own promise is durable.
    PrepareBeforeSync,
    /// A promise is sent before it is durable.
    PromiseBeforeSync,
    /// A promise is persisted without its ballot (Keeper issue 111454).
    PaxosPromiseNotWritten,
    /// A proposer becomes the leader without a quorum of promises.
    LeadsWithoutPromiseQuorum,
    /// The first part of a promise is treated as the complete promise (`ZooKeeper` issue 2845).
    PartialPromiseCounts,
    /// A proposer counts new members as having promised, although it never sent them a `Prepare`.
    UnaskedMemberCounts,
    /// A proposer picks the value with the lowest accepted ballot in a slot.
    LowestBallotWins,
    /// A proposer adopts an entry that a deposed leader proposed after a later leader's entries.
    LateEntryKept,
    /// Re-accepting an entry under a higher ballot is not persisted.
    ReacceptNotPersisted,
    /// An inherited entry's original ballot is replaced with the new leader's ballot.
    InheritedEntryRestamped,
    /// An acceptor acknowledges entries before they are durable.
    AcceptedBeforeSync,
    /// An acceptor reports its promised ballot as an entry's accepted ballot (as in the `EPaxos`
    /// specification and code).
    AcceptedAsPromised,
    /// A proposer ignores the values that its own acceptor has accepted.
    OwnAcceptedIgnored,
    /// A follower commits slots that it accepted under a different ballot from the leader's.
    CommitOfAnyBallot,
    /// A proposer commits its own value in a slot that a peer reports as committed (copycat issue
    /// 265).
    CommitWithoutComparing,
    /// Slots that were accepted under one ballot are treated as accepted under the next (Keeper
    /// issue 102629).
    AcceptedIndexSurvivesBallot,
    /// An acknowledgement of slots beyond a gap is treated as covering the gap too (`ZooKeeper`
    /// issue 4925).
    GapAcknowledged,

    // Zab.
    /// A leader counts its own acceptance of the history before the acceptance is durable.
    ZabOwnSyncEarly,
    /// The promised epoch is not persisted.
    ZabPromiseNotWritten,
    /// ACKEPOCH is sent before the promise is durable.
    ZabAckEpochBeforeSync,
    /// A replica promises the same epoch to two candidates.
    ZabEqualEpochTwice,
    /// The longest log is selected as the history, regardless of its accepted epoch.
    ZabLongestWins,
    /// A new leader starts from its own log without fetching the selected history.
    ZabLeadsWithoutHistory,
    /// A follower keeps the entries after the end of the leader's history.
    ZabNoTrunc,
    /// A follower accepts NEWLEADER before it has the history (`ZooKeeper` issues 3911, 4643).
    ZabAcceptsBeforeLog,
    /// NEWLEADER is acknowledged before its acceptance is durable (`ZooKeeper` issue 4646).
    ZabAckNewLeaderEarly,
    /// A leader serves requests before a quorum has accepted its history (`ZooKeeper` issue 4394).
    ZabServesUnaccepted,
    /// A follower that has only promised an epoch responds to PING as if it were in sync.
    ZabPongUnsynced,
    /// A proposal is acknowledged before it is durable.
    ZabAckBeforeSync,

    // The write-ahead log, checkpoints and repair.
    /// Recovery truncates damage below the durable position as if it were a torn write (etcd issue
    /// 6191; Protocol-Aware Recovery, FAST'18).
    CorruptionTakenForTornWrite,
    /// A record marks earlier records in the same write as durable, so recovery reports a torn
    /// write as damage (etcd issue 11488).
    TornWriteTakenForCorruption,
    /// Recovery treats unsynced data in the page cache as durable (the `PostgreSQL` fsync bug of
    /// 2018; ATC'20).
    RecoveryDoesNotSync,
    /// Recovery ignores the durable position, and mistakes a lost log tail for a torn write.
    DurablePositionIgnored,
    /// A node that lost data from its log is not marked as non-voting.
    DataLossNotMarked,
    /// A follower remains a voter although it is missing entries that it has acknowledged.
    RollbackIgnored,
    /// A member that has lost its disk votes again under its old ID.
    WipedMemberKeepsId,
    /// A member is replaced although a process with its old disk is still responding.
    LiveTwinReplaced,
    /// Members with empty disks bootstrap their groups without a response from every other initial
    /// member.
    EmptyMembersFoundAgain,
    /// A replica keeps working with peers that have committed different entries.
    DivergenceIgnored,
    /// A vote is lost when its log segment is removed.
    VoteDroppedWithSegment,
    /// Installing a checkpoint that keeps the log releases segments that are still needed (Keeper
    /// issue 112101).
    RestoreReleasesKeptLog,
    /// The log is released up to the latest checkpoint instead of the older one.
    LogReleasedToNewest,
    /// Cleanup after a checkpoint also removes the chunks of the other checkpoint (like `ZooKeeper`
    /// purging snapshots that are in use, and Keeper issue 60537).
    CleanupRemovesBothCheckpoints,
    /// A log record's nonce is derived from its position, so it is reused after a torn write.
    NonceFromPosition,
    /// A segment file is recycled after the data key has changed, and keeps its old records.
    SegmentRecycledAfterRotation,
    /// A key rotation drops the old keys while checkpoints are still encrypted with them.
    KeyDroppedEarly,
    /// A large value that is read from disk is not verified against its checksum.
    ValueNotVerified,
    /// A replica with no waiting client omits large values from a response that it caches.
    UnreadValueCached,
    /// A checkpoint removes chunks of large values that only the other checkpoint references.
    OlderValuesRemoved,
    /// Shard copies and rebuilds use all free disk space, including the share reserved for clients.
    BackgroundUsesClientsShare,
    /// The disk reserve is not released for work that would free space on a full disk.
    ReserveNeverReleased,
    /// A disk is no longer considered full although no free space was observed.
    FullEndsUnseen,
    /// A follower with a full disk appends every entry, until its log has no space left for a
    /// deletion or a vote.
    FullFollowerAppendsAll,
    /// A leader offers a follower with a full disk a checkpoint that predates the deletions.
    StaleCheckpointOffered,
    /// A replica is never discarded, so a copy that would only fit in its place is never fetched.
    FullReplicaNeverDiscarded,
    /// A replica is discarded without checking with the other voters.
    DiscardWithoutQuorum,
    /// A discarded replica keeps voting.
    DiscardedReplicaVotes,
    /// A node keeps both checkpoints and the log between them, although deletions have used up the
    /// reserve.
    ExhaustedLogKeepsFallback,
    /// A voter reports that it is ready although it has no disk space to catch up.
    ReadyWithoutSpace,
    /// Repairs can use the disk space that was reserved when a rebuild was admitted.
    RebuildReservesNothing,
    /// Each log keeps entries up to its own limits, regardless of the node's memory.
    LogsIgnoreMemoryLimit,
    /// A restart loads every entry since each group's checkpoint into memory.
    RestartLoadsWholeLog,
    /// Writes in flight, and values that are waiting for a checkpoint, count as stored data.
    BurstCountsAsData,
    /// Writes are proposed as soon as they arrive, regardless of the node's memory.
    WritesNeverThrottled,
    /// An old shard keeps serving reads after new shards may have replaced it.
    RetiredShardServesReads,
    /// An old shard accepts writes again after it has been copied.
    RetiredShardTakesWrites,
    /// The new shards of a rebuilt keyspace start without the revocation fence.
    RebuildForgetsFence,
    /// The new shards of a rebuilt keyspace start without the clients' last sequence numbers.
    RebuildForgetsNumbers,
    /// An online rebuild keeps keys and leases that were deleted after they were copied.
    RebuildLosesDeletion,
    /// An online rebuild does not copy the changes that were recorded before a round began.
    RebuildSkipsRound,
    /// A new shard applies a delayed page from an earlier round of an online rebuild.
    RebuildAppliesLatePage,
    /// A watch moves to a new shard although it has not received all events of the old shard.
    WatchMovesTooEarly,
    /// A checkpoint is labeled with an index one higher than that of its state.
    CheckpointIndexAhead,
    /// A checkpoint is written before its entries are durable in the local log.
    CheckpointBeforeLog,
    /// Installing a checkpoint does not replace the state machine.
    InstallKeepsOldState,
    /// A snapshot omits the clients' sequence numbers.
    SnapshotWithoutSequences,
    /// A restored state loses track of which keys are attached to leases.
    LeaseKeysNotRestored,
    /// A restored history is missing the previous values of its changes (etcd issue 10681).
    PreviousValuesNotRestored,
    /// Restored metadata is missing the nodes' incarnations, so the loss of a disk goes unnoticed
    /// (NATS issue 7567).
    IncarnationsNotRestored,

    // Recovery from quorum loss.
    /// Quorum recovery ignores quarantined logs.
    QuarantinedLogIgnored,
    /// A new keyspace or the initial data of a new shard stays in the log until the next regular
    /// checkpoint, so one damaged record loses it.
    MilestoneNotCheckpointed,
    /// A member deletes the old shards of a rebuilt keyspace before it has the new ones.
    OldShardsDeletedAtSwitch,
    /// A restore lowers each replication factor to the number of initial members.
    RestoreLowersReplicas,
    /// Quorum recovery ignores the records after a damaged record, even if a checkpoint covers the
    /// damage.
    RecordsAfterDamageIgnored,
    /// Quorum recovery prefers the longest log over the log with the latest ballot.
    LongestLogRecovered,
    /// Quorum recovery applies a log on top of a checkpoint from a different history.
    LogNotMatchedToCheckpoint,
    /// Quorum recovery applies Multi-Paxos slots that a later proposer has superseded.
    StaleSlotRecovered,

    // Reads and writes.
    /// A read is served before its read index is applied (the wait in etcd's
    /// `linearizableReadLoop`).
    ReadNotApplied,
    /// A restarted node serves serializable reads from an older state than it served before the
    /// restart.
    StaleReadAfterRestart,
    /// A replica serves a session read before it has applied everything that the session has seen.
    SessionPositionIgnored,
    /// Staleness is measured from when a confirmation arrived, instead of from when it was
    /// requested.
    AgeFromConfirmation,
    /// A read is treated as linearizable based on a read index that was requested before the read
    /// arrived.
    EarlierReadIndexCounts,
    /// A write gets the response of whichever entry is applied at its index (copycat issue 265).
    WriteMatchedByIndexAlone,
    /// A leader reports a forwarded write as not proposed although it has proposed it.
    ProposedReportedAsRejected,
    /// The duplicate filter lets the latest forwarded write through again (raft-rs and etcd do not
    /// number forwarded writes).
    ForwardProposedTwice,
    /// A write whose outcome is unknown is resent to the next leader.
    UnknownOutcomeRetried,
    /// A write that the previous leader already appended is also sent to the next leader.
    LoggedWriteRetried,
    /// A node executes a request that was sent to it before a restart, and may already have been
    /// executed.
    RequestToOldProcessExecuted,
    /// A retry with the same sequence number is executed again.
    RetryNotDeduplicated,
    /// An error is not cached under its sequence number, so a late duplicate is executed (Raft
    /// dissertation, 6.3).
    ErrorNotCached,
    /// A replica caches a truncated version of a large response if no client is waiting for it
    /// there.
    TruncatedResponseCached,

    // The etcd data model and API.
    /// A transaction may read any amount of data.
    TxnUnbounded,
    /// A read in a transaction does not see the transaction's earlier writes (etcd issue 14490).
    TxnIgnoresOwnWrites,
    /// The quota check ignores the failure branch of a transaction (etcd issue 14352).
    QuotaIgnoresFailureBranch,
    /// The key count of a range read stops at the read's limit (etcd issue 6145).
    CountStopsAtLimit,
    /// A read at the revision just below the compacted revision is served from the remaining data.
    CompactedRevisionServed,
    /// A compaction removes the versions at the compaction revision itself.
    CompactedRevisionLost,
    /// A compaction removes a tombstone at the compaction revision itself (etcd issue 18089).
    CompactionDropsTombstone,
    /// The range end that means "no upper bound" is treated as a key.
    OpenRangeEndTakenAsKey,
    /// A write whose outcome is unknown is reported as not executed (etcd issue 18424).
    UnknownOutcomeReportedAsFailure,

    // Leases.
    /// A leader acknowledges a renewal without confirming its leadership with a quorum.
    RenewedWithoutQuorum,
    /// A lease is renewed after its expiry was proposed.
    RenewedWhileExpiring,
    /// A revoked lease can be renewed because its timer was not removed (etcd pull request 20590).
    RenewedAfterRevoke,
    /// The expiry of a lease also ends a new lease with the same ID.
    ExpiryHitsRegrantedLease,
    /// A new leader does not reset the TTLs of existing leases.
    LeaseNotExtended,
    /// A put with the etcd `ignore_lease` option detaches the key from its lease.
    IgnoreLeaseDetachesKey,

    // Watches.
    /// A watch skips the revisions that an installed checkpoint covers.
    WatchSkipsInstall,
    /// A watch that ran out of flow control credit resumes at the latest revision (etcd issue
    /// 17529).
    SlowWatchSkips,
    /// A compaction cancels watches that are caught up.
    CompactionOvertakesWatch,
    /// A progress notification is sent before the events that it covers.
    ProgressTooEarly,
    /// A watch is confirmed with the node's latest revision instead of the watch's start revision
    /// (etcd issue 20243).
    WatchCreatedAtWrongRevision,

    // Shards and members.
    /// Messages from a node's former replica of a shard are attributed to its new, empty replica.
    OldReplicaMessageAccepted,
    /// A node that is assigned a shard for a second time forgets its former replica's vote.
    OldReplicaVoteForgotten,
    /// A node that left a group and rejoined votes as its former replica.
    NewReplicaVotesAsOld,
    /// A replica is removed as soon as its shard is reassigned, before the new nodes have the data.
    ReplicaRemovedBeforeMove,
    /// A delayed completion report for a shard move completes a later move.
    StaleReportEndsMove,
    /// A shard's leader changes the membership based on outdated metadata.
    LeaderFollowsStalePlacement,
    /// A restarted node bootstraps a shard based on outdated metadata.
    BootstrapFromStaleMetadata,
    /// A departing leader reports a shard move as complete before the new members know about it.
    MoveReportedBeforeCommit,
    /// A deleted keyspace is re-created while some nodes still serve the old one.
    DeletedNameReusedEarly,
    /// A member that holds the last replica of a shard can be removed.
    LastReplicaHolderRemoved,
    /// A live member is removed before its shards have been moved to other nodes.
    MemberRemovedBeforeDrain,
    /// Removed members and peers that have only announced themselves are trusted like members.
    EveryPeerTrusted,
    /// A shard's replica is removed before the node that replaces it has started.
    ReplicaDroppedBeforeSuccessor,
    /// A membership change is acknowledged once it is in the metadata, before the groups have
    /// applied it.
    ReplyBeforeGroupsFollow,
    /// A learner is promoted as soon as it responds, no matter how far behind it is.
    VoteWithoutData,
    /// A member reports that it is ready before it is a voter in all the groups where it should be.
    ReadyWithoutVote,

    // Health reports.
    /// The fault tolerance of a joint configuration is computed from only the incoming voters.
    ToleranceIgnoresOutgoingVoters,
    /// The fault tolerance ignores a requested reduction in the number of voters.
    ToleranceIgnoresShrink,
    /// The fault tolerance assumes that all voters can reach each other.
    ToleranceIgnoresLinks,
    /// The cluster's fault tolerance ignores the metadata group.
    ToleranceIgnoresMetadata,
    /// A voter that has not reported the state of its replica counts toward the fault tolerance.
    UnreportedVoterCounts,
    /// A voter that is lagging, or whose disk is stalled or full, counts toward the fault
    /// tolerance.
    ImpairedVoterCounts,
    /// A member that is partitioned from the others reports that the whole cluster has lost its
    /// quorum.
    CutOffMemberReportsOutage,

    // Startup and addresses.
    /// A node bootstraps a cluster although it has learned that its cluster already exists.
    BootstrapsAfterHearing,
    /// A node at a new address is admitted as long as a majority does not object.
    MoveAdmittedOnSilence,
    /// Peers do not check a member's data directory against their record of that member.
    StaleCopyAdmitted,
    /// A second process that responds as the same member goes unnoticed.
    RunningOriginalIgnored,

    // The Consul data model.
    /// A session expires after its TTL instead of after twice its TTL.
    SessionLivesOneTtl,
    /// A key can be acquired during its lock delay.
    LockDelayIgnored,
    /// Acquiring a lock does not increment its `LockIndex`.
    LockIndexNotRaised,
    /// A released key stays attached to its session, so the next holder loses the lock when that
    /// session ends.
    ReleasedLockStaysLinked,
    /// A session outlives a health check that it depends on.
    CriticalCheckKeepsSession,
    /// A change to a health check does not increase its service's index.
    CheckWakesNoQuery,
/// An agent's sessions end as soon as the agent is removed from DNS.
SilenceEndsSessionsEarly,
    /// A host's sessions survive a reboot.
    RebootKeepsSessions,
    /// A delayed heartbeat registers its agent again.
    DelayedHeartbeatEnrolls,
/// An agent reports a check as passing although its TTL has expired.
TtlNeverExpires,
/// An agent does not remove catalog entries that it no longer has locally.
AgentRemovesNothing,
    /// A node accepts a cached token after it has expired.
    RememberedTokenOutlivesExpiry,
    /// A node that cannot read the catalog responds with NXDOMAIN.
    UnknownNameIsMissing,

    // The ZooKeeper data model.
    /// An expired session keeps its ephemeral znodes.
    EphemeralOutlivesSession,
    /// A connection is still served after its session has moved to another connection.
    MovedSessionAccepted,
    /// A failed `multi` keeps the changes of its earlier operations.
    FailedMultiNotUndone,
    /// A sequential znode is numbered from the current number of children, instead of the number
    /// ever created.
    SequenceNumberReused,
    /// Deleting a child decrements its parent's `cversion`.
    DeletionLowersChildVersion,

    // Users and permissions.
    /// A request is executed although it was authorized before a revocation.
    RevocationFenceIgnored,
    /// A revocation is acknowledged before all shards have raised their fence.
    RevokedBeforeFence,
    /// An isolated node keeps using its copy of the permissions.
    StalePermissionsNeverExpire,
    /// A node treats the leader's heartbeat as proof that its copy of the permissions is current.
    HeartbeatConfirmsPermissions,
    /// A node authorizes requests before it has confirmed its copy of the permissions.
    UnconfirmedPermissionsUsed,
    /// A node that does not know of any users assumes that there are none, and the metadata group
    /// does not check again.
    NoUsersAssumed,
    /// A watch keeps delivering events after its owner has lost permission.
    WatchSurvivesRevocation,
    /// Revoking a lease deletes keys that were attached after the caller was authorized.
    LeaseKeysNotCompared,
    /// Only the success branch of a transaction is authorized.
    FailureBranchNotAuthorized,
    /// All users share a single namespace for sequence numbers.
    SequenceNumbersShared,

    // Ordered connections.
    /// A node sends data to a client although no leader has confirmed the client's session for a
    /// third of its timeout.
    SentWithoutConfirmedSession,
    /// A response is sent before the watch events for the changes that it reflects.
    ResponseOvertakesEvents,
    /// A connection's writes have no sequence numbers, so a write that is proposed again takes
    /// effect twice.
    PipelinedWritesNotIdempotent,
    /// A read completes and sets its watch, although later changes have already been delivered to
    /// watches.
    OvertakenReadNotRepeated,
    /// A watch misses changes that happen while the read that sets it is running on a snapshot.
    WatchMissesChangesDuringRead,
    /// A ZooKeeper client is sent a zxid before all of its watches have been restored.
    ZxidBeforeWatches,

    // The client core.
    /// Only key-value calls trigger member discovery, so a client that only renews leases or
    /// watches never learns about replaced members.
    OnlyKeyCallsDiscover,
    /// A discovered member stays unverified if it rejects an expired token.
    RefusedProbeIgnored,
    /// The only configured endpoint can use up a call's entire timeout, although other members are
    /// known.
    SoleEndpointGetsAllTime,
    /// The only configured endpoint is still tried first after it has hung.
    HungEndpointStaysFirst,
    /// A watch ends if the member on which it resumes rejects its token.
    WatchKeepsRejectedToken,
}

/// Whether this build contains the mutants.
pub const ARE_COMPILED_IN: bool = cfg!(feature = "mutants");

static CHOSEN: AtomicUsize = AtomicUsize::new(0);

impl Mutant {
    /// Returns true if this mutant is enabled. Always returns false in a normal build.
    #[must_use]
    #[inline]
    pub fn on(self) -> bool {
        ARE_COMPILED_IN && CHOSEN.load(Ordering::Relaxed) == self as usize
    }

    /// Enables this mutant and disables all others. Has no effect without the `mutants` feature.
    pub fn choose(self) {
        CHOSEN.store(self as usize, Ordering::Relaxed);
    }
}

#[cfg(all(test, not(feature = "mutants")))]
mod tests {
    use super::Mutant;

    #[test]
    fn mutants_cannot_be_enabled_in_a_normal_build() {
        for mutant in Mutant::ALL {
            mutant.choose();
            assert!(!mutant.on(), "{mutant:?}");
        }
    }
}
