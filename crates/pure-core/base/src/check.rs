//! Invariant assertions and coverage marks.
//!
//! `invariant!` stays enabled in release builds, because a crash does less harm than a wrong
//! result. `sometimes!` counts how often a rare code path runs, so that tests can prove that they
//! reached it.

use core::sync::atomic::{AtomicU64, Ordering};

/// Asserts the invariant `$name` from `docs/internals/invariants.md`, in all builds.
///
/// Use this only for state that the process computes itself. Data from a peer, a client or a disk
/// is input, and must be validated instead.
#[macro_export]
macro_rules! invariant {
    ($name:ident, $holds:expr) => {
        assert!($holds, concat!("invariant ", stringify!($name), " broken: ", stringify!($holds)))
    };
    ($name:ident, $holds:expr, $($message:tt)+) => {
        assert!($holds, "invariant {} broken: {}", stringify!($name), format_args!($($message)+))
    };
}

/// Records that a code path was reached, as in `sometimes!(TornTail)`. Tests check that every such
/// path is reached at least once.
#[macro_export]
macro_rules! sometimes {
    ($mark:ident) => {
        $crate::check::Mark::$mark.hit()
    };
}

macro_rules! marks {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// The code paths that the simulator must reach across a swarm of runs.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(usize)]
        pub enum Mark {
            $($(#[$doc])* $name,)+
        }

        impl Mark {
            /// All marks, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Returns the name that is passed to `sometimes!`, so that a mark in a report can be
            /// found in the source.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }
        }
    };
}

marks! {
    /// A candidate won an election.
    ElectionWon,
    /// A pre-vote was rejected because the voter had a live leader.
    PreVoteRejected,
    /// A leader stepped down because it lost contact with a quorum.
    QuorumLost,
    /// A follower truncated entries that conflicted with the leader's log.
    LogTruncated,
    /// A follower rejected an append, and the leader used its hint to retry from an earlier index.
    AppendRejected,
    /// A follower needed entries that the leader had already evicted.
    FollowerBehind,
    /// A commit notice was deferred, because its recipient had no clients.
    CommitNoticeDeferred,
    /// Entries covered by a checkpoint were evicted from the in-memory log.
    LogTrimmed,
    /// A leader stopped retaining entries for a follower that was receiving a checkpoint, because
    /// they exceeded the size limit.
    PinAbandoned,
    /// A node evicted entries that a responsive follower may need, because it was short of memory.
    NeededEntriesEvicted,
    /// A client's write waited, because its keyspace had too much in flight.
    WriteThrottled,
    /// A follower dropped entries, because too many were waiting for its disk or to be applied.
    EntriesDroppedForMemory,
    /// A node applied entries while reading its log, because the log did not fit in memory.
    LogReplayedInPieces,
    /// A checkpoint was restored, and the log entries after it were kept.
    RestoreKeptLog,
    /// A checkpoint was restored, and the log was discarded because it was too short or conflicted
    /// with the checkpoint.
    RestoreVoidedLog,
    /// The election coordinator told a replica to campaign.
    CampaignGranted,
    /// An idle group quiesced.
    Quiesced,
    /// A quiesced replica woke up.
    Woken,
    /// A leader announced that it had stepped down.
    StepDownAnnounced,
    /// A replica fetched missing entries before campaigning, because no other replica could be
    /// elected.
    LogPulled,
    /// A candidate tried to fetch entries that its peer had already evicted.
    CatchingUpBehind,
    /// A prospective leader fetched a history that was better than its own.
    HistoryPulled,
    /// A quorum accepted a new leader's history.
    HistoryAccepted,
    /// A leader told a follower to campaign as part of a leadership transfer.
    TransferRequested,
    /// A leader abandoned a leadership transfer and resumed accepting proposals.
    TransferAbandoned,
    /// A leader received a response from a follower that had become non-voting.
    NonVotingHeard,
    /// A leader committed an entry before syncing it to its own disk.
    CommitWithoutOwnDisk,
    /// A read waited for a new leader to commit its first entry.
    ReadWaitedForBarrier,
    /// A message was held back until the write that it depends on was durable.
    MessageGated,
    /// Recovery truncated a torn write at the end of the log.
    TornTail,
    /// Recovery found stale bytes after the end of the log.
    StaleTail,
    /// The log rolled over to a new segment.
    SegmentOpened,
    /// The start of the log advanced past segments that were no longer needed.
    SegmentRetired,
    /// A retired segment file was reused for the next segment.
    SegmentReused,
    /// Uncommitted entries were copied to the end of the log.
    UncommittedMoved,
    /// A data key rotation completed.
    KeyRotated,
    /// The disk had no space for a log segment.
    SegmentNoSpace,
    /// A checkpoint waited for the local log to be synced up to its index.
    CheckpointWaited,
    /// A checkpoint reused a chunk of large values from the previous checkpoint.
    ValuesKept,
    /// A checkpoint moved large values out of an existing chunk.
    ValuesMoved,
    /// Applying an entry waited for large values to be read from disk.
    EntryAwaitedValues,
    /// A response waited for large values to be read from disk.
    ResponseAwaitedValues,
    /// Watch events waited for large values to be read from disk.
    EventsAwaitedValues,
    /// One copy of a chunk of large values was rewritten from the other copy.
    ValueCopyWritten,
    /// A rebuild verified its new shards and retired the old ones.
    RebuildSwitched,
    /// A new shard ignored a delayed page from an earlier round of an online rebuild.
    RebuildIgnoredLatePage,
    /// A watch continued on a new shard after an online rebuild.
    WatchSurvivedRebuild,
    /// A value that could not be read locally was fetched from a peer.
    ValueRepairedByPeer,
    /// The disk had no space for a checkpoint.
    CheckpointNoSpace,
    /// The disk had no space for a checkpoint from another node.
    FetchNoSpace,
    /// The disk reserve was released for work that frees space.
    ReserveReleased,
    /// A replica deleted its older checkpoint to free space for a smaller one.
    FallbackGivenUp,
    /// A follower dropped incoming entries to preserve the space that it needs to recover from a
    /// full disk.
    EntriesRejected,
    /// A node discarded a replica to free space for a smaller copy of it.
    ReplicaDiscarded,
    /// A node rejected a shard copy that would not fit on its disk.
    CopyRejected,
    /// A full disk had free space again.
    DiskSpaceFreed,
    /// An idle lane wrote its durable watermark.
    WatermarkWritten,
    /// A follower forwarded a write to its leader.
    Forwarded,
    /// A forwarded write was retried because it had not been proposed.
    WriteRetried,
    /// A request waited because no leader was known.
    RequestAwaitedLeader,
    /// A request ended with an unknown outcome because the leader changed.
    OutcomeUnknown,
    /// A lagging watch read from the history to catch up.
    WatchCaughtUp,
    /// A watch requested revisions that had been compacted.
    WatchCompacted,
    /// A watch received a progress notification.
    ProgressNotified,
    /// A lease expired.
    LeaseExpired,
    /// A leader renewed a lease.
    LeaseRenewed,
    /// A renewal arrived after the lease's expiry was proposed.
    LeaseEnding,
    /// A key was attached to a lease that is stored in another shard.
    RemoteLeaseAttached,
    /// A lease ended, and its keys in another shard were deleted.
    RemoteLeaseEnded,
    /// A member was removed after its shards had moved.
    RemovedAfterDrain,
    /// A group replaced one voter with another in a single membership change.
    VoterReplaced,
    /// The cluster removed a dead member automatically.
    DeadMemberRemoved,
    /// A watch received changes from a replica on another node.
    WatchRelayed,
    /// A shard's leader had older cluster metadata than its predecessor.
    StaleMetadataIgnored,
    /// History was compacted.
    HistoryCompacted,
    /// History was compacted automatically because it used too much space.
    HistoryCompactedForSpace,
    /// The sweep after a compaction was spread over several turns.
    SweepSliced,
    /// An alarm was raised.
    AlarmRaised,
    /// A duplicate command got its cached response and was not applied again.
    SequenceRepeated,
    /// An idempotent write was not proposed again, because it was already in the leader's log.
    WriteInLog,
    /// Leadership was transferred on request.
    LeadershipMoved,
    /// A node discovered that the cluster knew it with a different disk.
    DiskLost,
    /// A checkpoint was written.
    CheckpointMade,
    /// A lagging node was offered a checkpoint.
    CheckpointOffered,
    /// A checkpoint from another node was installed.
    CheckpointInstalled,
    /// A node started from its older checkpoint because the latest one was damaged.
    CheckpointFellBack,
    /// A node quarantined its damaged log.
    LogQuarantined,
    /// A node that had lost part of its log was repaired from its peers.
    RepairedFromPeers,
    /// A checkpoint chunk was requested again.
    ChunkRequestedAgain,
    /// A fetched chunk turned out to be damaged when the state was built from it.
    FetchedChunkDamaged,
    /// A leader tried to transfer leadership because its disk had fallen too far behind.
    DiskBehind,
    /// A request was served by another node because the local replica of `default` was installing a
    /// checkpoint.
    DefaultElsewhere,
    /// A node received a duplicate of a remote request that must not be executed twice.
    RemoteRequestTwice,
    /// A read at a weak consistency level waited for its replica to catch up.
    WeakReadWaited,
    /// A read fell back to the next consistency level in its list.
    LevelGivenUp,
    /// A node crashed after installing a checkpoint but before recording it in the log.
    LogVoidAtBoot,
    /// A new Multi-Paxos leader filled a slot with a no-op because no acceptor in its quorum had an
    /// entry there.
    HoleFilled,
    /// A new Multi-Paxos leader re-proposed an entry that was accepted under a lower ballot.
    EntryInherited,
    /// A new Multi-Paxos leader discarded a stale entry that an intervening leader had not seen.
    LateEntryLeftOut,
    /// An acceptor re-accepted an entry that it already had, under a higher ballot.
    AcceptedAgain,
    /// A new Multi-Paxos leader learned from a promise that more entries were chosen.
    ChosenInherited,
    /// A promise was split across several messages.
    PromiseInParts,
    /// An acceptor accepted a slot while an earlier slot was still empty.
    AcceptedBeyondGap,
    /// A slot was chosen by a quorum in which an acceptor was missing an earlier slot.
    ChosenAcrossGap,
    /// A batch of pipelined writes was rejected, so the writes were run individually.
    BatchSplit,
    /// A read on an ordered connection was repeated because later changes had overtaken it.
    OvertakenReadRepeated,
    /// An expensive read ran on a snapshot.
    ReadOnSnapshot,
    /// An expensive read waited for a free job slot, and was served from a later state.
    ExpensiveReadWaited,
    /// A background job encoded the response to a read that another node had forwarded.
    RoutedReadOnSnapshot,
    /// A watch event waited for a read on an ordered connection to finish.
    EventAwaitedRead,
    /// Output on an ordered connection was held back until the session was confirmed.
    OutputHeld,
    /// A ZooKeeper session moved to another connection.
    SessionMoved,
    /// A ZooKeeper session ended while it had ephemeral znodes.
    EphemeralsDeleted,
    /// An operation in a `multi` failed, and the transaction was rolled back.
    MultiUndone,
    /// A Consul session ended while it held a lock.
    LockLostWithSession,
/// An agent was unresponsive for so long that the servers ended its sessions.
AgentFailed,
    /// An agent reported a different boot ID from the one on record.
    HostRebooted,
/// An unresponsive agent was kept in the catalog because more than half of all agents were
/// unresponsive.
MostAgentsUnheard,
    /// An attempt to acquire a lock was rejected because of the lock delay.
    LockDelayed,
}

static HITS: [AtomicU64; Mark::ALL.len()] = [const { AtomicU64::new(0) }; Mark::ALL.len()];

impl Mark {
    /// Records that this code path was reached.
    pub fn hit(self) {
        if let Some(count) = HITS.get(self as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns how many times this code path has been reached in this process.
    #[must_use]
    pub fn count(self) -> u64 {
        HITS.get(self as usize).map_or(0, |count| count.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::Mark;

    #[test]
    fn reaching_a_mark_increments_its_counter() {
        let before = Mark::TornTail.count();
        sometimes!(TornTail);
        assert!(Mark::TornTail.count() > before);
    }

    #[test]
    #[should_panic(expected = "invariant I1 broken: term 4 has two leaders")]
    fn a_broken_invariant_panics_with_its_name() {
        invariant!(I1, 1 + 1 == 3, "term {} has two leaders", 4);
    }
}
