//! The parameters of a run: sizes, latencies and fault rates. They are generated from the run's
//! seed. Uses `record`.

mod clients;
mod display;
mod far;
mod impatient;
pub(crate) mod network;
pub(crate) mod quorums;
mod recovery;
mod space;
mod startup;
mod theme;

use base::memory::MemoryShares;
use base::prng::Prng;
pub use clients::ClientsParams;
pub use consensus::kind::ProtocolKind;
use consensus::quorum::Voters;
use core::time::Duration;
pub use impatient::ImpatientParams;
pub use network::{Network, ProgressDeadlines, TcpParams};
use node::lane::boot::ReplacementPolicy;
pub use recovery::{Disaster, RecoveryParams};
pub use space::{SpaceParams, SpaceScript};
pub use startup::{Dialect, StartupParams};

/// Selects the random stream that decides whether clients pipeline. The value was chosen so that
/// adding pipelining did not change the runs of stored or documented seeds.
const PIPELINING_STREAM: u64 = 4_806 << 32;

/// The focus of a run. A theme selects the workloads and biases the random parameters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Theme {
    /// A mix of all basic operations and faults.
    Mixed,
    /// New leaders fail immediately, nodes crash while persisting their votes, and logs grow too
    /// long to replicate in one message.
    Elections,
    /// Frequent checkpoints, long node outages, and disks that are corrupted or lost.
    Checkpoints,
    /// Many leases, with leaders that are isolated while clients renew them.
    Leases,
    /// An additional sharded keyspace whose shards move constantly.
    Shards,
    /// An additional keyspace with a user whose permissions are repeatedly granted and revoked.
    Users,
    /// High network latency, varying bandwidth, and disks that are slow for the whole run.
    Far,
    /// A short run with the links and disks of `Far` and the user of `Users`. Each fault is
    /// injected as soon as the cluster has recovered from the previous one.
    Wan,
    /// Sessions that move between nodes and read at every consistency level, while shards move and
    /// clocks drift.
    Consistency,
    /// More members than voters, spread across zones. The cluster reassigns the votes and shards of
    /// unresponsive members, and then removes those members.
    Repair,
    /// ZooKeeper clients that pipeline requests, reconnect, let sessions expire, set watches and
    /// contend for a lock.
    ZooKeeper,
    /// Consul clients that renew sessions and TTL checks, contend for locks and run blocking
    /// queries.
    Consul,
    /// etcd, ZooKeeper and Consul clients on the same cluster.
    Apis,
    /// A cluster that grows from seven to nine members, with all three APIs, moving shards and up
    /// to seven replicas. The cluster replaces unresponsive members.
    Large,
    /// Keyspaces are resharded, switched to another protocol or restored, with faults targeted at
    /// each step.
    Rebuilds,
    /// Nodes crash while installing a checkpoint, and again soon after restarting. The installed
    /// checkpoint is then corrupted.
    Installs,
    /// Shards move while nodes lose their shard checkpoints, their logs, or both.
    ShardDamage,
    /// A script changes the membership, and immediately takes the riskiest action that each
    /// response or health probe allows.
    Impatient,
    /// A script reads from `status` which failures the cluster can tolerate, and then causes those
    /// failures.
    Health,
    /// Nodes start with empty disks and discover each other by address. They are then wiped, moved
    /// to new addresses and cloned.
    Startup,
    /// The logs of a majority of replicas are damaged, and the cluster or shard is then recovered.
    Recovery,
    /// Disks have a finite size and fill up. The script frees space only by following the hints
    /// that the nodes print.
    Space,
    /// The production client core keeps leases, locks and watches while members hang and are
    /// replaced, and tokens expire.
    Clients,
}

