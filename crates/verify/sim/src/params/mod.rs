//! The parameters of a run, drawn from its seed: sizes, latencies and fault rates. Uses `record`.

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

use base::prng::Prng;
pub use clients::ClientsParams;
pub use consensus::kind::ProtocolKind;
use consensus::quorum::Voters;
use core::time::Duration;
pub use impatient::ImpatientParams;
pub use network::{Network, ProgressDeadlines, TcpParams};
use node::lane::boot::RepairPolicy;
pub use recovery::RecoveryParams;
pub use space::{SpaceParams, SpaceScript};
pub use startup::{Dialect, StartupParams};

/// Selects the random stream that decides on pipelining. It was chosen so that the seeds that were stored or
/// documented before clients could pipeline keep their runs.
const PIPELINING_STREAM: u64 = 4_806 << 32;

/// The focus of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Theme {
    /// A little of everything.
    Mixed,
    /// New leaders fail at once, nodes crash while they persist votes, and logs are too long for one message.
    Elections,
    /// Checkpoints all the time, nodes that are away for long, and disks that go
    /// bad or are lost.
    Checkpoints,
    /// Many leases, and leaders who are cut off while their holders renew.
    Leases,
    /// A keyspace of several shards beside the default one, whose shards move all the time.
    Shards,
    /// A user whose rights come and go, in a keyspace of its own.
    Users,
    /// Nodes that are far from each other, over links of any width, and disks that are slow
    /// from beginning to end.
    Far,
    /// The links and disks of `Far` and the user of `Users` in a short run: the next fault comes as soon as
    /// the cluster has recovered from the last one.
    Wan,
    /// Sessions that move between nodes and read at every consistency level, while shards move and clocks drift.
    Consistency,
    /// More members than voters, in zones. The cluster moves the votes and shards of silent members, and removes them.
    Repair,
    /// ZooKeeper's sessions pipeline requests, move, expire, watch and contend for a lock.
    ZooKeeper,
    /// Consul's callers renew sessions and TTL checks, contend for locks and hold blocking queries.
    Consul,
    /// The clients of etcd, ZooKeeper and Consul at once.
    Apis,
    /// Seven members that grow to nine, with all three APIs, shards that move, and up to seven replicas. The cluster
    /// replaces silent members.
    Large,
    /// Keyspaces get other shards and protocols, or are restored, with faults aimed at each step.
    Rebuilds,
    /// Nodes crash while they install a checkpoint, and again soon after the restart. Then that checkpoint is corrupted.
    Installs,
    /// Shards move while nodes lose their shard checkpoints, their logs, or both.
    ShardDamage,
    /// A script changes the members, and at once does the worst that each reply or probe permits.
    Impatient,
    /// A script asks `status` which failures the cluster survives, and causes them.
    Health,
    /// Nodes begin on empty disks and find each other by address. They are emptied, moved and copied.
    Startup,
    /// Most replicas suffer damage to their logs, and the cluster or the shard is then recovered.
    Recovery,
    /// Disks are finite. They fill, and only the printed remedy frees them.
    Space,
    /// The production client core keeps leases, locks and watches while members hang and are replaced, and tokens expire.
    Clients,
}

impl Theme {
    /// Every theme.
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

    /// Its display name.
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

    /// One line for the help of a command.
    #[must_use]
    pub const fn about(self) -> &'static str {
        match self {
            Self::Mixed => "All kinds of operations and faults",
            Self::Elections => "Leaders fail right after their election",
            Self::Checkpoints => "Frequent checkpoints, with corrupted or lost disks",
            Self::Leases => "Many leases, with leaders that are partitioned during renewals",
            Self::Shards => "A keyspace whose shards move constantly",
            Self::Users => "A user whose permissions are constantly granted and revoked",
            Self::Far => "High latency, varying bandwidth and slow disks",
            Self::Wan => "Like `far`, in short runs with many faults and changing permissions",
            Self::Consistency => {
                "Sessions that move between nodes and read at every consistency level"
            }
            Self::Repair => {
                "More members than voters, in zones; the cluster replaces and removes silent ones"
            }
            Self::ZooKeeper => "ZooKeeper's sessions, watches and locks",
            Self::Consul => "Consul's sessions, locks, checks and blocking queries",
            Self::Apis => "The clients of etcd, ZooKeeper and Consul at once",
            Self::Large => {
                "Nine members, all three APIs, and moving shards with up to seven replicas"
            }
            Self::Rebuilds => "Keyspaces that get new shards, with faults at each step",
            Self::Installs => "Crashes and corruption while nodes install checkpoints",
            Self::ShardDamage => "Shards move while their checkpoints and logs are damaged",
            Self::Impatient => "A script that changes the members, and never waits",
            Self::Health => "A script that stops as many nodes as `status` allows",
            Self::Startup => "Nodes begin on empty disks, and are emptied, moved and copied",
            Self::Recovery => {
                "Damaged logs on a majority, then `recover quorum` or `recover shards`"
            }
            Self::Space => "Finite disks fill, and only the printed remedies free them",
            Self::Clients => {
                "The real client keeps leases, locks and watches while all members are replaced"
            }
        }
    }
}

