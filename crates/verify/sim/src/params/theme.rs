//! Adjusts the random parameters for each theme.

use super::impatient::{self, ImpatientParams};
use super::{
    ClientsParams, Dialect, Disaster, Encryption, Params, RecoveryParams, SpaceParams,
    StartupParams, TcpParams, Theme, ms, one_of, some,
};
use base::prng::Prng;
use core::time::Duration;
use node::lane::boot::ReplacementPolicy;

impl Params {
    /// Applies the theme, and removes parameter combinations that test nothing useful.
    pub(super) fn shape(&mut self, prng: &mut Prng) {
        match self.theme {
            Theme::Mixed => {
                self.fill_disks(prng);
                self.draw_small_quota(prng);
            }
            Theme::Elections => self.stress_elections(prng),
            Theme::Leases => self.stress_leases(prng),
            Theme::Shards | Theme::Users | Theme::Repair => {}
            // This is the largest clock drift that the reported age of a read accounts for.
            Theme::Consistency => self.clocks = 100,
            Theme::Far => return self.draw_high_latency(prng),
            Theme::Wan => {
                self.draw_high_latency(prng);
                return self.shorten(prng);
            }
            Theme::ZooKeeper | Theme::Consul | Theme::Apis => {
                return self.prepare_for_sessions(prng);
            }
            Theme::Large => return self.enlarge(prng),
            Theme::ShardDamage => return self.damage_shards(prng),
            Theme::Rebuilds => return self.prepare_for_rebuilds(prng),
            Theme::Impatient => return self.draw_impatient(prng),
            Theme::Health => return self.draw_health(prng),
            Theme::Startup => return self.draw_startup(prng),
            Theme::Recovery => return self.draw_recovery(prng),
            Theme::Space => return self.draw_space(prng),
            Theme::Clients => return self.draw_clients(prng),
            Theme::Installs => self.stress_installs(prng),
            Theme::Checkpoints => {
                self.stress_checkpoints(prng);
                self.fill_disks(prng);
            }
        }
        if matches!(self.theme, Theme::Shards | Theme::Users | Theme::Consistency | Theme::Repair) {
            self.prepare_for_shards(prng);
        } else {
            self.draw_corruption(prng);
        }
        if self.theme == Theme::Repair {
            self.prepare_for_repair(prng);
        }
        self.keep_in_proportion();
    }

    /// Prepares a run in which sessions use their own keyspace, with little load on the default
    /// keyspace.
    fn prepare_for_sessions(&mut self, prng: &mut Prng) {
        self.prepare_for_shards(prng);
        self.fill_disks(prng);
        // The keyspace has three replicas, so a fourth node has to serve it without a local
        // replica.
        self.nodes = self.nodes.min(4);
        if self.nodes == 3 {
            // The membership is fixed and every node holds the keyspace, so one node can safely
            // lose its replica.
            self.faults.members = Duration::ZERO;
            self.faults.losses = one_of(prng, &[0, 1_000]);
            self.faults.log_corruption = one_of(prng, &[0, 3_000]);
        }
        // With any more drift, the cluster could expire a session before its client gives it up.
        self.clocks = self.clocks.min(50);
        // Leave quiet periods between faults. Otherwise the clients would spend the whole run
        // reconnecting.
        self.fault_time = self.election * 8;
        self.faults.every = self.election * 3;
        self.faults.cut = self.election * some(prng.between(2, 4));
        self.faults.down = self.election * some(prng.between(1, 2));
        self.faults.pause = self.faults.cut;
        self.faults.total_partitions = 500;
        self.faults.new_leader_isolations = self.faults.new_leader_isolations.min(2_000);
        self.faults.majority_crashes = self.faults.majority_crashes.min(500);
        self.faults.operator *= 4;
        // Fewer turns make a run cheaper.
        self.heartbeat = self.election / 5;
        self.turn = self.turn.max(ms(1));
        self.load.clients = 2;
        self.load.watchers = 0;
        self.load.think_time = self.election;
    }

    /// Makes the run long enough for several rebuilds. The rebuild workload injects additional
    /// faults.
    fn prepare_for_rebuilds(&mut self, prng: &mut Prng) {
        self.prepare_for_sessions(prng);
        self.faults.fills = 0;
        self.faults.losses = 0;
        self.faults.log_corruption = 0;
        self.fault_time = self.election * 20;
        self.faults.every = self.election * some(prng.between(2, 6));
        // An online rebuild may pause writes for half of this.
        self.request_timeout = self.election * some(prng.between(4, 8));
        // An upload page is one eighth of this size.
        self.checkpoint_bytes = one_of(prng, &[4 << 10, 16 << 10]);
    }