impl Theme {
    /// All themes.
    pub const ALL: &[Self] = &[
        Self::Mixed,
        Self::Elections,
        Self::Checkpoints,
        Self::Leases,
        Self::Shards,
        Self::Users,
        Self::Far,
        Self::Wan,
        Self::Consistency,
        Self::Repair,
        Self::ZooKeeper,
        Self::Consul,
        Self::Apis,
        Self::Large,
        Self::Rebuilds,
        Self::Installs,
        Self::ShardDamage,
        Self::Impatient,
        Self::Health,
        Self::Startup,
        Self::Recovery,
        Self::Space,
        Self::Clients,
    ];

    /// Returns the name used on the command line.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Mixed => "mixed",
            Self::Elections => "elections",
            Self::Checkpoints => "checkpoints",
            Self::Leases => "leases",
            Self::Shards => "shards",
            Self::Users => "users",
            Self::Far => "far",
            Self::Wan => "wan",
            Self::Consistency => "consistency",
            Self::Repair => "repair",
            Self::ZooKeeper => "zookeeper",
            Self::Consul => "consul",
            Self::Apis => "apis",
            Self::Large => "large",
            Self::Rebuilds => "rebuilds",
            Self::Installs => "installs",
            Self::ShardDamage => "shard-damage",
            Self::Impatient => "impatient",
            Self::Health => "health",
            Self::Startup => "startup",
            Self::Recovery => "recovery",
            Self::Space => "space",
            Self::Clients => "clients",
        }
    }

    /// Returns a one-line description for the command-line help.
    #[must_use]
    pub const fn about(self) -> &'static str {
        match self {
            Self::Mixed => "All kinds of operations and faults",
            Self::Elections => "Leaders fail right after they are elected",
            Self::Checkpoints => "Frequent checkpoints, with corrupted or lost disks",
            Self::Leases => "Many leases, with leaders that are isolated during renewals",
            Self::Shards => "A keyspace whose shards move constantly",
            Self::Users => "A user whose permissions are constantly granted and revoked",
            Self::Far => "High latency, varying bandwidth and slow disks",
            Self::Wan => "Like `far`, but with shorter runs, more faults and changing permissions",
            Self::Consistency => {
                "Sessions that move between nodes and read at every consistency level"
            }
            Self::Repair => {
                "More members than voters, across zones; the cluster replaces unresponsive members"
            }
            Self::ZooKeeper => "ZooKeeper sessions, watches and locks",
            Self::Consul => "Consul sessions, locks, health checks and blocking queries",
            Self::Apis => "etcd, ZooKeeper and Consul clients on the same cluster",
            Self::Large => {
                "Nine members, all three APIs, and moving shards with up to seven replicas"
            }
            Self::Rebuilds => "Keyspaces are resharded and restored, with faults at each step",
            Self::Installs => "Crashes and corruption while nodes install checkpoints",
            Self::ShardDamage => "Shards move while their checkpoints and logs are damaged",
            Self::Impatient => "A script changes the membership as fast as the responses allow",
            Self::Health => {
                "A script stops as many nodes as `status` reports that the cluster can tolerate"
            }
            Self::Startup => "Nodes start with empty disks, and are then wiped, moved and cloned",
            Self::Recovery => {
                "A majority of logs is damaged, then `recover quorum` or `recover shards` is run"
            }
            Self::Space => "Disks fill up, and space is freed only by following the printed hints",
            Self::Clients => {
                "The production client keeps leases, locks and watches while all members are \
                 replaced"
            }
        }
    }
}

/// When disk encryption is enabled. Once it is, the nodes rotate their keys at random times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encryption {
    /// The disks are never encrypted.
    Never,
    /// Each disk is encrypted from the node's first start.
    FromTheStart,
    /// Each disk is encrypted when its node first restarts.
    AtRestart,
}