/// When the nodes get a key for their disks. From then on they rotate their keys at random times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encryption {
    /// They get none.
    Never,
    /// Before their first start.
    FromTheStart,
    /// At their first restart.
    AtRestart,
}

/// The parameters of one run. Rates are in parts of 10 000.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Params {
    /// The focus of the run.
    pub theme: Theme,
    /// The consensus protocol. It is not drawn, so a seed has the same parameters under each protocol.
    pub protocol: ProtocolKind,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// How many zones the nodes are in, in turn; 0: they have none.
    pub zones: usize,
    /// How the cluster repairs itself.
    pub repair: RepairPolicy,
    /// The quorum configuration. The first node is voter 1.
    pub voters: Voters,
    /// How long faults are injected, at the least, before everything heals.
    pub fault_time: Duration,
    /// The heartbeat of the nodes.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election: Duration,
    /// The server-side request timeout.
    pub request_timeout: Duration,
    /// The size of a log segment: small, so that switches happen.
    pub segment_bytes: u64,
    /// Bytes of the log that make a checkpoint due.
    pub checkpoint_bytes: u64,
    /// Bytes of entries that a node keeps for absent members, if `checkpoint_bytes` is not less.
    pub backlog_bytes: usize,
    /// From this size on, a value stays on disk.
    pub large_value_bytes: usize,
    /// The size of the cache of such values.
    pub cache_bytes: u64,
    /// Changes that one turn takes out of a compacted keyspace.
    pub sweep_per_turn: usize,
    /// The work of a keyspace in one turn. With 1, every further entry and read waits for the next turn.
    pub work_per_turn: u64,
    /// The work beyond which a read runs on a snapshot.
    pub read_work_inline: u64,
    /// A turn with one event is short, as in an idle server.
    pub has_short_turns: bool,
    /// Whether the disks are encrypted.
    pub encryption: Encryption,
    /// How much faster or slower than the world a node's clock may run, in thousandths.
    pub clocks: u64,
    /// Bytes that the keyspace may hold.
    pub quota: Option<u64>,
    /// How long history is kept before it is compacted by itself.
    pub keep_history: Option<Duration>,
    /// Only history can fill the quota, never live data, so no request may fail for lack of space.
    pub history_fills_quota: bool,
    /// The most shards of keyspaces that are made and deleted all the time; 0: there are none.
    pub churn: u64,
    /// What the network does.
    pub net: NetParams,
    /// The TCP parameters, if the run simulates TCP.
    pub tcp: Option<TcpParams>,
    /// The node whose disk is slower than the others', and how long its syncs take.
    pub slower: Option<(usize, Duration)>,
    /// What the disks do.
    pub disk: DiskParams,
    /// The longest delay before a node's turn, during which events are batched.
    pub turn: Duration,
    /// What the callers do.
    pub load: LoadParams,
    /// The fault rates and durations.
    pub faults: FaultParams,
    /// Set if the impatient operator takes the place of all workloads and faults.
    pub impatient: Option<ImpatientParams>,
    /// Set if the script of the theme `startup` does, which also carries the frames.
    pub startup: Option<StartupParams>,
    /// Set if the script of the theme `recovery` does.
    pub recovery: Option<RecoveryParams>,
    /// Set if the script of the theme `space` does.
    pub space: Option<SpaceParams>,
    /// Set if the script of the theme `clients` does.
    pub clients: Option<ClientsParams>,
}