    /// Prepares a run with moving shards of two data models, in which nodes often restart with
    /// damaged files. Each shard has three replicas and the membership is fixed, so all damage can
    /// be repaired.
    fn damage_shards(&mut self, prng: &mut Prng) {
        self.prepare_for_sessions(prng);
        self.nodes = one_of(prng, &[3, 4, 4, 5]);
        self.faults.members = Duration::ZERO;
        self.faults.losses = 0;
        self.faults.fills = 0;
        self.faults.shard_corruption = one_of(prng, &[3_000, 7_000]);
        self.faults.log_corruption = one_of(prng, &[0, 3_000, 7_000]);
        self.faults.corruption = one_of(prng, &[0, 3_000]);
        self.fault_time = self.election * 24;
        self.faults.every = self.election * 2;
        // With the small checkpoint size, a shard's log is truncated during the run.
        self.checkpoint_bytes = one_of(prng, &[1 << 10, 1 << 10, 16 << 10]);
        self.segment_bytes = 16 << 10;
    }

    /// Prepares a cluster with the maximum number of voters, plus two additional members.
    fn enlarge(&mut self, prng: &mut Prng) {
        self.prepare_for_sessions(prng);
        self.nodes = base::limits::VOTERS_MAX + 2;
        self.zones = one_of(prng, &[0, 3]);
        self.repair.replace_after = Some(self.election * some(prng.between(1, 3)));
        self.fault_time = self.election * 16;
        self.faults.down = self.election * some(prng.between(3, 8));
        self.faults.members = self.election * one_of(prng, &[8, 1_000]);
        self.faults.log_corruption = 0;
        // Use a separate random stream, so that the other parameters are not affected.
        self.faults.losses = one_of(&mut prng.clone().fork(), &[0, 0, 0, 2_000]);
        if self.faults.losses > 0 {
            // A run either replaces members or wipes disks, but not both.
            self.faults.members = self.election * 1_000;
        }
    }

    /// Prepares a cluster with fewer voters than nodes, and with timeouts so short that ordinary
    /// faults cause members to be declared dead.
    fn prepare_for_repair(&mut self, prng: &mut Prng) {
        self.nodes = one_of(prng, &[5, 6, 7]);
        self.zones = one_of(prng, &[0, 2, 3, 3]);
        self.repair = ReplacementPolicy {
            expected_voters: None,
            voters: Some(one_of(prng, &[1, 3, 3, 3, 4])),
            replace_after: Some(self.election * some(prng.between(1, 3))),
            remove_after: prng.chance(2, 3).then(|| self.election * some(prng.between(1, 3))),
        };
        self.fault_time = self.election * some(prng.between(25, 45));
        self.faults.every = self.election * some(prng.between(2, 5));
        self.faults.down = self.election * some(prng.between(4, 16));
        self.faults.cut = self.election * some(prng.between(2, 10));
        self.faults.members = self.election * one_of(prng, &[8, 16, 1_000]);
        self.load.think_time = self.election / 10;
        self.load.watchers = 2;
    }

    /// Chooses the corruption rates, using a separate random stream.
    fn draw_corruption(&mut self, prng: &Prng) {
        let mut prng = prng.clone().fork().fork().fork();
        self.faults.log_corruption = one_of(&mut prng, &[0, 1_000, 3_000]);
        self.faults.double_corruption = one_of(&mut prng, &[0, 0, 0, 300]);
    }

    /// Avoids parameter combinations that are useless or slow: clock jumps in runs that check
    /// timing, many nodes with few clients, and a checkpoint after every large value.
    fn keep_in_proportion(&mut self) {
        self.load.clients += 2 * self.nodes.saturating_sub(3);
        if self.load.holders > 0 || self.keep_history.is_some() {
            // Timing guarantees do not hold when clocks jump.
            self.faults.jumps = 0;
        }
        if self.load.large > 0 {
            self.checkpoint_bytes = self.checkpoint_bytes.max(4 << 20);
        }
    }

    /// Chooses the rate of full disks, using a separate random stream so that the other parameters
    /// are not affected.
    fn fill_disks(&mut self, prng: &Prng) {
        self.faults.fills = one_of(&mut prng.clone().fork(), &[0, 0, 1_000]);
    }

