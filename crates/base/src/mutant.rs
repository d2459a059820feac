//! Small deliberate bugs, to prove that the checkers can see.
//!
//! `mutant!(AckBeforeSync, right, wrong)` is `right` in every build but the
//! one that `cargo xtask mutants` makes (feature `mutants` of this crate,
//! which nothing else may turn on); there the harness picks one at run time.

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
        /// The deliberate bugs. Each must be caught by some seed.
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
    /// A write counts as durable when it is handed to the disk, not when it is synced.
    AckBeforeSync,
    /// A vote leaves before it is on disk.
    VoteBeforeSync,
    /// A leader commits an entry of an earlier term by counting copies (Raft, figure 8).
    CommitEarlierTerm,
    /// A promise is written without the vote that it is about.
    VoteNotWritten,
    /// A vote that was given is given again to whoever asks.
    VoteTwice,
    /// A follower whose promise is being written is not heard: a new leader gives up.
    SilentWhileWriting,
    /// Who stands and who votes writes the next promise while the last one is on its way to the
    /// disk: where syncs are slow no election ends.
    PromisesPileUp,
    /// A replica begins an election while a candidate writes its vote to a slow disk.
    CandidateOvertaken,
    /// A leader whose disk hangs keeps its place though nothing is committed any more.
    StalledLeaderStays,
    /// A replica waits for the checkpoint of a node whose disk hangs, though another node offers one.
    StalledSourceKept,
    /// A leader takes no writes while it waits for a successor whose disk hangs.
    HungHeirAwaited,
    /// A vote is given to a log that lacks entries.
    VoteIgnoresLog,
    /// A vote that a leader asked for is given to a log that lacks entries.
    TransferIgnoresLog,
    /// A pre-vote raises the term of who is asked.
    PreVoteRaisesTerm,
    /// A log is pulled in the term that its owner is in.
    PullKeepsTerm,
    /// What was pulled is confirmed to the leader whose it is.
    CatchingUpConfirms,
    /// Entries are cut for a log that ends in an earlier term.
    PullCutsNewer,
    /// A vote of a term that is over counts in the next.
    StaleVoteCounts,
    /// A follower confirms entries that its disk does not have.
    AppendAckBeforeSync,
    /// What follows a message's entries is cut, though it agrees.
    AppendCutsWhatFollows,
    /// A leader counts its own copy before its disk has it.
    OwnDiskCountsEarly,
    /// What a rewritten log had on disk counts as the new one's.
    DurableNotTakenBack,
    /// A round of leadership is answered by the answers to the one before.
    RoundUsedTwice,
    /// A new leader answers reads before it knows what is committed.
    ReadBeforeOpening,
    /// A checkpoint that the log does not contain leaves the log as it is.
    RestoreKeepsLog,
    /// What a crash left of a log that a checkpoint replaced is not made void.
    RestoreForgetsStale,
    /// A log in memory begins behind its newest checkpoint.
    TrimBeyondCheckpoint,
    /// A leader counts the answers of a replica that lost its promises.
    NonVotingCounts,
    /// A replica that lost its promises votes.
    NonVotingVotes,
    /// A node whose log lost something is not known to be non-voting.
    HealingUnmarked,
    /// A start does not look at the durable position, and takes a log that lost its end for a torn write.
    DurablePositionIgnored,
    /// A follower that lacks entries which it has acknowledged goes on as a voter, and never catches up.
    RollbackIgnored,
    /// A replica goes on with peers that have committed other entries than it has.
    ContradictionIgnored,
    /// A replica that lost part of its log counts as soon as it knows a leader.
    WholeWithoutLog,
    /// A replica that lost part of its log counts in a term older than its promises.
    WholeInOldTerm,
    /// A watch loses its place when a checkpoint is taken over.
    WatchSkipsInstall,
    /// Watches read only the service's history, so a compaction cancels those that are caught up.
    CompactionOvertakesWatch,
    /// A transaction may read any amount.
    TxnUnbounded,
    /// A replica on which nobody waits for a large response caches a shortened one.
    CutResponseCached,
    /// A checkpoint says that it holds one entry more than it does.
    CheckpointPlaceAhead,
    /// A checkpoint is current before its last chunk is on disk.
    ManifestBeforeChunks,
    /// A checkpoint is made of what the log on the same disk does not hold yet: the leader's
    /// majority was faster, and after a crash an entry seems lost, or a promise.
    CheckpointBeforeLog,
    /// The log goes as soon as the newest checkpoint holds it.
    LogReleasedToNewest,
    /// A snapshot holds nothing of the numbers under which clients asked.
    SnapshotWithoutSequences,
    /// A state that is made of chunks does not know which keys hang on a lease.
    LeaseKeysNotThawed,
    /// A promise goes with the segment that it was written in.
    FloorForgetsPromise,
    /// The file that says where the log begins names every shard that ever was, until it cannot be written.
    FloorKeepsDeleted,
    /// A checkpoint is taken over, and the state stays as it was.
    InstallKeepsMachine,
    /// A read is answered without asking whether this node still leads.
    ReadWithoutQuorum,
    /// A renewal is acknowledged without asking whether this node still leads.
    RenewedWithoutQuorum,
    /// A lease is renewed though its end is proposed.
    RenewedWhileEnding,
    /// The end of a lease ends the one that was granted anew under its id as well.
    ExpiresAnother,
    /// A new leader counts a lease from its grant, not from its own beginning.
    LeaseNotExtended,
    /// A leader says that it did not propose what it did propose for another node.
    ProposedAndDenied,
    /// A compaction forgets the revision at which history should begin.
    CompactedRevisionLost,
    /// A retry under the same number is done again.
    SequenceForgotten,
    /// History may take all the room that there is.
    CrowdNotSeen,
    /// A watch hears that it was told everything when it was not.
    ProgressTooEarly,
    /// A read in a transaction does not see what the transaction wrote before it
    /// (etcd issue 14490, of whose revision such an answer is). Breaks P2.
    TxnReadsBefore,
    /// A put that keeps the pair's lease takes the key off it (etcd's `ignore_lease`):
    /// the key outlives its owner. Breaks P2 and P5.
    KeptLeaseLost,
    /// A compaction sweeps a deletion that stands at its own revision (etcd issue
    /// 18089): who takes the state over never tells of it. Breaks P4.
    DeletionSweptTooFar,
    /// The revision right below a compaction is still answered, with what the sweep
    /// has left of it (Kubernetes pages through such reads). Breaks P2.
    CompactedIsRead,
    /// The count of a range stops one behind the limit (etcd issue 6145). Breaks P2.
    CountStopsAtLimit,
    /// History that was made of chunks knows no pair before its changes (etcd issue
    /// 10681, without a compaction). Breaks P4.
    PreviousNotThawed,
    /// A refusal is not remembered under its number: the client who goes on is told of
    /// a gap, and a late copy is done after it was refused (Raft, dissertation 6.3).
    /// Breaks P3.
    RefusalNotRemembered,
    /// The newest of the forwarded commands that came in order is let in once more
    /// (raft-rs and etcd forward proposals without a number). Breaks P3.
    ForwardTakenTwice,
    /// Who waits at an index is answered by whatever is applied there (copycat issue
    /// 265, seen from the client): a write that is gone is acknowledged. Breaks P1.
    AnsweredByPlaceAlone,
    /// A write of which a lost leader said nothing goes to the next one as well (blind
    /// retries; FoundationDB's unknown result). Breaks P3.
    DoubtTriedAgain,
    /// A write that a lost leader got into the log goes to the next one as well. Breaks P3.
    LogNotSearched,
    /// What was forwarded over a connection that was replaced is not sent again.
    LostWriteNotSentAgain,
    /// Nobody is told that the answers to it may be lost with a connection.
    LostAnswersNotTold,
    /// A connection that is open and dead, as behind a firewall that has forgotten it, is left as it is.
    DeadConnectionKept,
    /// A peer that is heard and says that it hears nothing is left alone: the connections to it are dead.
    DeafPeerNotDialled,
    /// A connection that was only late is replaced too, and what it carries is lost.
    LivingConnectionReplaced,
    /// A read is answered as soon as its index is known, not when it is applied (the
    /// wait in etcd's `linearizableReadLoop`). Breaks P2.
    ReadNotApplied,
    /// A node that starts serves its own state at once, though it was further before it
    /// stopped (etcd members serve nobody before they applied an entry of their own).
    /// Breaks P2.
    WeakReadForgets,
    /// A watch that was without room goes on with what is new (etcd issue 17529).
    /// Breaks P4.
    SlowWatchSkips,
    /// A renewal asks the leader's count and not the state: a revoked lease is renewed
    /// (etcd pull request 20590). Breaks P5.
    RenewedAfterRevoke,
    /// A directory that was made of its chunk knows no disk's life: who lost its disk
    /// is taken for whom it was (NATS issue 7567). Breaks P1.
    LivesNotThawed,
    /// What is missing below the witness is cut like a torn end (etcd issue 6191 and
    /// Protocol-Aware Recovery, FAST'18). Breaks P1 and P6.
    DamageTakenForTornWrite,
    /// A record vouches for those before it in its own write (etcd issue 11488): what a
    /// power loss tore is called damage, and the node stays down. Breaks P1 and P7.
    TornWriteTakenForDamage,
    /// What a process that died left in the page cache counts as durable when the next
    /// one reads it (`PostgreSQL`'s fsync, 2018; ATC'20). Breaks P1.
    PageCacheBelieved,
    /// Clearing up behind a checkpoint takes the chunks of the other one too
    /// (`ZooKeeper`'s purge of snapshots in use, Keeper issue 60537). Breaks P6.
    LeftoversOfBoth,
    /// A heartbeat tells everybody all that is chosen, agreed or not (tinykv issue 191).
    /// Breaks P1 and P2.
    HeartbeatCommitsAll,
    /// Entries that were lost with their connection are never sent again (a paused peer of
    /// etcd's raft). Breaks P7.
    LostEntriesNotMissed,
    /// What was lost and nobody noticed is never asked for. Breaks P7.
    SilentLossNotMissed,
    /// Entries that were not answered for some heartbeats are taken for lost and sent again: on a
    /// slow link behind their own copies, until nothing else gets through.
    LateTakenForLost,
    /// A connection that can take no more is given entries all the same.
    RoomNotHeeded,
    /// A leader says that an entry is chosen, and a follower takes any entry at its index for
    /// that one (tinykv issue 191). Breaks P1 and P2.
    CommitOfAnyEntry,
    /// A leader that no majority answers goes on leading those who hear it (Cloudflare,
    /// 2020-11-02; hashicorp/raft issue 503). Breaks P7.
    LeadsUnheard,
    /// A follower takes for chosen what stands behind the message's entries (copycat
    /// issue 265, `ScyllaDB` issue 9965). Breaks P1 and P2.
    CommitBeyondMessage,
    /// What a transaction may take is what its first branch may (etcd issue 14352, of
    /// what a request is thought to take). Breaks P9.
    QuotaForgetsElse,
    /// A checkpoint that keeps the log voids what older segments hold of it: they go
    /// while they are needed (Keeper issue 112101). Breaks P1.
    RestoreVoidsKept,
    /// Leadership that nobody takes over is offered for ever, and nothing is proposed
    /// meanwhile (openraft issue 2088). Breaks P7.
    TransferForEver,
    /// A leader that hands over gives up after a fixed time, however slow the disk of the next
    /// one is: that is elected nevertheless, over writes that it does not have.
    TransferUnmeasured,
    /// A ballot is asked for before its owner's promise is on disk.
    PrepareBeforeSync,
    /// A promise leaves before it is on disk.
    PromiseBeforeSync,
    /// A new leader takes over with the promises of less than a majority.
    PromisesOfAMinority,
    /// Of what was accepted at a place, the lowest ballot counts.
    LowestBallotWins,
    /// What a leader that stood still proposed behind the back of a later one is proposed again.
    LateEntryKept,
    /// That an entry is accepted once more is not written down.
    AgainNotWritten,
    /// What is inherited counts as proposed by the new leader.
    InheritedAsNew,
    /// An acceptor confirms what its disk does not have.
    AcceptedBeforeSync,
    /// What a leader says is chosen is believed of places accepted under other ballots.
    CommitOfAnyBallot,
    /// One part of a promise is taken for all of it (`ZooKeeper` issue 2845: half a
    /// history is a history).
    PromisePartForAll,
    /// An acceptor has one ballot for what it promised and what it accepted (`EPaxos`, in
    /// its specification and its code).
    AcceptedAsPromised,
    /// A new leader asks the others what they accepted, and not itself.
    OwnPlacesForgotten,
    /// What others know to be chosen is believed of what stands here (copycat issue 265).
    ChosenAsItStands,
    /// What was held under one ballot is held under the next (Keeper issue 102629: how
    /// far a log is on disk is not taken back when it is written anew).
    HeldUnderTheNext,
    /// A promise is written without the ballot that it is about (Keeper issue 111454: a
    /// node starts again without its vote).
    PaxosPromiseNotWritten,
    /// What is accepted beyond a gap confirms the gap as well (`ZooKeeper` issue 4925).
    GapConfirmed,
    /// Zab's leader counts its own acceptance of the history before its disk has it.
    ZabOwnSyncEarly,
    /// A promise of an epoch is not in the record that is about it.
    ZabPromiseNotWritten,
    /// ACKEPOCH leaves before the promise is on disk.
    ZabAckEpochBeforeSync,
    /// An epoch that was promised to one is promised to another who claims it too.
    ZabEqualEpochTwice,
    /// The longest log is taken for the best, whatever epoch it was accepted in.
    ZabLongestWins,
    /// A new leader begins with its own log, whatever others have.
    ZabLeadsWithoutHistory,
    /// What follows the leader's history is not cut.
    ZabNoTrunc,
    /// NEWLEADER is accepted before the history is there (`ZooKeeper` issues 3911, 4643).
    ZabAcceptsBeforeLog,
    /// NEWLEADER is acknowledged before that is on disk (`ZooKeeper` issue 4646).
    ZabAckNewLeaderEarly,
    /// A leader serves before a quorum has accepted its history (`ZooKeeper` issue 4394).
    ZabServesUnaccepted,
    /// Who promised an epoch says that its log is in sync, whatever it holds.
    ZabPongUnsynced,
    /// A proposal is acknowledged before it is on disk.
    ZabAckBeforeSync,
    /// The end that stands for "no end" is taken for a key, and the range is empty (a
    /// convention of etcd's that every API must know). Breaks P2.
    NoEndIsAKey,
    /// A write whose leader is gone is refused in the words for one that never began:
    /// who believes it and asks again writes twice (etcd issue 18424). Breaks P3.
    DoubtToldAsRefusal,
    /// A watch is said to be there from the newest revision that its member knows of,
    /// not from its own: what is between is told to nobody (what etcd issue 20243 wants
    /// tested). Breaks P4.
    CreatedElsewhere,
    /// A node that holds a shard again is heard as if it had never left: what its first replica
    /// confirmed counts for the empty one.
    OldReplicaHeard,
    /// A node does what an earlier process of it was asked, and may have done.
    EarlierProcessIgnored,
    /// A node that holds a shard again has forgotten for whom it voted when it held it first.
    OldPromiseForgotten,
    /// A replica goes as soon as the directory wants others, whether they have the shard or not.
    ReplicaGoesEarly,
    /// A word that a shard has got where it should be, which was long on its way, ends a later move.
    SettledByOldWord,
    /// A node that left a group and came back votes as the one that it was.
    AnotherVotes,
    /// A proposer counts the promises of those who take part by what it was just told, and were not asked.
    StrangersPromise,
    /// A replica that begins anew takes the vote of what its node was before for its own.
    FormerVotes,
    /// Whoever leads a shard has it held by those of whom it has read, whatever others have read since.
    FollowsOldWord,
    /// The leader of a shard that is to go says that the others go on without it, before they know.
    LeavesBeforeOthersKnow,
    /// A node founds a shard as soon as it starts, by a directory that is older than what it did last.
    FoundsByOldWord,
    /// A deleted keyspace is made anew while nodes that have not heard of it answer for the old one.
    NameReusedAtOnce,
    /// A node may leave the cluster that holds the last copy of a shard.
    LastCopyLeaves,
    /// A member that lives is removed before others have its shards.
    CopiesDroppedFirst,
    /// A shard loses a replica while the one that is to take its place has not started yet.
    CopyDroppedUnstarted,
    /// A leadership is handed over to somebody of whom nothing has been heard for long, and no write is taken meanwhile.
    SilentHeir,
    /// An election whose promises come in parts gets no more time for them.
    PartsGiveNoTime,
    /// An acceptor begins an election while its large promise is still on the link to a live proposer.
    LargePromiseOvertaken,
    /// A leader hands over as soon as more waits for its disk than it takes at once.
    BurstEndsLeadership,
    /// A leader rests as soon as it is calm itself, whatever its followers lack.
    RestsBeforeOthers,
    /// What a caller may have lost the right to is done all the same.
    OldRightsApplied,
    /// A lease ends with keys that were put on it after the caller's rights were checked.
    LeaseKeysNotCompared,
    /// Whoever takes a right away is answered before the shards know.
    RevokedBeforeFence,
    /// A node reads old rights for as long as it is cut off.
    OldRightsBelieved,
    /// A node takes a heartbeat of the leader as proof that its copy of the users is current.
    HeartbeatConfirmsRights,
    /// A watch goes on after its owner has lost the right.
    WatchKeepsRights,
    /// A node that knows of no users concludes that there are none, and the metadata group does not check again.
    NoUsersAssumed,
    /// A node authorizes requests with a copy of the users that it has lost or never had.
    EmptyCopyBelieved,
    /// All users share one set of write numbers.
    NumbersShared,
    /// Of a transaction only the branch for the case that all comparisons hold is checked.
    ElseBranchNotChecked,
    /// Of the time that a replica rested not even the silence of its leader has passed.
    SilenceSleptThrough,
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
