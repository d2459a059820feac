//! Defines invariant assertions and coverage marks.
//!
//! `invariant!` stays enabled in release builds, because a crash does less harm than a wrong result. `sometimes!`
//! counts visits to a rare code path, so that tests can prove that they reached it.

use core::sync::atomic::{AtomicU64, Ordering};

/// Panics if our own computation broke rule `$name` of docs/internals/invariants.md. Never use it on input from a peer, a
/// client or a disk.
#[macro_export]
macro_rules! invariant {
    ($name:ident, $holds:expr) => {
        assert!($holds, concat!("invariant ", stringify!($name), " broken: ", stringify!($holds)))
    };
    ($name:ident, $holds:expr, $($message:tt)+) => {
        assert!($holds, "invariant {} broken: {}", stringify!($name), format_args!($($message)+))
    };
}

/// Counts a visit to a code path that test runs must reach: `sometimes!(TornTail)`.
#[macro_export]
macro_rules! sometimes {
    ($mark:ident) => {
        $crate::check::Mark::$mark.hit()
    };
}

macro_rules! marks {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// The code paths that a swarm of simulated runs must reach.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(usize)]
        pub enum Mark {
            $($(#[$doc])* $name,)+
        }

        impl Mark {
            /// Every mark, in order.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

marks! {
    /// A candidate won an election.
    ElectionWon,
    /// A pre-vote was refused because a leader is alive.
    PreVoteRefused,
    /// A leader stepped down because it heard no quorum.
    QuorumLost,
    /// A follower cut entries that conflicted with its leader's.
    LogTruncated,
    /// An append was rejected and the leader went back by a hint.
    AppendRejected,
    /// A follower needs entries that its leader's log does not hold any more.
    FollowerBehind,
    /// An in-memory log dropped entries that a checkpoint covers.
    LogTrimmed,
    /// A follower that was receiving a checkpoint pinned too much of the log.
    PinAbandoned,
    /// A checkpoint was restored over a log that matches its position.
    RestoreKeptLog,
    /// A checkpoint replaced a log that ends before its position or conflicts there.
    RestoreVoidedLog,
    /// The election coordinator let a replica campaign.
    CampaignGranted,
    /// An idle group quiesced.
    Quiesced,
    /// A quiesced replica woke.
    Woken,
    /// A leader announced that it stepped down.
    StepDownAnnounced,
    /// No other replica was electable, so one caught up its log before campaigning.
    LogPulled,
    /// The entries needed to catch up were only in the other replica's checkpoint.
    CatchingUpBehind,
    /// A prospective leader fetched a history that was better than its own.
    HistoryPulled,
    /// A quorum accepted the history of a new leader.
    HistoryAccepted,
    /// A leader asked a follower to campaign, to transfer leadership.
    TransferRequested,
    /// A leader aborted a leadership transfer and accepts proposals again.
    TransferAbandoned,
    /// A leader was answered by a replica that is non-voting now.
    NonVotingHeard,
    /// The leader committed an entry that its own disk did not have yet.
    CommitWithoutOwnDisk,
    /// A read waited for the first commit of its leader's term.
    ReadWaitedForBarrier,
    /// A message waited for its write to become durable.
    MessageGated,
    /// Recovery cut a torn tail.
    TornTail,
    /// Recovery found stale bytes after the end of the log.
    StaleTail,
    /// The log went on in a new segment.
    SegmentOpened,
    /// The log start advanced past segments that are no longer needed.
    SegmentRetired,
    /// A retired file was reused as the next segment.
    SegmentReused,
    /// Uncommitted entries were copied to the end of the log.
    UncommittedMoved,
    /// A rotation of the data key has ended.
    KeyRotated,
    /// The disk had no space for a log segment.
    SegmentNoSpace,
    /// A checkpoint waited for the log on its own disk, which was behind.
    CheckpointWaited,
    /// A checkpoint kept a chunk of large values from the one that it replaces.
    ValuesKept,
    /// A checkpoint moved the values of a chunk.
    ValuesMoved,
    /// An entry waited for large values to be read.
    EntryAwaitedValues,
    /// A response waited for them.
    ResponseAwaitedValues,
    /// Watch events waited for them.
    EventsAwaitedValues,
    /// A copy of a chunk of values was written from the other one.
    ValueCopyWritten,
    /// The new shards of a rebuild were verified, and the old ones retired.
    RebuildSwitched,
    /// A peer supplied a value that could not be read.
    ValueRepairedByPeer,
    /// The disk had no space for a checkpoint.
    CheckpointNoSpace,
    /// The disk had no space for a fetched checkpoint.
    FetchNoSpace,
    /// The reserve was removed for work that frees space.
    ReserveReleased,
    /// A replica gave up its older checkpoint to make room for a smaller one.
    FallbackGivenUp,
    /// A follower dropped entries, to keep the space that it needs to free its disk.
    EntriesRefused,
    /// A node discarded a replica, to make room for a smaller copy of it.
    ReplicaDiscarded,
    /// A node refused a copy that would not fit on its disk.
    CopyRefused,
    /// A full disk has free space again.
    DiskSpaceFreed,
    /// An idle lane wrote its durable watermark.
    WatermarkWritten,
    /// A follower forwarded a write to its leader.
    Forwarded,
    /// A forwarded write that was not proposed was tried again.
    WriteRetried,
    /// A request waited because no leader was known.
    RequestAwaitedLeader,
    /// A request ended with an unknown outcome because leadership moved.
    OutcomeUnknown,
    /// A watch that was behind read history to catch up.
    WatchCaughtUp,
    /// A watch wanted history that was compacted.
    WatchCompacted,
    /// A watch received a progress notification.
    ProgressNotified,
    /// A lease expired.
    LeaseExpired,
    /// A leader renewed a lease.
    LeaseRenewed,
    /// A renewal arrived after the lease's expiry was proposed.
    LeaseEnding,
    /// A key is attached to a lease of another shard.
    RemoteLeaseAttached,
    /// A lease ended, and its keys in another shard were deleted.
    RemoteLeaseEnded,
    /// A member was removed after its shards had moved.
    RemovedAfterDrain,
    /// A group replaced one voter by another in one step.
    VoterReplaced,
    /// The cluster removed a dead member by itself.
    DeadMemberRemoved,
    /// A watch got changes from a replica on another node.
    WatchRelayed,
    /// A shard's leader had older cluster metadata than its predecessor.
    StaleMetadataIgnored,
    /// History was compacted.
    HistoryCompacted,
    /// History was compacted because it used too much space.
    HistoryCompactedForSpace,
    /// A compaction was swept in more than one turn.
    SweepSliced,
    /// An alarm was raised.
    AlarmRaised,
    /// A duplicate command got its cached response and was not applied again.
    SequenceRepeated,
    /// A numbered command was not proposed again because the leader's log held it.
    WriteInLog,
    /// Leadership was transferred on request.
    LeadershipMoved,
    /// A node learned that it had another disk before.
    DiskLost,
    /// A checkpoint was made.
    CheckpointMade,
    /// A node that was behind was offered a checkpoint.
    CheckpointOffered,
    /// A checkpoint from another node was installed.
    CheckpointInstalled,
    /// A node started from the older checkpoint because the newest was damaged.
    CheckpointFellBack,
    /// A node set its damaged log aside.
    LogQuarantined,
    /// A node that had lost part of its log was repaired.
    RepairedFromPeers,
    /// A chunk was asked for a second time.
    ChunkRequestedAgain,
    /// A chunk that was fetched was damaged when the state was built from it.
    FetchedChunkDamaged,
    /// A leader's disk lagged so far that the leader tried to give up leadership.
    DiskBehind,
    /// Another node served a request because the local replica of `default` was installing a checkpoint.
    DefaultElsewhere,
    /// A remote request that must not be done twice came twice.
    RemoteRequestTwice,
    /// A read of a weak consistency level waited for its replica.
    WeakReadWaited,
    /// A read gave up one consistency level for the next of its list.
    LevelGivenUp,
    /// A crash occurred between installing a checkpoint and recording it in the log.
    LogVoidAtBoot,
    /// A slot in which no acceptor of a quorum had accepted a value was filled with a no-op.
    HoleFilled,
    /// A new leader proposed again what was accepted under a lower ballot.
    EntryInherited,
    /// A new leader omitted an earlier leader's entry that an intervening leader had not seen.
    LateEntryLeftOut,
    /// An acceptor accepted once more what it had, under a higher ballot.
    AcceptedAgain,
    /// A new leader learned from another that something is chosen.
    ChosenInherited,
    /// A promise came in more than one part.
    PromiseInParts,
    /// An acceptor accepted a slot while it lacked the previous one.
    AcceptedBeyondGap,
    /// A slot was chosen although one of its acceptors lacked an earlier slot.
    ChosenAcrossGap,
    /// A batch of pipelined writes was refused, and they ran one by one.
    BatchSplit,
    /// A read of an ordered connection was repeated, because changes had overtaken it.
    OvertakenReadRepeated,
    /// A costly read ran on a snapshot.
    ReadOnSnapshot,
    /// A costly read waited for a job, and got a later state.
    CostlyReadWaited,
    /// A job encoded the response to the read of another node.
    RoutedReadOnSnapshot,
    /// A change waited for the read of an ordered connection.
    EventAwaitedRead,
    /// An output of an ordered connection waited until its session was confirmed.
    OutputHeld,
    /// Another connection took up a ZooKeeper session.
    SessionMoved,
    /// A ZooKeeper session ended while it had ephemeral znodes.
    EphemeralsDeleted,
    /// An operation of a `multi` failed, and the transaction was undone.
    MultiUndone,
    /// A Consul session ended while it held a lock.
    LockLostWithSession,
/// The servers have not heard an agent for so long that its sessions ended.
AgentFailed,
    /// An agent reported a boot ID that differs from the recorded one.
    HostRebooted,
/// An agent stayed in the catalog because the servers heard less than half of all.
MostAgentsUnheard,
    /// A lock was refused during its lock delay.
    LockDelayed,
}

static HITS: [AtomicU64; Mark::ALL.len()] = [const { AtomicU64::new(0) }; Mark::ALL.len()];

impl Mark {
    /// Counts one visit.
    pub fn hit(self) {
        if let Some(count) = HITS.get(self as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Visits in this process so far.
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
    #[should_panic(expected = "invariant I1 broken: two leaders in 4")]
    fn a_broken_invariant_panics_with_its_name() {
        invariant!(I1, 1 + 1 == 3, "two leaders in {}", 4);
    }
}