    /// Sometimes configures a small quota that is filled by history alone: many small writes to a
    /// few keys, and no compaction by clients. Uses a separate random stream.
    fn draw_small_quota(&mut self, prng: &Prng) {
        let mut prng = prng.clone().fork().fork();
        self.history_fills_quota = prng.chance(1, 8);
        if self.history_fills_quota {
            // Leave space for the writes that arrive while a compaction is being replicated.
            self.quota = Some(prng.between(160_000, 320_000));
            self.keep_history = Some(Duration::from_secs(3_600));
            self.load.clients = 6;
            self.load.think_time = prng.span(ms(2), ms(10));
            self.load.compactions = 0;
            self.load.large = 0;
            self.load.holders = 0;
        }
    }

    /// Configures three nodes with accurate clocks and many leases, and repeatedly isolates the
    /// leader.
    fn stress_leases(&mut self, prng: &mut Prng) {
        self.nodes = 3;
        self.clocks = 0;
        self.quota = None;
        self.net.loss = 0;
        self.load.large = 0;
        self.load.clients = 8;
        self.load.holders = 12;
        self.faults.every = self.election * some(prng.between(2, 6));
        self.faults.total_partitions = 0;
        self.faults.new_leader_isolations = 0;
        self.faults.isolated = 9_000;
        self.faults.cut = self.election * 5;
        self.faults.jumps = 0;
    }

    /// Configures three to five nodes. Most runs have no data loss, because a shard may have only
    /// one replica.
    fn prepare_for_shards(&mut self, prng: &mut Prng) {
        self.nodes = one_of(prng, &[3, 4, 5]);
        self.quota = None;
        self.keep_history = None;
        self.load.clients = 4;
        self.load.large = 0;
        self.load.holders = 0;
        self.faults.corruption = 0;
        self.faults.double_corruption = 0;
        self.faults.log_corruption = 0;
        self.faults.losses = 0;
        self.faults.fills = 0;
        self.faults.jumps = 0;
        // Use a separate random stream, so that the other parameters are not affected.
        let mut beside = prng.clone().fork();
        if beside.chance(1, 2) {
            self.faults.members = self.election * some(beside.between(2, 12));
        }
        if self.theme == Theme::Users && self.nodes == 3 && self.faults.members.is_zero() {
            // Every node holds every shard, so one node can safely lose its disk or log, and with
            // it its copy of the users.
            self.faults.losses = one_of(&mut beside, &[0, 1_000]);
            self.faults.log_corruption = one_of(&mut beside, &[0, 3_000]);
        }
        // Nodes notice either all connection changes or none.
        self.faults.notice = one_of(prng, &[0, 10_000]);
        // This choice also uses a separate random stream.
        let mut beside = prng.clone().fork().fork();
        if self.theme == Theme::Shards && beside.chance(1, 3) {
            self.enable_churn(one_of(&mut beside, &[2, 8, 24]));
        }
        self.draw_full_quota(prng);
    }

    /// Sometimes sets a quota that the workloads reach early in the run. Uses a separate random
    /// stream.
    fn draw_full_quota(&mut self, prng: &Prng) {
        let mut prng = prng.clone().fork().fork().fork();
        let bytes = match self.theme {
            Theme::Shards if self.churn == 0 => prng.between(8_000, 30_000),
            Theme::ZooKeeper => prng.between(3_000, 8_000),
            Theme::Large if self.churn == 0 => prng.between(8_000, 30_000),
            Theme::Consul | Theme::Apis => prng.between(8_000, 16_000),
            _ => return,
        };
        self.quota = prng.chance(1, 4).then_some(bytes);
    }

    /// Enables keyspace churn. Segments are kept small, because a log only forgets deleted groups
    /// when it drops a segment.
    pub(crate) const fn enable_churn(&mut self, shards_max: u64) {
        self.churn = shards_max;
        self.segment_bytes = 16 << 10;
        self.checkpoint_bytes = 16 << 10;
    }

    /// Configures three nodes with a heavy write load and long outages.
    fn stress_checkpoints(&mut self, prng: &mut Prng) {
        self.nodes = 3;
        self.checkpoint_bytes = 4 << 10;
        self.disk.fails = 0;
        self.net.loss = 0;
        self.load.large = 0;
        self.load.think_time = prng.span(ms(2), ms(10));
        self.load.clients = 8;
        self.load.watchers = 2;
        self.faults.every = self.election * some(prng.between(2, 6));
        self.faults.down = self.election * some(prng.between(4, 12));
        self.faults.corruption = one_of(prng, &[0, 3_000, 10_000]);
        self.faults.losses = one_of(prng, &[0, 2_000, 5_000]);
        self.faults.write_bursts = one_of(prng, &[0, 5_000, 10_000]);
        if self.faults.write_bursts > 0 {
            self.faults.isolated = 5_000;
            self.faults.cut = self.election * 8;
        }
    }

