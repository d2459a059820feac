//! Counts the events of a run, by kind.

use core::fmt;
use core::ops::AddAssign;

/// The minimum number of requests per swarm run. A shorter run tests too little.
pub const OPERATIONS_MIN: u64 = 1_000;

/// The minimum number of faults per swarm run.
pub const FAULTS_MIN: u64 = 10;

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident $label:literal,)+) => {
        /// How often each kind of thing happened.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct Counts {
            $($(#[$doc])* pub $name: u64,)+
        }

        impl Counts {
            /// Requests whose outcomes were checked.
            #[must_use]
            pub const fn operations(&self) -> u64 {
                self.ok + self.failed + self.unknown
            }

            /// Every counter with its display name.
            #[must_use]
            pub const fn all(&self) -> [(&'static str, u64); [$($label),+].len()] {
                [$(($label, self.$name)),+]
            }
        }

        impl AddAssign for Counts {
            fn add_assign(&mut self, other: Self) {
                $(self.$name += other.$name;)+
            }
        }
    };
}

counts! {
    /// Turns of lanes.
    turns "turns",
    /// Events that lanes were stepped with.
    steps "node steps",
    /// Frames sent.
    frames "frames",
    /// Frames that were lost, by chance or by a cut.
    lost "frames lost",
    /// Frames that arrived twice.
    twice "frames duplicated",
    /// Frames that arrived out of order.
    reordered "frames reordered",
    /// Frames that a cut held back and delivered later.
    held "frames held",
    /// Corrupted frames that failed the checksum and closed their connection.
    corrupted "frames corrupted",
    /// Frames dropped because a send queue was full.
    no_capacity "frames dropped by full queues",
    /// Connections that ended while both nodes ran.
    ended "connections ended",
    /// Silent connections that a node had replaced.
    replaced "connections replaced",
    /// Lanes that stopped because a disk operation failed.
    halts "lanes stopped",
    /// Disk operations.
    disk_ops "disk operations",
    /// Background jobs: checkpoints, chunks, log files.
    jobs "jobs",
    /// Crashes that left the page cache.
    kills "kills",
    /// Crashes that lost the page cache.
    power_losses "power losses",
    /// Crashes in the middle of a turn's actions.
    mid_turn "crashes in a turn",
    /// Crashes in the middle of a disk operation.
    in_sync "crashes in a sync",
    /// Crashes between writing a checkpoint and recording it in the log.
    in_checkpoint_switch "crashes at a checkpoint",
    /// Crashes while a node read its log back.
    in_recovery "crashes in recovery",
    /// Crashes of all nodes at once.
    blackouts "crashes of all nodes",
    /// Starts after a crash.
    restarts "restarts",
    /// Starts after a loss of power that took the last writes wholly.
    lost_tails "lost tails",
    /// Starts after a loss of power that left a part of a write.
    torn_tails "torn tails",
    /// Starts in which a read failed.
    misreads "failed reads at a start",
    /// Reads of a node that ran which failed.
    bad_reads "failed reads",
    /// Writes, with their syncs, that failed.
    bad_syncs "failed syncs",
    /// Disks that were slow for a while.
    slow_disks "slow disks",
    /// Disks that did not answer for a while.
    hung_disks "hung disks",
    /// Clocks that jumped ahead.
    jumps "clock jumps",
    /// Disks that were lost.
    losses "lost disks",
    /// Members that got another address.
    new_addresses "new addresses",
    /// Moves that waited for the operator's command.
    confirmed_moves "moves confirmed",
    /// Processes on a copy of a disk that ended for that reason.
    refused_copies "copies refused",
    /// Founders that a member of their earlier cluster stopped.
    disputes "founders disputed",
    /// Corrupted checkpoints.
    corrupted_checkpoints "corrupted checkpoints",
    /// Corrupted logs.
    corrupted_logs "corrupted log records",
    /// Logs that lost their durable end.
    lost_ends "logs that lost their end",
    /// Disks that went back to an older copy.
    rollbacks "disks rolled back",
    /// Starts that failed for lack of disk space.
    no_start "starts without disk space",
    /// Completed repairs after a partial loss of the log.
    repairs "repairs",
    /// Leaders asked to hand over.
    moves "leadership transfers",
    /// Graceful shutdowns.
    stops "graceful shutdowns",
    /// Backups that were taken and read again.
    backups "backups",
    /// Processes stopped for a while.
    pauses "pauses",
    /// Disks that were full for a while.
    fills "full disks",
    /// Nodes cut off for a while.
    isolations "isolations",
    /// New leaders that were cut off at once.
    new_leader_isolations "new leaders isolated",
    /// Times at which all nodes were isolated.
    total_partitions "total partitions",
    /// Links cut in one direction for a while.
    cuts "one-way cuts",
    /// Times at which some links of some nodes were cut.
    partitions "partial partitions",
    /// Links that came and went for a while.
    flaps "flapping links",
    /// Links that were slow for a while.
    slow_links "slow links",
    /// Times at which connections between two nodes ended.
    hang_ups "broken connections",
    /// Worlds that ended before they had done enough to prove much.
    short "runs too short",
    /// Checkpoints installed from another node.
    installs "checkpoints installed",
    /// Requests about a keyspace of several shards that were answered.
    shared "sharded requests",
    /// Reads of sessions that were served at a level below linearizable, and checked.
    weak_reads "weak reads",
    /// Times at which its shards were moved about, or nodes drained.
    reassigned "shard reassignments",
    /// Shards of keyspaces that came and went.
    deleted "shards deleted",
    /// Rights of a user that were taken away.
    revoked "permissions revoked",
    /// Requests without a user that were refused while authentication was enabled.
    intrusions "anonymous requests refused",
    /// Members that were removed and stopped, to be replaced.
    removals "members replaced",
    /// Compactions while a watch was open.
    compactions "compactions under open watches",
    /// Requests rejected immediately for lack of disk space.
    no_space "rejected for lack of space",
    /// Entries that took the place of a write to a full keyspace other than `default`.
    quota_refusals "refusals in the logs of full keyspaces",
    /// Requests that were answered.
    ok "ok",
    /// Requests that were refused and not done.
    failed "failed",
    /// Requests whose outcome is unknown.
    unknown "unknown",
    /// Requests sent on a connection that had others in flight.
    pipelined "pipelined requests",
    /// Sessions that a new connection took up.
    sessions_moved "sessions moved",
    /// Clients that came back and found their session expired.
    sessions_expired "sessions found expired",
    /// Events that a watch had missed when it was set again.
    missed_events "events caught up on",
    /// Times at which a lock passed to another session.
    lock_handovers "lock handovers",
    /// Those among them that followed the expiry of the holder.
    expired_holders "lock holders expired",
    /// Pipelined writes that were in flight during a change of leader, and were answered.
    failover_writes "pipelined writes over a failover",
    /// Hosts whose agents crashed or were cut off.
    hosts_failed "hosts failed",
    /// TTL checks that turned critical.
    checks_expired "TTL checks expired",
    /// Blocking queries that waited until a change ended them.
    queries_woken "blocking queries woken",
    /// Blocking queries whose time passed.
    queries_timed_out "blocking queries timed out",
    /// DNS questions that were answered from the catalog.
    dns_answers "DNS answers",
    /// DNS questions that got SERVFAIL.
    dns_failures "DNS failures",
    /// Writes with a token of limited life that succeeded.
    token_writes "writes with expiring tokens",
    /// Requests whose token was refused.
    tokens_refused "tokens refused",
    /// Calls that were served after every configured endpoint of their client was replaced.
    calls_beyond_endpoints "calls after the last endpoint",
    /// Attempts that a client gave up at a hung member.
    hung_attempts "timeouts at hung members",
    /// Writes that were applied, and whose connection broke before the response.
    lost_write_responses "write responses lost",
    /// Probes of an address whose token was refused.
    refused_probes "probes with expired tokens",
    /// Watches whose stream broke, and that the client core opened again.
    watches_moved "watches resumed",
    /// Watches that had to log in again.
    watch_logins "watches with expired tokens",
    /// Event batches delivered to watchers.
    batches "watch batches",
    /// Event batches of a shard that came through a node without a replica of it.
    relayed "relayed watch batches",
    /// Terms that had a leader.
    elections "elections",
    /// States that were compared.
    states "states compared",
    /// Applied entries of the metadata group and of shards that were checked.
    other_entries "entries checked outside default",
    /// Checkpoints compared between nodes.
    checkpoints "checkpoints compared",
    /// Milliseconds of simulated time.
    millis "simulated ms",
}

impl Counts {
    /// The number of injected faults, excluding those that affect a single frame.
    #[must_use]
    pub const fn faults(&self) -> u64 {
        self.halts
            + self.kills
            + self.power_losses
            + self.in_recovery
            + self.misreads
            + self.bad_reads
            + self.slow_disks
            + self.hung_disks
            + self.jumps
            + self.losses
            + self.corrupted_checkpoints
            + self.corrupted_logs
            + self.lost_ends
            + self.rollbacks
            + self.pauses
            + self.fills
            + self.isolations
            + self.total_partitions
            + self.cuts
            + self.partitions
            + self.flaps
            + self.slow_links
            + self.hang_ups
    }

    /// Whether this is enough to prove something.
    #[must_use]
    pub const fn are_enough(&self) -> bool {
        self.operations() >= OPERATIONS_MIN && self.faults() >= FAULTS_MIN
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: Vec<String> =
            self.all().iter().map(|(name, count)| format!("{name} {count}")).collect();
        let lines: Vec<String> =
            text.chunks(6).map(|line| format!("  {}", line.join(" · "))).collect();
        f.write_str(&lines.join("\n"))
    }
}
