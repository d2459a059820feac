//! Generates the parameters of runs with permanently high network and disk latency, and derives
//! their election deadlines.

use super::{
    NetParams, Network, Params, ProgressDeadlines, ProtocolKind, TcpParams, Theme, ms, one_of,
    some, us,
};
use base::prng::Prng;
use consensus::entry::ENTRY_COST;
use core::time::Duration;

/// The number of sequential disk syncs that an election may wait for: one already in progress, the
/// candidate's vote, the voters' votes, the first entry on the leader and on the followers, and one
/// as a margin.
const SYNCS_MAX: u32 = 6;
/// The number of election timeouts allowed for failure detection and split votes.
const ELECTIONS_MAX: u32 = 4;

impl Params {
    /// Returns the longest normal sync latency of any disk.
    #[must_use]
    pub fn sync(&self) -> Duration {
        self.slower.map_or(self.disk.max, |(_, sync)| sync.max(self.disk.max))
    }

    /// Returns the longest round-trip time, or zero if the run does not simulate TCP.
    fn trip(&self) -> Duration {
        self.tcp.as_ref().map_or(Duration::ZERO, |wire| wire.trip)
    }

    /// Returns the longest time for one round trip and one sync when there are no faults.
    pub(crate) fn commit_time(&self) -> Duration {
        self.trip().max(self.net.delay_max * 2) + self.sync() + self.turn
    }

    /// Estimates the working memory that a node needs in order to keep up with the clients.
    ///
    /// Writes get an eighth of the working memory, and a large value stays there until a checkpoint
    /// has stored it, which takes about eight syncs.
    pub(super) fn memory_for_load(&self) -> u64 {
        let per_round = self.load.clients as u64 * (self.load.bytes + ENTRY_COST as u64);
        let per_commit = u128::from(per_round) * self.commit_time().as_micros()
            / self.load.think_time.as_micros().max(1);
        u64::try_from(8 * 8 * per_commit).unwrap_or(u64::MAX)
    }

    /// Returns how long a healthy majority may go without a leader, and without committing a write.
    #[must_use]
    pub fn limits(&self) -> ProgressDeadlines {
        let lead = self.sync() * SYNCS_MAX
            + self.trip() * ProgressDeadlines::TRIPS_MAX
            + self.election * ELECTIONS_MAX;
        ProgressDeadlines {
            lead,
            commit: lead + self.sync() * 2 + self.trip() * 4 + self.load.timeout,
        }
    }

    /// Returns [`Self::limits`] adjusted for the run's protocol. A Zab leader needs an additional
    /// write, of its history, before it can serve.
    #[must_use]
    pub fn protocol_limits(&self) -> ProgressDeadlines {
        let ProgressDeadlines { lead, commit } = self.limits();
        let history =
            if self.protocol == ProtocolKind::Zab { self.sync() * 2 } else { Duration::ZERO };
        ProgressDeadlines { lead: lead + history, commit: commit + history }
    }

    /// Returns the unit of all liveness deadlines: the election timeout, scaled up in high-latency
    /// runs.
    #[must_use]
    pub fn election_budget(&self) -> Duration {
        // Catch-up traffic shares the link with new entries.
        let away = (self.faults.down + self.faults.cut) / 10;
        if self.is_far() { self.limits().lead / ELECTIONS_MAX + away } else { self.election }
    }

    /// Returns true if the run simulates high network latency and slow disks.
    #[must_use]
    pub fn is_far(&self) -> bool {
        matches!(self.theme, Theme::Far | Theme::Wan)
    }

    /// Selects the network model of a low-latency run. Unless `network` is given, this is usually
    /// TCP. It uses a separate random stream, so that the other parameters are not affected.
    pub(crate) fn connect(&mut self, network: Option<Network>, prng: &Prng) {
        let mut prng = prng.clone().fork().fork().fork().fork();
        let drawn = if prng.chance(1, 8) { Network::Lossy } else { Network::Tcp };
        if self.is_far() || self.is_scripted() || network.unwrap_or(drawn) == Network::Lossy {
            return;
        }
        let usual = self.net.delay_max * 2;
        let mut trip = one_of(&mut prng, &[usual, usual, self.heartbeat * 2]);
        // Online rebuilds are cancelled on such slow links, so a few of these runs are enough.
        if self.theme == Theme::Rebuilds && prng.chance(3, 4) {
            trip = usual;
        }
        let narrow = if self.load.large > 0 { 12_500_000 } else { 1_000_000 };
        let rate = one_of(&mut prng, &[narrow, 12_500_000, 125_000_000]);
        let queue_bytes = 32 << 20;
        let late = self.net.loss;
        let timeout = self.election * 5;
        self.tcp = Some(TcpParams { trip, rate, queue_bytes, late, timeout, unit: self.election });
        self.net = NetParams { loss: 0, twice: 0, reorder: 0, ..self.net.clone() };
        self.faults.hang_ups = one_of(&mut prng, &[0, 1_000]);
    }