/// The parameters of one run. Unless noted otherwise, rates are probabilities in parts per 10,000.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Params {
    /// The focus of the run.
    pub theme: Theme,
    /// The consensus protocol. It is not chosen at random, so a seed has the same parameters under
    /// every protocol.
    pub protocol: ProtocolKind,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of zones, to which nodes are assigned round-robin. 0 means no zones.
    pub zones: usize,
    /// The policy for replacing and removing failed members.
    pub repair: ReplacementPolicy,
    /// The quorum configuration. The first node is voter 1.
    pub voters: Voters,
    /// The minimum duration of the fault phase.
    pub fault_time: Duration,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election: Duration,
    /// The server-side request timeout.
    pub request_timeout: Duration,
    /// The size of a log segment, in bytes. It is kept small so that runs switch segments often.
    pub segment_bytes: u64,
    /// The number of log bytes after which a node writes a checkpoint.
    pub checkpoint_bytes: u64,
    /// The number of log bytes that a node retains for absent members, limited by
    /// `checkpoint_bytes`.
    pub backlog_bytes: usize,
    /// The size in bytes at or above which a value is kept on disk instead of in memory.
    pub large_value_bytes: usize,
    /// The size of the cache for on-disk values, in bytes.
    pub cache_bytes: u64,
    /// The shares of each node's memory.
    pub memory: MemoryShares,
    /// The maximum number of compacted changes that a keyspace removes per turn.
    pub sweep_per_turn: usize,
    /// A keyspace's work budget per turn. With a budget of 1, each turn handles one entry or read
    /// and defers the rest.
    pub work_per_turn: u64,
    /// The amount of work above which a read runs in the background, on a snapshot.
    pub read_work_inline: u64,
    /// Whether a turn with a single event is run as a short turn, as on an idle server.
    pub has_short_turns: bool,
    /// When disk encryption is enabled.
    pub encryption: Encryption,
    /// The maximum drift of a node's clock from simulated time, in parts per 1,000.
    pub clocks: u64,
    /// The keyspace quota in bytes, or `None` if the run does not test the quota.
    pub quota: Option<u64>,
    /// How long history is retained before automatic compaction, or `None` to disable automatic
    /// compaction.
    pub keep_history: Option<Duration>,
    /// If true, only history can fill the quota, never live data, so no request may fail for lack
    /// of space.
    pub history_fills_quota: bool,
    /// The maximum shard count of keyspaces that are continually created and deleted. 0 disables
    /// this workload.
    pub churn: u64,
    /// Whether a scenario spells out every request, and timings are slow enough to watch. Such a run
    /// continues after a violation, so that its consequences can be seen.
    pub is_manual: bool,
    /// The network latency and fault rates.
    pub net: NetParams,
    /// The TCP parameters, if the run simulates TCP.
    pub tcp: Option<TcpParams>,
    /// The node whose disk is slower than the others, if any, and its sync latency.
    pub slower: Option<(usize, Duration)>,
    /// The disk latency and fault rates.
    pub disk: DiskParams,
    /// The longest delay before a node's turn, during which events are batched.
    pub turn: Duration,
    /// The client workload.
    pub load: LoadParams,
    /// The fault rates and durations.
    pub faults: FaultParams,
    /// Set if the impatient operator's script replaces all workloads and random faults.
    pub impatient: Option<ImpatientParams>,
    /// Set if the `startup` script replaces all workloads and random faults. That script also
    /// simulates the network.
    pub startup: Option<StartupParams>,
    /// Set if the `recovery` script replaces all workloads and random faults.
    pub recovery: Option<RecoveryParams>,
    /// Set if the `space` script replaces all workloads and random faults.
    pub space: Option<SpaceParams>,
    /// Set if the `clients` script replaces all workloads and random faults.
    pub clients: Option<ClientsParams>,
}

/// Network latency and per-frame fault rates, in parts per 10,000.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NetParams {
    /// The minimum delay of a frame.
    pub delay_min: Duration,
    /// The maximum delay of a frame when there is no fault.
    pub delay_max: Duration,
    /// The rate of lost frames.
    pub loss: u64,
    /// The rate of duplicated frames.
    pub twice: u64,
    /// The rate of reordered frames.
    pub reorder: u64,
    /// The rate of frames with flipped bits.
    pub corrupt: u64,
}