/// What a network does to frames.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NetParams {
    /// The least delay.
    pub delay_min: Duration,
    /// The greatest usual delay.
    pub delay_max: Duration,
    /// Frames that are lost.
    pub loss: u64,
    /// Frames that arrive twice.
    pub twice: u64,
    /// Frames that overtake or are overtaken.
    pub reorder: u64,
    /// Frames of which some bits change on the way.
    pub corrupt: u64,
}

/// How long disks take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskParams {
    /// At the least.
    pub min: Duration,
    /// Usually at the most.
    pub max: Duration,
    /// Operations that take twenty times as long.
    pub slow: u64,
    /// Operations that fail, and stop the lane.
    pub fails: u64,
    /// Reads of large values that fail, give a wrong bit, or find one copy damaged for good.
    pub bad_value_reads: u64,
    /// The disk says "synced" when a write was only begun.
    pub lies: bool,
}

/// What callers do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoadParams {
    /// How many callers put, get and delete.
    pub clients: usize,
    /// How many requests a client may have in flight on the connection that it keeps. `None`: it sends one at a time,
    /// each on a new connection to any node.
    pub pipeline: Option<usize>,
    /// How many watch.
    pub watchers: usize,
    /// How many hold leases.
    pub holders: usize,
    /// The rate of clients that number their writes and retry until they know the outcome.
    pub numbered: u64,
    /// Writes that compact history.
    pub compactions: u64,
    /// How many keys they share.
    pub keys: u64,
    /// Of 10 000 values, those that fill most of a message between nodes.
    pub large: u64,
    /// Bytes of each other value, at most.
    pub bytes: u64,
    /// How long a caller pauses between two requests, at most.
    pub think_time: Duration,
    /// How long a caller waits for an answer.
    pub timeout: Duration,
}

/// Fault rates and durations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultParams {
    /// The time between two faults, on average; zero is no fault at all.
    pub every: Duration,
    /// Faults that wait, once they are due, until the cluster has committed something.
    pub after_commit: u64,
    /// How long a node stays down, at most.
    pub down: Duration,
    /// The minimum election timeout.
    pub election: Duration,
    /// How long a cut of the network lasts, at most.
    pub cut: Duration,
    /// How long a pause of a process lasts, at most.
    pub pause: Duration,
    /// Crashes that are power losses, the others being `kill -9`.
    pub power: u64,
    /// Crashes that may take the majority with them.
    pub majority_crashes: u64,
    /// Faults that isolate all nodes at once.
    pub total_partitions: u64,
    /// Faults that fill a node's disk for a while.
    pub fills: u64,
    /// Faults that cut the leader off, if one is known.
    pub isolated: u64,
    /// New leaders that are cut off at once.
    pub new_leader_isolations: u64,
    /// Faults that make a disk slow, or hang, for a while.
    pub disk_fault: u64,
    /// Faults that break TCP connections.
    pub hang_ups: u64,
    /// Faults that make a clock jump ahead.
    pub jumps: u64,
    /// Starts in which a read fails.
    pub misreads: u64,
    /// New leaders with whom figure 8 of the Raft paper is played.
    pub figure8: u64,
    /// Crashes after which one checkpoint is corrupted.
    pub corruption: u64,
    /// Crashes after which both checkpoints are corrupted.
    pub double_corruption: u64,
    /// Allows data loss on more than a minority of disks, which exceeds the guarantees.
    pub excess_corruption: bool,
    /// Crashes after which durable log data is corrupted.
    pub log_corruption: u64,
    /// Faults that take a disk away.
    pub losses: u64,
    /// Isolated leaders that receive a burst of writes that they cannot replicate.
    pub write_bursts: u64,
    /// Nodes that take over a checkpoint and crash when they have it.
    pub switch_crashes: u64,
    /// Restarts that the next crash follows at once.
    pub early_crashes: u64,
    /// Crashes after which a checkpoint without a fallback is corrupted.
    pub corruption_without_fallback: u64,
    /// Crashes after which all checkpoints of some shards are deleted or corrupted.
    pub shard_corruption: u64,
    /// The mean time between operator actions; zero disables them.
    pub operator: Duration,
    /// The time between two changes of members, on average; zero: there is none.
    pub members: Duration,
    /// The time that some messages and writes take.
    pub moment: Duration,
    /// The rate at which peers notice that a dead node's sockets closed.
    pub notice: u64,
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

const fn us(count: u64) -> Duration {
    Duration::from_micros(count)
}