    /// Targets faults at the window between a checkpoint install and the second checkpoint after
    /// it.
    fn stress_installs(&mut self, prng: &mut Prng) {
        self.stress_checkpoints(prng);
        self.fill_disks(prng);
        self.faults.losses = 0;
        self.faults.down = self.election * some(prng.between(1, 4));
        self.faults.switch_crashes = 8_000;
        self.faults.early_crashes = 4_000;
        self.faults.corruption_without_fallback = one_of(prng, &[2_000, 5_000]);
    }

    /// Disables random faults, and limits the bandwidth so that even a small keyspace takes a long
    /// time to copy.
    fn draw_impatient(&mut self, prng: &mut Prng) {
        self.heartbeat = ms(200);
        self.election = ms(1_000);
        self.request_timeout = self.election * some(prng.between(3, 7));
        self.quiet();
        // Small clusters have the least redundancy, and are the cheapest to simulate.
        let members_max = one_of(prng, &[2, 2, 3, 3, 3, 3, 4, 4, 5, 7]);
        // A replacement member needs a machine of its own.
        self.nodes = members_max + 1;
        self.faults.notice = one_of(prng, &[0, 10_000, 10_000]);
        self.repair.replace_after = Some(Duration::from_secs(3_600));
        self.segment_bytes = 256 << 10;
        self.checkpoint_bytes = one_of(prng, &[128 << 10, 1 << 30]);
        self.tcp = Some(TcpParams {
            trip: one_of(prng, &[ms(1), ms(10), ms(60)]),
            rate: impatient::RATE,
            queue_bytes: 32 << 20,
            late: 0,
            timeout: self.election * 5,
            unit: self.election,
        });
        let has_consul = prng.chance(3, 4);
        self.impatient = Some(ImpatientParams {
            initial_members: one_of(prng, &[1, members_max - 1, members_max]),
            is_restored: prng.chance(1, 2),
            copy_time: self.election * one_of(prng, &[1, 5, 8, 16]),
            has_consul,
            fills_consul: has_consul && prng.chance(1, 3),
            has_shards: prng.chance(1, 4),
            is_idle: prng.chance(1, 3),
            procedures: prng.between(4, 7),
        });
    }

    /// Uses the parameters of the impatient operator, but with fast copies and enough members to
    /// tolerate failures.
    fn draw_health(&mut self, prng: &mut Prng) {
        self.draw_impatient(prng);
        self.nodes = one_of(prng, &[3, 4, 4, 5, 6]);
        self.zones = one_of(prng, &[0, 0, 3]);
        self.impatient = self.impatient.map(|drawn| ImpatientParams {
            initial_members: self.nodes - 1,
            copy_time: self.election,
            has_consul: prng.chance(1, 3),
            fills_consul: false,
            has_shards: prng.chance(1, 3),
            procedures: 8,
            ..drawn
        });
    }

    /// Disables random faults, and scales all sizes down to about a thousandth of their defaults.
    fn draw_space(&mut self, prng: &mut Prng) {
        self.heartbeat = ms(200);
        self.election = ms(1_000);
        self.request_timeout = ms(3_000);
        self.quiet();
        self.faults.notice = one_of(prng, &[0, 10_000]);
        self.nodes = one_of(prng, &[1, 3, 3, 3, 4, 5]);
        // The fourth node is a standby.
        self.repair.voters = (self.nodes == 4).then_some(3);
        self.segment_bytes = 64 << 10;
        self.checkpoint_bytes = 64 << 10;
        self.sweep_per_turn = base::limits::SWEEP_PER_TURN;
        self.backlog_bytes = base::limits::BACKLOG_BYTES;
        // The data must be large compared to the fixed overhead in the sizing guide's formula.
        let value_bytes = one_of(prng, &[1_000, 4_000, 8_000]);
        self.space = Some(SpaceParams {
            disk_percent: one_of(prng, &[100, 100, 70, 50, 35]),
            keys: prng.between(300_000, 600_000) / value_bytes as u64,
            value_bytes,
            episodes: prng.between(1, 3),
            script: super::SpaceScript::Hints,
        });
    }

    /// Disables random faults. The election timeout is the server's default, because the client's
    /// timeouts are constants.
    fn draw_clients(&mut self, prng: &mut Prng) {
        self.heartbeat = ms(200);
        self.election = ms(1_000);
        self.request_timeout = ms(7_000);
        self.quiet();
        self.faults.notice = 10_000;
        self.segment_bytes = 256 << 10;
        self.checkpoint_bytes = one_of(prng, &[32 << 10, 1 << 30]);
        let members = one_of(prng, &[3, 3, 3, 3, 5]);
        // Each replacement member gets a new machine, so that no address is reused.
        self.nodes = 2 * members;
        self.clients = Some(ClientsParams {
            members,
            faults: prng.between(2, 4),
            token_ttl: one_of(prng, &[None, Some(ms(3_000)), Some(ms(8_000)), Some(ms(20_000))]),
            are_dead_addresses_unresponsive: prng.chance(1, 3),
            loses_responses: prng.chance(1, 2),
        });
    }