/// Disk latency and per-operation fault rates, in parts per 10,000.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskParams {
    /// The minimum latency of an operation.
    pub min: Duration,
    /// The maximum latency of an operation when there is no fault.
    pub max: Duration,
    /// The rate of operations that take twenty times as long as usual.
    pub slow: u64,
    /// The rate of operations that fail, which stops the lane.
    pub fails: u64,
    /// The rate of large-value reads that fail, return a flipped bit, or find one copy permanently
    /// damaged.
    pub bad_value_reads: u64,
    /// If true, the disk acknowledges a sync before the data is durable.
    pub lies: bool,
}

/// The client workload on the default keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoadParams {
    /// The number of clients that read and write keys.
    pub clients: usize,
    /// The maximum number of requests that a client has in flight on its persistent connection. If
    /// `None`, clients send one request at a time, each on a new connection to a random node.
    pub pipeline: Option<usize>,
    /// The number of clients that watch keys.
    pub watchers: usize,
    /// The number of clients that hold leases.
    pub holders: usize,
    /// The rate of clients that use idempotent writes and retry until they know the outcome.
    pub numbered: u64,
    /// The rate of writes that are compactions.
    pub compactions: u64,
    /// The number of keys that the clients share.
    pub keys: u64,
    /// The rate of values that are large enough to fill most of a peer message.
    pub large: u64,
    /// The maximum size of all other values, in bytes.
    pub bytes: u64,
    /// The maximum time that a client waits between two requests.
    pub think_time: Duration,
    /// How long a client waits for a response.
    pub timeout: Duration,
}

/// Fault rates, in parts per 10,000, and fault durations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultParams {
    /// The mean time between two faults. Zero disables random faults.
    pub every: Duration,
    /// The rate of faults that are postponed until the cluster has committed another entry.
    pub after_commit: u64,
    /// The maximum time that a crashed node stays down.
    pub down: Duration,
    /// The minimum election timeout.
    pub election: Duration,
    /// The maximum duration of a network partition.
    pub cut: Duration,
    /// The maximum duration of a process pause.
    pub pause: Duration,
    /// The rate of crashes that are power losses. The other crashes act like `kill -9`.
    pub power: u64,
    /// The rate of crashes that are allowed to take down a majority.
    pub majority_crashes: u64,
    /// The rate of faults that isolate every node.
    pub total_partitions: u64,
    /// The rate of faults that temporarily fill a node's disk.
    pub fills: u64,
    /// The rate of faults that isolate the leader, if there is one.
    pub isolated: u64,
    /// The rate of new leaders that are isolated right after their election.
    pub new_leader_isolations: u64,
    /// The rate of faults that temporarily slow down or hang a disk.
    pub disk_fault: u64,
    /// The rate of faults that break TCP connections.
    pub hang_ups: u64,
    /// The rate of faults that make a clock jump forward.
    pub jumps: u64,
    /// The rate of restarts during which a disk read fails.
    pub misreads: u64,
    /// The rate of new leaders that trigger the failure sequence from figure 8 of the Raft paper.
    pub figure8: u64,
    /// The rate of crashes after which one checkpoint is corrupted.
    pub corruption: u64,
    /// The rate of crashes after which both checkpoints are corrupted.
    pub double_corruption: u64,
    /// Allows data loss on a majority of disks, which is more than the system is designed to
    /// survive.
    pub excess_corruption: bool,
    /// The rate of crashes after which durable log data is corrupted.
    pub log_corruption: u64,
    /// The rate of faults that destroy a disk.
    pub losses: u64,
    /// The rate of isolated leaders that receive a burst of writes, which they cannot replicate.
    pub write_bursts: u64,
    /// The rate of checkpoint installs that are immediately followed by a crash.
    pub switch_crashes: u64,
    /// The rate of restarts that are immediately followed by another crash.
    pub early_crashes: u64,
    /// The rate of crashes after which a checkpoint without a fallback is corrupted.
    pub corruption_without_fallback: u64,
    /// The rate of crashes after which all checkpoints of some shards are deleted or corrupted.
    pub shard_corruption: u64,
    /// The mean time between operator actions. Zero disables them.
    pub operator: Duration,
    /// The mean time between membership changes. Zero disables them.
    pub members: Duration,
    /// The time needed for a few messages and disk writes. It is used to schedule a fault shortly
    /// after an event.
    pub moment: Duration,
    /// The rate at which peers notice that a crashed node's sockets have closed.
    pub notice: u64,
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