impl Params {
    /// What this seed's generator draws; a theme that is given is not drawn.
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
            repair: RepairPolicy::default(),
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

    /// Lets the clients of one run in four keep their connections and pipeline. There are then fewer of them.
    ///
    /// That needs TCP. It excludes high-latency runs, whose progress checker needs writes at every node, and those
    /// of ZooKeeper's and Consul's sessions, which are to have most of the load.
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

    /// The simulated requests are too cheap to use up a turn. So with every eighth seed from 100 on, each one does.
    /// Every fourth has short turns.
    pub(crate) const fn choose_turn_budget(&mut self, seed: u64) {
        self.has_short_turns = seed >= 100 && seed % 4 == 3;
        if seed >= 100 && seed % 8 == 7 {
            self.work_per_turn = 1;
        }
    }

    /// With every fourth seed from 100 on, a read runs on a snapshot if it visits any row, or more than two.
    pub(crate) const fn choose_read_allowance(&mut self, seed: u64) {
        match seed % 8 {
            1 if seed >= 100 => self.read_work_inline = 0,
            5 if seed >= 100 => self.read_work_inline = 2 * model::Meter::VISIT,
            _ => {}
        }
    }

    /// Every fourth seed from 100 on encrypts the disks. That is not drawn, so the other seeds keep their runs.
    pub(crate) const fn choose_encryption(&mut self, seed: u64) {
        self.encryption = match (seed >= 100, seed % 8) {
            (true, 2) => Encryption::FromTheStart,
            (true, 4) => Encryption::AtRestart,
            _ => Encryption::Never,
        };
    }

    /// With two seeds of three from 100 on, nearly all values stay on disk, and hardly one fits in the cache. With every other of
    /// those, reads of values fail or give damaged bytes.
    pub(crate) fn choose_values_on_disk(&mut self, seed: u64) {
        if seed >= 100 && !seed.is_multiple_of(3) {
            self.large_value_bytes = if seed.is_multiple_of(5) { 16 } else { 2 };
            self.cache_bytes = if seed.is_multiple_of(7) { 0 } else { 1 << 10 };
            self.disk.bad_value_reads = if seed % 3 == 1 { 1_500 } else { 0 };
        }
    }

    /// Three seeds in seven of the theme `space` test reclamation. Five nodes are then in zones of 2, 2 and 1, so the lone node
    /// holds every shard and fills first.
    pub(crate) const fn choose_space_script(&mut self, seed: u64) {
        if let Some(space) = &mut self.space
            && matches!(seed % 7, 0 | 1 | 3)
        {
            space.script = SpaceScript::Reclamation;
            if !seed.is_multiple_of(7) {
                // Only on disks of the guide's size must the usual data fit again.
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

    /// With two seeds of seven from 100 on, nodes keep a backlog. Without one, a short absence already needs a checkpoint.
    pub(crate) const fn choose_backlog(&mut self, seed: u64) {
        if seed >= 100 && seed % 7 >= 5 {
            self.backlog_bytes = base::limits::BACKLOG_BYTES;
        }
    }

    /// How many nodes found the cluster. The other machines are empty until a member joins there.
    pub(crate) fn founders(&self) -> usize {
        if let Some(clients) = self.clients {
            return clients.members;
        }
        self.nodes.min(self.impatient.map_or(base::limits::VOTERS_MAX, |it| it.founders))
    }

    /// Whether a script takes the place of all workloads and faults.
    pub(crate) const fn is_scripted(&self) -> bool {
        self.impatient.is_some()
            || self.startup.is_some()
            || self.recovery.is_some()
            || self.space.is_some()
            || self.clients.is_some()
    }

    /// Whether members are replaced.
    #[must_use]
    pub const fn changes_members(&self) -> bool {
        !self.faults.members.is_zero() || self.impatient.is_some() || self.clients.is_some()
    }

    /// Whether authentication is enabled, and the rights of a user change.
    #[must_use]
    pub const fn has_users(&self) -> bool {
        matches!(self.theme, Theme::Users | Theme::Wan | Theme::Rebuilds)
    }

    /// Whether live data may exceed the quota.
    #[must_use]
    pub const fn may_exceed_quota(&self) -> bool {
        self.quota.is_some() && !self.history_fills_quota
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

    /// Every frame arrives, once, in order and as it was sent.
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
    /// No faults; peers notice every closed connection.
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
