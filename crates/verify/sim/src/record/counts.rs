//! Counts the events of a run, by kind.

use core::fmt;
use core::ops::AddAssign;

/// The minimum number of requests in a swarm run. A run with fewer requests does not test enough.
pub const OPERATIONS_MIN: u64 = 1_000;

/// The minimum number of faults per swarm run.
pub const FAULTS_MIN: u64 = 10;

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident $label:literal,)+) => {
        /// Counters for the events of a run.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct Counts {
            $($(#[$doc])* pub $name: u64,)+
        }

        impl Counts {
            /// Returns the number of requests whose outcome was checked.
            #[must_use]
            pub const fn operations(&self) -> u64 {
                self.ok + self.failed + self.unknown
            }

            /// Returns every counter with its display name.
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
    /// Event loop iterations (turns) on all nodes.
    turns "turns",
    /// Events processed by the nodes.
    steps "node steps",
    /// Frames sent between nodes.
    frames "frames",
    /// Frames lost at random or in a partition.
    lost "frames lost",
    /// Frames delivered twice.
    twice "frames duplicated",
    /// Frames delivered out of order.
    reordered "frames reordered",
    /// Frames held back by a partition and delivered later.
    held "frames held",
    /// Corrupted frames that failed the checksum and closed their connection.
    corrupted "frames corrupted",
    /// Frames dropped because a send queue was full.
    no_capacity "frames dropped by full queues",
    /// Connections that broke while both nodes were running.
    ended "connections ended",
    /// Unresponsive connections that a node replaced.
    replaced "connections replaced",
    /// Lanes that stopped because a disk operation failed.
    halts "lanes stopped",
    /// Disk operations.
    disk_ops "disk operations",
    /// Background jobs that worked on checkpoints, chunks or log files.
    jobs "jobs",
    /// Process kills, which preserve the page cache.
    kills "kills",
    /// Power losses, which discard the page cache.
    power_losses "power losses",
    /// Crashes after a node had performed only some of a turn's actions.
    mid_turn "crashes in a turn",
    /// Crashes during a disk operation.
    in_sync "crashes in a sync",
    /// Crashes between writing a checkpoint and recording it in the log.
    in_checkpoint_switch "crashes at a checkpoint",
    /// Crashes while a node was reading its log at startup.
    in_recovery "crashes in recovery",
    /// Simultaneous crashes of all nodes.
    blackouts "crashes of all nodes",
    /// Restarts after a crash.
    restarts "restarts",
    /// Restarts after a power loss that discarded the last writes completely.
    lost_tails "lost tails",
    /// Restarts after a power loss that left a partial write.
    torn_tails "torn tails",
    /// Read errors during startup.
    misreads "failed reads at a start",
    /// Read errors on a running node.
    bad_reads "failed reads",
    /// Failed writes or syncs.
    bad_syncs "failed syncs",
    /// Temporary disk slowdowns.
    slow_disks "slow disks",
    /// Temporary disk hangs.
    hung_disks "hung disks",
    /// Forward clock jumps.
    jumps "clock jumps",
    /// Disks lost with all their data.
    losses "lost disks",
    /// Members that moved to a new address.
    new_addresses "new addresses",
    /// Address changes that the operator had to confirm.
    confirmed_moves "moves confirmed",
    /// Processes that exited because they were started on a copy of another node's disk.
    rejected_copies "copies refused",
    /// Nodes that bootstrapped a second cluster and stopped when a member of their original cluster
    /// contacted them.
    disputes "bootstrap disputes",
    /// Corrupted checkpoints.
    corrupted_checkpoints "corrupted checkpoints",
    /// Corrupted logs.
    corrupted_logs "corrupted log records",
    /// Logs that lost durable records at the tail.
    lost_ends "logs that lost their end",
    /// Disks rolled back to an older copy.
    rollbacks "disks rolled back",
    /// Starts that failed for lack of disk space.
    no_start "starts without disk space",
    /// Completed repairs after a partial loss of the log.
    repairs "repairs",
    /// Requested leadership transfers.
    moves "leadership transfers",
    /// Graceful shutdowns.
    stops "graceful shutdowns",
    /// Backups that were taken and restored.
    backups "backups",
    /// Temporary process pauses.
    pauses "pauses",
    /// Disks that were temporarily full.
    fills "full disks",
    /// Nodes that were temporarily isolated.
    isolations "isolations",
    /// Leaders that were isolated right after their election.
    new_leader_isolations "new leaders isolated",
    /// Partitions that isolated every node.
    total_partitions "total partitions",
    /// Links that were temporarily cut in one direction.
    cuts "one-way cuts",
    /// Partitions that cut a random subset of the links.
    partitions "partial partitions",
    /// Links that repeatedly went down and up.
    flaps "flapping links",
    /// Temporary link slowdowns.
    slow_links "slow links",
    /// Faults that broke the connections between two nodes.
    hang_ups "broken connections",
    /// Runs that ended with too few requests or faults to be meaningful.
    short "runs too short",
    /// Checkpoints installed from another node.
    installs "checkpoints installed",
    /// Completed requests to a sharded keyspace.
    shared "sharded requests",
    /// Checked reads that were served at a consistency level weaker than linearizable.
    weak_reads "weak reads",
    /// Shard moves and node drains requested by the workload.
    reassigned "shard reassignments",
    /// Shards that were deleted with their keyspace.
    deleted "shards deleted",
    /// Permissions revoked from a user.
    revoked "permissions revoked",
    /// Anonymous requests rejected while authentication was enabled.
    intrusions "anonymous requests rejected",
    /// Members that were removed and stopped so that they could be replaced.
    removals "members replaced",
    /// Compactions while a watch was open.
    compactions "compactions under open watches",
    /// Requests rejected immediately for lack of disk space.
    no_space "rejected for lack of space",
    /// Log entries that record the rejection of a write to a full keyspace other than `default`.
    quota_rejections "refusals in the logs of full keyspaces",
    /// Requests that received a definite result from the state machine.
    ok "ok",
    /// Requests that were rejected and had no effect.
    failed "failed",
    /// Requests whose outcome is unknown.
    unknown "unknown",
    /// Requests sent while others were in flight on the same connection.
    pipelined "pipelined requests",
    /// Sessions that were resumed on a new connection.
    sessions_moved "sessions moved",
    /// Clients that reconnected and found their session expired.
    sessions_expired "sessions found expired",
    /// Missed events that were delivered when a watch was re-registered.
    missed_events "events caught up on",
    /// Times that a lock passed to another session.
    lock_handovers "lock handovers",
    /// Times that a lock passed to another session because the holder's session expired.
    expired_holders "lock holders expired",
    /// Pipelined writes that were in flight during a leader change and still received a response.
    failover_writes "pipelined writes over a failover",
    /// Hosts whose Consul agent crashed or was isolated.
    hosts_failed "hosts failed",
    /// TTL checks that became critical.
    checks_expired "TTL checks expired",
    /// Blocking queries that returned because their result changed.
    queries_woken "blocking queries woken",
    /// Blocking queries that timed out.
    queries_timed_out "blocking queries timed out",
    /// DNS queries answered from the catalog.
    dns_answers "DNS answers",
    /// DNS queries that returned SERVFAIL.
    dns_failures "DNS failures",
    /// Successful writes with an expiring token.
    token_writes "writes with expiring tokens",
    /// Requests whose token was rejected.
    tokens_rejected "tokens refused",
    /// Calls that succeeded after all of the client's configured endpoints had been replaced.
    calls_beyond_endpoints "calls after the last endpoint",
    /// Attempts that timed out at a hung member.
    hung_attempts "timeouts at hung members",
    /// Writes that were applied, but whose connection broke before the response arrived.
    lost_write_responses "write responses lost",
    /// Member probes whose token was rejected.
    refused_probes "probes with expired tokens",
    /// Watches that the client core resumed after their stream broke.
    watches_moved "watches resumed",
    /// Watches that had to log in again.
    watch_logins "watches with expired tokens",
    /// Event batches delivered to watchers.
    batches "watch batches",
    /// Event batches relayed by a node that has no replica of the shard.
    relayed "relayed watch batches",
    /// Terms in which a leader was elected.
    elections "elections",
    /// State hashes compared between replicas.
    states "states compared",
    /// Checked log entries in the metadata group and in shards other than `default`.
    other_entries "entries checked outside default",
    /// Checkpoints compared between nodes.
    checkpoints "checkpoints compared",
    /// Simulated time, in milliseconds.
    millis "simulated ms",
}

impl Counts {
    /// Returns the number of injected faults, excluding those that affect only a single frame.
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

    /// Returns true if the run had enough requests and faults to be meaningful.
    #[must_use]
    pub const fn is_quorum(&self) -> bool {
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
