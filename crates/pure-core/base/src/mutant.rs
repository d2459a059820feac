//! Mutants: deliberate bugs that break a safety rule, to show that the tests detect them.
//!
//! `mutant!(AckBeforeSync, right, wrong)` is `right` in every build but that of `cargo xtask mutants`, which enables
//! this crate's feature `mutants` and selects one bug at run time. `wrong` is an expression in place: no function or
//! state exists only for a mutant. P1 to P9 are the guarantees of docs/evidence/reliability.md.

use core::sync::atomic::{AtomicUsize, Ordering};

/// `right`, unless the named mutant is switched on in a mutants build.
#[macro_export]
macro_rules! mutant {
    ($name:ident, $right:expr, $wrong:expr) => {
        if $crate::mutant::Mutant::$name.on() { $wrong } else { $right }
    };
}

macro_rules! mutants {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// The deliberate bugs. A simulator run, the explorer or a test must detect each.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(usize)]
        pub enum Mutant {
            /// No bug: the code as it ships.
            None,
            $($(#[$doc])* $name,)+
        }

        impl Mutant {
            /// Every bug, in order.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

mutants! {
    // Consensus: all protocols.
    /// A write counts as durable when it is handed to the disk, before it is synced.
    AckBeforeSync,
    /// A leader counts its own copy of an entry before that is durable.
    LeaderCountsUnsyncedCopy,
    /// Truncating a log does not lower its durable index.
    DurableIndexNotLowered,
    /// Responses to the previous heartbeat round confirm a read.
    ReadRoundReused,
    /// A new leader serves reads before it has committed an entry of its own term.
    ReadBeforeFirstCommit,
    /// A leader serves a read without confirming its leadership with a quorum.
    ReadWithoutQuorum,
    /// Installing a checkpoint keeps a log that conflicts with it.
    RestoreKeepsLog,
    /// After a crash, entries that an installed checkpoint replaced stay valid on disk.
    RestoreKeepsStaleEntries,
    /// After a crash, the slots that an installed checkpoint replaced count as chosen.
    SlotsBelowInstallTrusted,
    /// The log in memory is trimmed beyond the newest checkpoint.
    TrimBeyondCheckpoint,
    /// A leader counts the acknowledgements of a replica that is non-voting after data loss.
    NonVotingCounts,
    /// A replica that is non-voting after data loss votes.
    NonVotingVotes,
    /// A replica under repair votes again as soon as it knows a leader.
    RepairEndsBeforeCatchUp,
    /// A replica under repair votes again in a term older than one in which it may have voted.
    RepairEndsInOldTerm,
    /// A re-created replica takes the membership of its node's former replica for its own.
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
    /// In a leadership transfer, a replica votes for a candidate whose log is less up to date.
    TransferIgnoresLog,
    /// A vote of an earlier term counts in the current one.
    StaleVoteCounts,
    /// A pre-vote raises the term of its receiver.
    PreVoteRaisesTerm,
    /// A replica fetches entries from a peer without moving to a new term.
    PullKeepsTerm,
    /// A replica acknowledges fetched entries to the leader that created them.
    PulledEntriesAcknowledged,
    /// A replica truncates its log for fetched entries that end in an earlier term.
    PullTruncatesNewerLog,
    /// A follower acknowledges entries before they are durable.
    AppendAckBeforeSync,
    /// A follower truncates the entries after an append although they do not conflict.
    AppendTruncatesMatchingLog,
    /// A leader commits an entry of an earlier term by counting replicas (Raft, figure 8).
    CommitEarlierTerm,
    /// A follower commits entries beyond those that the append has matched (copycat issue 265, `ScyllaDB` issue 9965).
    /// Breaks P1 and P2.
    CommitBeyondMessage,
    /// A follower commits its entry at the leader's commit index without comparing terms (tinykv issue 191). Breaks P1
    /// and P2.
    CommitOfAnyEntry,
    /// A heartbeat advances a follower's commit index beyond its matched entries (tinykv issue 191). Breaks P1 and P2.
    HeartbeatCommitsAll,

    // Multi-Paxos.
    /// A proposer sends prepare before its own promise is durable.
    PrepareBeforeSync,
    /// A promise is sent before it is durable.
    PromiseBeforeSync,
    /// A promise is persisted without its ballot (Keeper issue 111454).
    PaxosPromiseNotWritten,
    /// A proposer leads without a quorum of promises.
    LeadsWithoutPromiseQuorum,
    /// The first part of a promise counts as the whole promise (`ZooKeeper` issue 2845).
    PartialPromiseCounts,
    /// A proposer counts the promises of new members that it has not asked.
    UnaskedMemberCounts,
    /// A proposer picks the value with the lowest accepted ballot in a slot.
    LowestBallotWins,
    /// A proposer adopts an entry that a deposed leader proposed after a later leader's entries.
    LateEntryKept,
    /// Accepting an entry again under a higher ballot is not persisted.
    ReacceptNotPersisted,
    /// An inherited entry gets the new leader's ballot as its origin.
    InheritedEntryRestamped,
    /// An acceptor acknowledges entries before they are durable.
    AcceptedBeforeSync,
    /// An acceptor reports its promised ballot as the accepted one (as in the specification and code of `EPaxos`).
    AcceptedAsPromised,
    /// A proposer ignores the values that its own acceptor has accepted.
    OwnAcceptedIgnored,
    /// A follower commits slots that it accepted under another ballot than the leader's.
    CommitOfAnyBallot,
    /// A proposer commits its own value in a slot that a peer reports as committed (copycat issue 265).
    CommitWithoutComparing,
    /// Slots accepted under one ballot count as accepted under the next (Keeper issue 102629).
    AcceptedIndexSurvivesBallot,
    /// An acknowledgement of slots beyond a gap covers the gap too (`ZooKeeper` issue 4925).
    GapAcknowledged,

    // Zab.
    /// A leader counts its own acceptance of the history before that is durable.
    ZabOwnSyncEarly,
    /// The promised epoch is not persisted.
    ZabPromiseNotWritten,
    /// ACKEPOCH is sent before the promise is durable.
    ZabAckEpochBeforeSync,
    /// A replica promises one epoch to two candidates.
    ZabEqualEpochTwice,
    /// The longest log is selected as the history, whatever its epoch.
    ZabLongestWins,
    /// A new leader starts from its own log without fetching the selected history.
    ZabLeadsWithoutHistory,
    /// A follower keeps the entries after the end of the leader's history.
    ZabNoTrunc,
    /// A follower accepts NEWLEADER before it has the history (`ZooKeeper` issues 3911, 4643).
    ZabAcceptsBeforeLog,
    /// NEWLEADER is acknowledged before its acceptance is durable (`ZooKeeper` issue 4646).
    ZabAckNewLeaderEarly,
    /// A leader serves before a quorum has accepted its history (`ZooKeeper` issue 4394).
    ZabServesUnaccepted,
    /// A follower that has only promised an epoch answers PING as if it were synchronized.
    ZabPongUnsynced,
    /// A proposal is acknowledged before it is durable.
    ZabAckBeforeSync,

    // The write-ahead log, checkpoints and repair.
    /// Recovery truncates corruption below the durable position like a torn write (etcd issue 6191; Protocol-Aware
    /// Recovery, FAST'18). Breaks P1 and P6.
    CorruptionTakenForTornWrite,
    /// A record marks earlier records of the same write as durable, so recovery reports a torn write as corruption
    /// (etcd issue 11488). Breaks P1 and P7.
    TornWriteTakenForCorruption,
    /// Recovery treats unsynced data in the page cache as durable (`PostgreSQL`'s fsync, 2018; ATC'20). Breaks P1.
    RecoveryDoesNotSync,
    /// Recovery ignores the durable position, and takes a lost log tail for a torn write.
    DurablePositionIgnored,
    /// A node whose log lost data is not marked as non-voting.
    DataLossNotMarked,
    /// A follower that lacks entries which it has acknowledged remains a voter.
    RollbackIgnored,
    /// A member that has lost its disk votes again under its old id.
    EmptiedMemberKeepsId,
    /// A member is replaced although its old disk is still heard.
    LiveTwinReplaced,
    /// Members with empty disks found their groups without an answer from every other initial member.
    EmptyMembersFoundAgain,
    /// A replica keeps working with peers that have committed other entries.
    DivergenceIgnored,
    /// A vote is lost when its log segment is removed.
    VoteDroppedWithSegment,
    /// Installing a checkpoint that keeps the log releases segments that are still needed (Keeper issue 112101). Breaks
    /// P1.
    RestoreReleasesKeptLog,
    /// The log is released up to the newest checkpoint instead of the older one.
    LogReleasedToNewest,
    /// Cleaning up after a checkpoint removes the chunks of the other one too (`ZooKeeper`'s purge of snapshots in use,
    /// Keeper issue 60537). Breaks P6.
    CleanupRemovesBothCheckpoints,
    /// The nonce of a log record is its position, which a torn write repeats.
    NonceFromPosition,
    /// A segment file is recycled after the data key has changed, and keeps its old records.
    SegmentRecycledAfterRotation,
    /// A rotation drops the former keys while checkpoints still have them.
    KeyDroppedEarly,
    /// A large value that was read from the disk is not compared with its checksum.
    ValueNotVerified,
    /// A replica that nobody waits at leaves large values out of a response that it caches.
    UnreadValueCached,
    /// A checkpoint removes the chunks of values that only the other checkpoint lists.
    OlderValuesRemoved,
    /// Copies and rebuilds take as much of the disk as they find.
    BackgroundUsesClientsShare,
    /// Work that would free a full disk does not get the reserve.
    ReserveNeverReleased,
    /// A disk stops counting as full although no space was seen.
    FullEndsUnseen,
    /// A follower with a full disk appends every entry, until its log has no room for a deletion or a vote.
    FullFollowerAppendsAll,
    /// A leader offers a full follower the checkpoint from before the deletions.
    StaleCheckpointOffered,
    /// A replica is never discarded, so a copy that only fits in its place is never fetched.
    FullReplicaNeverDiscarded,
    /// A replica is discarded without asking the other voters.
    DiscardWithoutQuorum,
    /// A discarded replica keeps voting.
    DiscardedReplicaVotes,
    /// A node keeps both checkpoints and the log between them, although deletions have used up the reserve.
    ExhaustedLogKeepsFallback,
    /// A voter that has no space to catch up reports that it is ready.
    ReadyWithoutSpace,
    /// Repairs may take the room with which a rebuild was admitted.
    RebuildReservesNothing,
    /// An old shard goes on serving reads when new ones may have taken its place.
    RetiredShardServesReads,
    /// An old shard takes writes again after it was copied.
    RetiredShardTakesWrites,
    /// The new shards of a rebuilt keyspace begin without the revocation fence.
    RebuildForgetsFence,
    /// They begin without the last writes of the numbering clients.
    RebuildForgetsNumbers,
    /// A checkpoint's index is one higher than its state.
    CheckpointIndexAhead,
    /// A checkpoint is written before the local log has its entries on disk.
    CheckpointBeforeLog,
    /// Installing a checkpoint does not replace the state machine.
    InstallKeepsOldState,
    /// A snapshot omits the clients' sequence numbers.
    SnapshotWithoutSequences,
    /// A restored state does not know which keys are attached to leases.
    LeaseKeysNotRestored,
    /// A restored history lacks the previous values of its changes (etcd issue 10681). Breaks P4.
    PreviousValuesNotRestored,
    /// Restored metadata lacks the nodes' incarnations, so the loss of a disk goes unnoticed (NATS issue 7567). Breaks
    /// P1.
    IncarnationsNotRestored,

    // Recovery of a lost quorum.
    /// A recovery does not read quarantined logs.
    QuarantinedLogIgnored,
    /// A recovery does not read the records that follow a damaged one, even if a checkpoint covers the damage.
    RecordsAfterDamageIgnored,
    /// A recovery prefers the longest log to that of the latest leadership.
    LongestLogRecovered,
    /// A recovery applies a log to a checkpoint of another history.
    LogNotMatchedToCheckpoint,
    /// A recovery applies Multi-Paxos slots that a later proposer has superseded.
    StaleSlotRecovered,

    // Reads and writes.
    /// A read is served before its read index is applied (the wait in etcd's `linearizableReadLoop`). Breaks P2.
    ReadNotApplied,
    /// A restarted node serves serializable reads from a state older than the one that it served before. Breaks P2.
    StaleReadAfterRestart,
    /// A replica serves a session read although it has not applied what the session has seen.
    SessionPositionIgnored,
    /// The age of a state is counted from when its confirmation arrived, not from when it was requested.
    AgeFromConfirmation,
    /// A read index that was requested before a read arrived makes that read linearizable.
    EarlierReadIndexCounts,
    /// A write gets the response of whichever entry is applied at its index (copycat issue 265). Breaks P1.
    WriteMatchedByIndexAlone,
    /// A leader reports a forwarded write as not proposed although it has proposed it.
    ProposedReportedAsRejected,
    /// The duplicate filter admits the latest forwarded write again (raft-rs and etcd do not number these). Breaks P3.
    ForwardProposedTwice,
    /// A write whose outcome is unknown is sent to the next leader. Breaks P3.
    UnknownOutcomeRetried,
    /// A write that the previous leader appended is sent to the next leader too. Breaks P3.
    LoggedWriteRetried,
    /// A node executes a request that was sent to an earlier process, which may have executed it too.
    RequestToOldProcessExecuted,
    /// A retry with the same sequence number is executed again.
    RetryNotDeduplicated,
    /// An error is not cached under its sequence number, so a late duplicate is executed (Raft dissertation, 6.3).
    /// Breaks P3.
    ErrorNotCached,
    /// A replica on which no client waits for a large response caches a truncated one.
    TruncatedResponseCached,

    // etcd's data model and API.
    /// A transaction may read any amount of data.
    TxnUnbounded,
    /// A read in a transaction does not see the transaction's earlier writes (etcd issue 14490). Breaks P2.
    TxnIgnoresOwnWrites,
    /// The quota check ignores the failure branch of a transaction (etcd issue 14352). Breaks P9.
    QuotaIgnoresFailureBranch,
    /// The count of a range stops after its limit (etcd issue 6145). Breaks P2.
    CountStopsAtLimit,
    /// A read at the revision just below a compaction is served from what is left of it. Breaks P2.
    CompactedRevisionServed,
    /// A compaction removes the versions of its own revision.
    CompactedRevisionLost,
    /// A compaction removes a deletion at its own revision (etcd issue 18089). Breaks P4.
    CompactionDropsTombstone,
    /// The range end that means "no upper bound" is treated as a key. Breaks P2.
    OpenRangeEndTakenAsKey,
    /// A write whose outcome is unknown gets the error of one that was not executed (etcd issue 18424). Breaks P3.
    UnknownOutcomeReportedAsFailure,

    // Leases.
    /// A leader acknowledges a renewal without confirming its leadership with a quorum.
    RenewedWithoutQuorum,
    /// A lease is renewed after its expiry was proposed.
    RenewedWhileExpiring,
    /// A revoked lease is renewed, because its timer remains (etcd pull request 20590). Breaks P5.
    RenewedAfterRevoke,
    /// The expiry of a lease also ends a new lease with the same id.
    ExpiryHitsRegrantedLease,
    /// A new leader does not restart the time to live of leases.
    LeaseNotExtended,
    /// A put with etcd's `ignore_lease` detaches the key from its lease. Breaks P2 and P5.
    IgnoreLeaseDetachesKey,

    // Watches.
    /// A watch skips the revisions that an installed checkpoint covers.
    WatchSkipsInstall,
    /// A watch that ran out of credit resumes at the newest revision (etcd issue 17529). Breaks P4.
    SlowWatchSkips,
    /// A compaction cancels watches that are caught up.
    CompactionOvertakesWatch,
    /// A progress notification is sent before the events that it covers.
    ProgressTooEarly,
    /// A watch is confirmed with the node's newest revision instead of its start revision (etcd issue 20243). Breaks
    /// P4.
    WatchCreatedAtWrongRevision,

    // Shards and members.
    /// Messages of a node's former replica of a shard count for its new, empty one.
    OldReplicaMessageAccepted,
    /// A node that holds a shard again forgets the vote of its former replica.
    OldReplicaVoteForgotten,
    /// A node that left a group and rejoined votes as its former replica.
    NewReplicaVotesAsOld,
    /// A replica is removed as soon as its shard is reassigned, before the new nodes have the data.
    ReplicaRemovedBeforeMove,
    /// A delayed report that a shard has moved completes a later move.
    StaleReportEndsMove,
    /// A shard's leader changes its members according to outdated metadata.
    LeaderFollowsStalePlacement,
    /// A restarted node bootstraps a shard according to outdated metadata.
    BootstrapFromStaleMetadata,
    /// A departing leader reports a move as complete before the new members know of it.
    MoveReportedBeforeCommit,
    /// A deleted keyspace is re-created while some nodes still serve the old one.
    DeletedNameReusedEarly,
    /// A member that holds the last replica of a shard can be removed.
    LastReplicaHolderRemoved,
    /// A live member is removed before other nodes have its shards.
    MemberRemovedBeforeDrain,
    /// Removed members and merely announced peers are believed like members.
    EveryPeerTrusted,
    /// A shard loses a replica before the node that replaces it has started.
    ReplicaDroppedBeforeSuccessor,
    /// A change of the members is acknowledged when the metadata has it, before the groups have followed.
    ReplyBeforeGroupsFollow,
    /// A learner is promoted as soon as it answers, whatever data it lacks.
    VoteWithoutData,
    /// A member is ready before it votes where it should.
    ReadyWithoutVote,

    // Health reports.
    /// The fault tolerance of a joint configuration is that of its incoming voters.
    ToleranceIgnoresOutgoingVoters,
    /// The fault tolerance does not anticipate a requested shrink.
    ToleranceIgnoresShrink,
    /// The fault tolerance assumes that all voters reach each other.
    ToleranceIgnoresLinks,
    /// The fault tolerance of the cluster leaves out the metadata group.
    ToleranceIgnoresMetadata,
    /// A voter that has not reported its replica counts towards the fault tolerance.
    UnreportedVoterCounts,
    /// A voter that lags, or whose disk is stalled or full, counts towards the fault tolerance.
    ImpairedVoterCounts,
    /// A member that is cut off reports that the cluster has lost its quorum.
    CutOffMemberReportsOutage,

    // Starts and addresses.
    /// A node founds a cluster although it has heard of its own.
    FoundsAfterHearing,
    /// A node at a new address needs only a majority that does not object.
    MoveAdmittedOnSilence,
    /// Peers do not compare a directory with what they remember of its member.
    StaleCopyAdmitted,
    /// A process that answers as the same member is not noticed.
    RunningOriginalIgnored,

    // Consul's data model.
    /// A session ends after its TTL, and not after twice that.
    SessionLivesOneTtl,
    /// A key can be acquired during its lock delay.
    LockDelayIgnored,
    /// Acquiring a lock does not raise its `LockIndex`.
    LockIndexNotRaised,
    /// A released key stays among those of its session, whose end then takes it from the next holder.
    ReleasedLockStaysLinked,
    /// A session outlives a check that it depends on.
    CriticalCheckKeepsSession,
    /// The change of a check does not raise the index of its service.
    CheckWakesNoQuery,
/// The sessions of an agent end as soon as it leaves DNS.
SilenceEndsSessionsEarly,
    /// The sessions of a host survive its reboot.
    RebootKeepsSessions,
    /// A heartbeat that the network has delayed enrolls its agent again.
    DelayedHeartbeatEnrolls,
/// An agent lets a check pass although its TTL is over.
TtlNeverExpires,
/// An agent leaves in the catalog what it does not hold.
AgentRemovesNothing,
    /// A node that remembers a token accepts it after its expiry.
    RememberedTokenOutlivesExpiry,
    /// A node that cannot read the catalog answers NXDOMAIN.
    UnknownNameIsMissing,

    // ZooKeeper's data model.
    /// An expired session keeps its ephemeral znodes.
    EphemeralOutlivesSession,
    /// A connection is served after another one has taken up its session.
    MovedSessionAccepted,
    /// A failed `multi` keeps the changes of its earlier operations.
    FailedMultiNotUndone,
    /// A sequential znode is numbered by the children that exist, and not by all that were created.
    SequenceNumberReused,
    /// Deleting a child lowers its parent's `cversion`.
    DeletionLowersChildVersion,

    // Users and permissions.
    /// A request is executed although it was authorized before a revocation.
    RevocationFenceIgnored,
    /// A revocation is acknowledged before all shards have raised their fence.
    RevokedBeforeFence,
    /// An isolated node keeps using its copy of the permissions.
    StalePermissionsNeverExpire,
    /// A node takes the leader's heartbeat as proof that its copy of the permissions is current.
    HeartbeatConfirmsPermissions,
    /// A node authorizes requests before it has confirmed its copy of the permissions.
    UnconfirmedPermissionsUsed,
    /// A node that knows no users assumes that there are none, and the metadata group does not check again.
    NoUsersAssumed,
    /// A watch continues after its owner has lost the permission.
    WatchSurvivesRevocation,
    /// Revoking a lease deletes keys that were attached after the caller was authorized.
    LeaseKeysNotCompared,
    /// Only the success branch of a transaction is authorized.
    FailureBranchNotAuthorized,
    /// All users share one space of sequence numbers.
    SequenceNumbersShared,

    // Ordered connections.
    /// A node sends to a client although no leader has confirmed its session for a third of the timeout.
    SentWithoutConfirmedSession,
    /// A response is sent before the watch events for the changes that it shows.
    ResponseOvertakesEvents,
    /// A connection's writes have no sequence number, so one that is proposed again takes effect twice.
    PipelinedWritesNotNumbered,
    /// A read is answered, and sets its watch, although later changes have been passed to the watches.
    OvertakenReadNotRepeated,
    /// A watch misses the changes that happen while the read which sets it runs on a snapshot.
    WatchMissesChangesDuringRead,
    /// A ZooKeeper client learns a zxid before all its watches are set again.
    ZxidBeforeWatches,

    // The client core.
    /// Only calls on keys list the members, so a client that renews or watches misses their replacement.
    OnlyKeyCallsDiscover,
    /// A discovered member that refuses an expired token stays unverified.
    RefusedProbeIgnored,
    /// The only configured endpoint may use up the time of a call, although other members are known.
    SoleEndpointGetsAllTime,
    /// The only configured endpoint is asked first although it hangs.
    HungEndpointStaysFirst,
    /// A watch ends when the member at which it resumes refuses its token.
    WatchKeepsRefusedToken,
}

static CHOSEN: AtomicUsize = AtomicUsize::new(0);

impl Mutant {
    /// Whether this bug is switched on; always false in a normal build.
    #[must_use]
    #[inline]
    pub fn on(self) -> bool {
        cfg!(feature = "mutants") && CHOSEN.load(Ordering::Relaxed) == self as usize
    }

    /// Switches this bug on, and every other off. Without the feature nothing happens.
    pub fn choose(self) {
        CHOSEN.store(self as usize, Ordering::Relaxed);
    }
}

#[cfg(all(test, not(feature = "mutants")))]
mod tests {
    use super::Mutant;

    #[test]
    fn no_mutant_can_be_switched_on_in_an_ordinary_build() {
        for mutant in Mutant::ALL {
            mutant.choose();
            assert!(!mutant.on(), "{mutant:?}");
        }
    }
}