const fn us(count: u64) -> Duration {
    Duration::from_micros(count)
}

impl Params {
    /// Generates random parameters. If `theme` is `None`, the theme is also chosen at random.
    #[must_use]
    pub fn new(prng: &mut Prng, theme: Option<Theme>, lying_disk: bool) -> Self {
        let drawn = match prng.below(16) {
            0 | 1 => Theme::Elections,
            2 => Theme::Leases,
            3..=5 => Theme::Checkpoints,
            _ => Theme::Mixed,
        };
        let theme = theme.unwrap_or(drawn);
        let heartbeat = prng.span(ms(15), ms(50));
        let election = heartbeat * some(prng.between(5, 10));
        let mut params = Self {
            theme,
            protocol: ProtocolKind::default(),
            nodes: one_of(prng, &[1, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 7]),
            zones: 0,
            repair: ReplacementPolicy::default(),
            voters: Voters::majority([]),
            fault_time: prng.span(ms(500), ms(2_000)),
            heartbeat,
            election,
            request_timeout: election * some(prng.between(2, 6)),
            segment_bytes: one_of(prng, &[16 << 10, 32 << 10, 64 << 10]),
            checkpoint_bytes: one_of(prng, &[4 << 10, 16 << 10, 1 << 30]),
            backlog_bytes: 0,
            large_value_bytes: base::limits::LARGE_VALUE_BYTES,
            cache_bytes: base::limits::CACHE_BYTES,
            memory: MemoryShares::UNLIMITED,
            sweep_per_turn: one_of(prng, &[1, 10, 2_048]),
            work_per_turn: base::limits::WORK_PER_TURN,
            read_work_inline: base::limits::READ_WORK_INLINE,
            has_short_turns: false,
            encryption: Encryption::Never,
            clocks: one_of(prng, &[0, 0, 1, 50, 100]),
            quota: prng.chance(1, 8).then(|| prng.between(40_000, 200_000)),
            keep_history: prng.chance(1, 8).then(|| prng.span(ms(200), ms(1_500))),
            history_fills_quota: false,
            churn: 0,
            is_manual: false,
            net: NetParams::new(prng, heartbeat),
            tcp: None,
            slower: None,
            disk: DiskParams::new(prng, lying_disk),
            turn: one_of(prng, &[us(1), us(50), us(500), us(3_000)]),
            load: LoadParams::new(prng, election),
            faults: FaultParams::new(prng, election),
            impatient: None,
            startup: None,
            recovery: None,
            space: None,
            clients: None,
        };
        params.faults.moment = (params.net.delay_max + params.disk.max) * 6;
        params.shape(prng);
        params.count_equally();
        params
    }

    /// Enables pipelining in one of four runs. Clients then keep their connections open, and there
    /// are fewer clients.
    ///
    /// Pipelining requires TCP. It is disabled in high-latency runs, where the progress checker
    /// needs writes at every node, and in ZooKeeper and Consul runs, where most of the load should
    /// come from those APIs.
    pub(crate) fn draw_pipelining(&mut self, seed: u64) {
        let is_excluded = self.is_far()
            || matches!(self.theme, Theme::ZooKeeper | Theme::Consul | Theme::Apis | Theme::Large);
        let mut prng = Prng::new(seed ^ PIPELINING_STREAM);
        if prng.chance(1, 4) && self.tcp.is_some() && !is_excluded {
            let depth = one_of(&mut prng, &[2, 4, 8]);
            self.load.pipeline = Some(depth);
            self.load.clients = self.load.clients.div_ceil(depth).max(2);
        }
    }