    /// Chooses link latency, bandwidth and disk speed. One disk may be slower than the others.
    pub(super) fn draw_high_latency(&mut self, prng: &mut Prng) {
        self.nodes = one_of(prng, &[3, 3, 3, 5]);
        self.heartbeat = ms(100);
        self.election = ms(1_000);
        let trip = one_of(prng, &[ms(1), ms(10), ms(30), ms(100), ms(300), ms(500)]);
        let rate = one_of(prng, &[100_000, 1_000_000, 3_000_000, 12_500_000, 125_000_000]);
        let late = one_of(prng, &[0, 0, 10, 100]);
        let queue_bytes = one_of(prng, &[8 << 20, 32 << 20]);
        self.tcp = Some(TcpParams {
            trip,
            rate,
            queue_bytes,
            late,
            timeout: ms(5_000),
            unit: self.election,
        });
        self.net.quiet();
        self.slow_down(prng);
        self.size_workload(prng, rate);
        self.quota = None;
        self.keep_history = None;
        self.segment_bytes = 4 << 20;
        self.checkpoint_bytes = 16 << 20;
        let lead = self.limits().lead;
        let faults = &mut self.faults;
        faults.every = lead * one_of(prng, &[1, 2]);
        faults.election = self.election;
        faults.down = lead * one_of(prng, &[1, 2]);
        faults.cut = one_of(prng, &[ms(1_000), ms(4_000), ms(20_000)]);
        faults.pause = ms(4_000);
        faults.total_partitions = 500;
        faults.majority_crashes = 0;
        faults.new_leader_isolations = 0;
        faults.jumps = 0;
        faults.losses = 0;
        faults.write_bursts = 0;
        faults.corruption = 0;
        faults.misreads = 0;
        faults.disk_fault = one_of(prng, &[0, 2_000]);
        faults.hang_ups = one_of(prng, &[0, 1_000]);
        faults.operator = lead * one_of(prng, &[0, 2]);
        self.fault_time = faults.every * some(prng.between(10, 16));
    }

    /// Makes a high-latency run cheaper. It keeps the slow links and disks, but removes what costs
    /// the most CPU time: long quiet periods between faults, large values and large files.
    pub(super) fn shorten(&mut self, prng: &mut Prng) {
        self.segment_bytes = 256 << 10;
        self.checkpoint_bytes = one_of(prng, &[64 << 10, 16 << 20]);
        self.nodes = if prng.chance(1, 8) { 5 } else { 3 };
        self.fault_time = self.election;
        let rate = self.tcp.as_ref().map_or(0, |wire| wire.rate);
        let Self { faults, load, .. } = self;
        faults.every = self.election * 3 / 2;
        faults.after_commit = 7_500;
        faults.down = self.election * one_of(prng, &[1, 4]);
        faults.cut = one_of(prng, &[ms(1_000), ms(4_000), ms(12_000)]);
        // With this load, the clients reach the minimum number of requests at about the time the
        // faults end.
        load.clients = 160;
        load.think_time = ms(4_000);
        // Client traffic uses at most a quarter of a link's bandwidth.
        load.bytes = one_of(prng, &[0, 200, 2_000]).min(rate / 250);
    }

    fn slow_down(&mut self, prng: &mut Prng) {
        let syncs = [us(100), ms(1), ms(10), ms(50), ms(200), ms(400), ms(1_000), ms(2_000)];
        let sync = one_of(prng, &syncs);
        let worse = prng.chance(1, 3).then(|| prng.below(self.nodes as u64) as usize);
        let others = if worse.is_some() { sync.min(ms(10)) } else { sync };
        self.disk.min = others * 3 / 4;
        self.disk.max = others * 5 / 4;
        self.slower = worse.map(|node| (node, sync));
        self.disk.slow = 0;
        self.disk.fails = 0;
    }

    /// Sizes the workload to the bandwidth, so that all pending writes together occupy a link for
    /// at most a few hundred milliseconds.
    fn size_workload(&mut self, prng: &mut Prng, rate: u64) {
        let clients = &mut self.load;
        clients.clients = if self.disk.max > ms(100) { 32 } else { one_of(prng, &[8, 16]) };
        let waits: u64 = one_of(prng, &[1, 20, 100, 300]);
        clients.bytes = (rate * waits / 1_000 / clients.clients as u64).min(100_000);
        clients.think_time = ms(20).max(ms(waits * 2));
        clients.large = 0;
        clients.holders = 0;
        clients.watchers = 1;
        let most = ms(5_000) + self.disk.max * 3;
        clients.timeout = most;
        self.request_timeout = most;
    }
}