    /// Disables random faults, and makes the logs span several segments and checkpoints.
    fn draw_recovery(&mut self, prng: &mut Prng) {
        self.heartbeat = ms(200);
        self.election = ms(1_000);
        self.request_timeout = ms(3_000);
        self.quiet();
        self.faults.notice = one_of(prng, &[0, 10_000]);
        self.repair.replace_after = Some(Duration::from_secs(3_600));
        self.segment_bytes = one_of(prng, &[16 << 10, 64 << 10]);
        self.checkpoint_bytes = one_of(prng, &[4 << 10, 16 << 10, 1 << 30]);
        if prng.chance(1, 3) {
            self.encryption = Encryption::FromTheStart;
        }
        let large_value_bytes = one_of(prng, &[self.large_value_bytes, 200]);
        let disaster = {
            use Disaster::{
                DamagedMajority, DamagedMetadata, DamagedShard, LostCluster, MissedResharding,
            };
            let damage = one_of(prng, &[DamagedShard, DamagedMajority, DamagedMajority]);
            let other = one_of(prng, &[DamagedMetadata, MissedResharding, LostCluster]);
            one_of(prng, &[damage, damage, other])
        };
        // The script that takes backups does not load large values.
        self.large_value_bytes = if disaster == Disaster::LostCluster {
            base::limits::LARGE_VALUE_BYTES
        } else {
            large_value_bytes
        };
        let replicas = if disaster == Disaster::DamagedShard {
            // The metadata group must keep its quorum when a majority of the shard's replicas is
            // damaged.
            let replicas = one_of(prng, &[1, 3, 3]);
            self.nodes = replicas + 2;
            replicas
        } else {
            self.nodes = match disaster {
                Disaster::DamagedMajority => one_of(prng, &[1, 2, 3, 3, 3, 5]),
                Disaster::DamagedMetadata => 1,
                _ => 3,
            };
            self.nodes.min(3)
        };
        self.recovery = Some(RecoveryParams {
            disaster,
            initial_members: None,
            shards: one_of(prng, &[1, 2, 4]),
            replicas,
            writes: one_of(prng, &[10, 40, 120]),
            restarts: one_of(prng, &[0, 0, 1, 3]),
        });
    }

    /// Configures three nodes with frequent elections and few other faults.
    fn stress_elections(&mut self, prng: &mut Prng) {
        self.nodes = 3;
        self.clocks = 0;
        self.disk.fails = 0;
        self.quota = None;
        self.keep_history = None;
        self.net.loss = 0;
        self.load.holders = 0;
        self.load.numbered = 0;
        self.load.compactions = 0;
        self.load.large = one_of(prng, &[0, 300]);
        self.faults.every = self.election * some(prng.between(3, 6));
        self.faults.total_partitions = 8_000;
        self.faults.new_leader_isolations = one_of(prng, &[0, 2_000, 8_000]);
        self.faults.figure8 = one_of(prng, &[0, 5_000]);
        self.faults.cut = self.election * 4;
    }

    /// Disables random faults. The timing is the server's default, because the startup timeouts are
    /// constants.
    fn draw_startup(&mut self, prng: &mut Prng) {
        use Dialect::{Expected, Invited, Listed, Numbered, Signalled, TwoSeeds};
        self.heartbeat = ms(100);
        self.election = ms(1_000);
        self.request_timeout = ms(3_000);
        self.quiet();
        self.faults.notice = 0;
        let members = one_of(prng, &[1, 2, 3, 3, 3, 3, 3, 5, 4, 5]);
        let mut dialect = one_of(prng, &[Listed, Listed, Signalled, Numbered, Expected, Invited]);
        if dialect == Expected && members > 3 && prng.chance(2, 3) {
            dialect = TwoSeeds;
        }
        let initial_members = match dialect {
            TwoSeeds => 3,
            Listed | Signalled => one_of(prng, &[1, 1, members.min(2), members, members]),
            Numbered => one_of(prng, &[members / 2 + 1, members]),
            Expected => members,
            Invited => one_of(prng, &[1, members]),
        };
        self.nodes = 2 * members;
        self.startup =
            Some(StartupParams { dialect, members, initial_members, episodes: prng.between(3, 6) });
    }
}