    /// Chooses the turn parameters from the seed. Simulated requests are normally too cheap to
    /// exhaust a turn's work budget, so every eighth seed from 100 onward sets the budget to 1.
    /// Every fourth seed enables short turns.
    pub(crate) const fn choose_turn_budget(&mut self, seed: u64) {
        self.has_short_turns = seed >= 100 && seed % 4 == 3;
        if seed >= 100 && seed % 8 == 7 {
            self.work_per_turn = 1;
        }
    }

    /// Makes even small reads run on snapshots, for every fourth seed from 100 onward. The
    /// threshold is zero or two rows.
    pub(crate) const fn choose_read_allowance(&mut self, seed: u64) {
        match seed % 8 {
            1 if seed >= 100 => self.read_work_inline = 0,
            5 if seed >= 100 => self.read_work_inline = 2 * model::Meter::VISIT,
            _ => {}
        }
    }

    /// Enables disk encryption for every fourth seed from 100 onward. This consumes no random
    /// numbers, so other seeds are not affected.
    pub(crate) const fn choose_encryption(&mut self, seed: u64) {
        self.encryption = match (seed >= 100, seed % 8) {
            (true, 2) => Encryption::FromTheStart,
            (true, 4) => Encryption::AtRestart,
            _ => Encryption::Never,
        };
    }

    /// Keeps nearly all values on disk, with a tiny cache, for two of three seeds from 100 onward.
    /// In half of those runs, some value reads also fail or return damaged bytes.
    pub(crate) fn choose_values_on_disk(&mut self, seed: u64) {
        if seed >= 100 && !seed.is_multiple_of(3) {
            self.large_value_bytes = if seed.is_multiple_of(5) { 16 } else { 2 };
            self.cache_bytes = if seed.is_multiple_of(7) { 0 } else { 1 << 10 };
            self.disk.bad_value_reads = if seed % 3 == 1 { 1_500 } else { 0 };
        }
    }

    /// Selects the reclamation script for three of seven seeds in the `space` theme. A five-node
    /// cluster is then split into zones of 2, 2 and 1 nodes, so that the single node holds every
    /// shard and fills up first.
    pub(crate) const fn choose_space_script(&mut self, seed: u64) {
        if let Some(space) = &mut self.space
            && matches!(seed % 7, 0 | 1 | 3)
        {
            space.script = SpaceScript::Reclamation;
            if !seed.is_multiple_of(7) {
                // The baseline data is only guaranteed to fit again on disks of the size that the
                // sizing guide recommends.
                space.disk_percent = 100;
            }
            if self.nodes == 5 {
                self.zones = 3;
            }
            if seed % 4 == 2 {
                self.encryption = Encryption::FromTheStart;
            }
        }
    }

    /// Makes nodes retain a log backlog, for two of seven seeds from 100 onward. Without a backlog,
    /// a node needs a checkpoint after even a short outage.
    pub(crate) const fn choose_backlog(&mut self, seed: u64) {
        if seed >= 100 && seed % 7 >= 5 {
            self.backlog_bytes = base::limits::BACKLOG_BYTES;
        }
    }

    /// Gives the nodes so little memory that they must evict entries and throttle writes, for two of
    /// five seeds from 100 onward. The clients of a `wan` run keep retrying after the faults have
    /// ended, so its nodes get enough memory for that backlog to drain.
    pub(crate) fn choose_memory(&mut self, seed: u64) {
        let working = match seed % 5 {
            2 if seed >= 100 => 16 << 10,
            4 if seed >= 100 => 64 << 10,
            _ => return,
        };
        let least = if self.theme == Theme::Wan { self.memory_for_load() } else { 0 };
        self.memory = MemoryShares { data: None, working: least.max(working) };
    }

    /// Returns the number of initial members. The other machines stay empty until a new member
    /// joins on them.
    pub(crate) fn initial_members(&self) -> usize {
        if let Some(clients) = self.clients {
            return clients.members;
        }
        if let Some(members) = self.recovery.and_then(|it| it.initial_members) {
            return members;
        }
        self.nodes.min(self.impatient.map_or(base::limits::VOTERS_MAX, |it| it.initial_members))
    }

    /// Returns true if a script replaces all workloads and random faults.
    pub(crate) const fn is_scripted(&self) -> bool {
        self.impatient.is_some()
            || self.startup.is_some()
            || self.recovery.is_some()
            || self.space.is_some()
            || self.clients.is_some()
    }

    /// Returns true if members are replaced during the run.
    #[must_use]
    pub const fn changes_members(&self) -> bool {
        !self.faults.members.is_zero() || self.impatient.is_some() || self.clients.is_some()
    }

    /// Returns true if authentication is enabled and a user's permissions change during the run.
    #[must_use]
    pub const fn has_users(&self) -> bool {
        matches!(self.theme, Theme::Users | Theme::Wan | Theme::Rebuilds)
    }

    /// Returns true if live data may exceed the quota.
    #[must_use]
    pub const fn may_exceed_quota(&self) -> bool {
        self.quota.is_some() && !self.history_fills_quota
    }

    /// Removes the random clients, and selects fixed timings that are easy to follow in an
    /// animation. The timeouts are the server's defaults, but the network and disks are slow.
    pub(crate) fn make_manual(&mut self) {
        self.is_manual = true;
        self.theme = Theme::Mixed;
        self.heartbeat = ms(100);
        self.election = ms(1_000);
        self.request_timeout = ms(3_000);
        self.faults.election = self.election;
        self.net.delay_min = ms(40);
        self.net.delay_max = ms(50);
        self.disk.min = ms(25);
        self.disk.max = ms(35);
        self.turn = us(100);
        self.segment_bytes = 64 << 10;
        self.checkpoint_bytes = 1 << 30;
        self.load = LoadParams {
            clients: 0,
            watchers: 0,
            holders: 0,
            timeout: self.request_timeout + ms(500),
            ..self.load
        };
    }

    /// Disables all random faults, including those of the network and disks.
    pub(crate) fn quiet(&mut self) {
        self.net.quiet();
        self.disk.slow = 0;
        self.disk.fails = 0;
        self.clocks = 0;
        self.quota = None;
        self.keep_history = None;
        self.history_fills_quota = false;
        self.churn = 0;
        self.impatient = None;
        self.startup = None;
        self.recovery = None;
        self.space = None;
        self.clients = None;
        self.load.large = 0;
        self.load.compactions = 0;
        self.faults = FaultParams { election: self.election, ..FaultParams::none() };
    }
}

fn one_of<T: Copy + Default>(prng: &mut Prng, items: &[T]) -> T {
    prng.pick(items).copied().unwrap_or_default()
}

fn some(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(1)
}

impl NetParams {
    fn new(prng: &mut Prng, heartbeat: Duration) -> Self {
        let delay_min = prng.span(us(20), ms(2));
        Self {
            delay_min,
            delay_max: delay_min + prng.span(us(10), heartbeat / 3),
            loss: one_of(prng, &[0, 0, 10, 100, 500]),
            twice: one_of(prng, &[0, 0, 10, 100]),
            reorder: one_of(prng, &[0, 0, 100, 1_000]),
            corrupt: one_of(prng, &[0, 0, 0, 5, 20]),
        }
    }

    /// Disables frame loss, duplication, reordering and corruption.
    pub(crate) const fn quiet(&mut self) {
        self.loss = 0;
        self.twice = 0;
        self.reorder = 0;
        self.corrupt = 0;
    }
}

impl DiskParams {
    fn new(prng: &mut Prng, lies: bool) -> Self {
        let min = prng.span(us(20), ms(1));
        let slow = one_of(prng, &[0, 10, 100]);
        let fails = one_of(prng, &[0, 0, 0, 0, 0, 20]);
        Self { min, max: min + prng.span(us(10), ms(6)), slow, fails, bad_value_reads: 0, lies }
    }
}

impl LoadParams {
    fn new(prng: &mut Prng, election: Duration) -> Self {
        Self {
            clients: one_of(prng, &[4, 8, 16]),
            pipeline: None,
            watchers: one_of(prng, &[0, 1, 2]),
            holders: one_of(prng, &[0, 0, 1, 3]),
            numbered: one_of(prng, &[0, 5_000, 10_000]),
            compactions: one_of(prng, &[0, 100, 1_000]),
            keys: one_of(prng, &[1, 3, 6]),
            large: if prng.chance(1, 10) { 100 } else { 0 },
            bytes: 0,
            think_time: prng.span(ms(1), ms(20)),
            timeout: election * some(prng.between(2, 4)),
        }
    }
}

impl FaultParams {
    /// Returns parameters without any faults, in which peers notice every closed connection.
    pub(crate) const fn none() -> Self {
        let zero = Duration::ZERO;
        Self {
            every: zero,
            after_commit: 0,
            down: zero,
            election: zero,
            cut: zero,
            pause: zero,
            power: 0,
            majority_crashes: 0,
            total_partitions: 0,
            fills: 0,
            isolated: 0,
            new_leader_isolations: 0,
            disk_fault: 0,
            hang_ups: 0,
            jumps: 0,
            misreads: 0,
            figure8: 0,
            corruption: 0,
            double_corruption: 0,
            log_corruption: 0,
            excess_corruption: false,
            losses: 0,
            write_bursts: 0,
            switch_crashes: 0,
            early_crashes: 0,
            corruption_without_fallback: 0,
            shard_corruption: 0,
            operator: zero,
            members: zero,
            moment: zero,
            notice: 10_000,
        }
    }

    fn new(prng: &mut Prng, election: Duration) -> Self {
        let every: u32 = one_of(prng, &[1, 2, 4]);
        Self {
            every: election * every,
            after_commit: 0,
            election,
            down: election * some(prng.between(1, 6)),
            cut: election * some(prng.between(1, 5)),
            pause: if prng.chance(1, 6) { ms(4_000) } else { election * 4 },
            power: prng.pick(&[2_000, 5_000, 10_000]).copied().unwrap_or(5_000),
            majority_crashes: one_of(prng, &[0, 500, 3_000]),
            total_partitions: 1_500,
            fills: 0,
            isolated: 0,
            figure8: 0,
            corruption: one_of(prng, &[0, 0, 1_000, 3_000]),
            double_corruption: 0,
            excess_corruption: false,
            log_corruption: 0,
            losses: one_of(prng, &[0, 0, 0, 500, 1_500]),
            write_bursts: 0,
            switch_crashes: one_of(prng, &[0, 3_000]),
            early_crashes: 0,
            shard_corruption: 0,
            corruption_without_fallback: 0,
            operator: election * one_of(prng, &[0, 2, 5]),
            members: Duration::ZERO,
            moment: Duration::ZERO,
            new_leader_isolations: one_of(prng, &[0, 0, 0, 2_000, 6_000]),
            disk_fault: one_of(prng, &[0, 1_000, 2_000]),
            hang_ups: 0,
            jumps: one_of(prng, &[0, 1_000]),
            misreads: one_of(prng, &[0, 0, 1_000, 3_000]),
            notice: prng.pick(&[0, 5_000, 10_000]).copied().unwrap_or(5_000),
        }
    }
}
