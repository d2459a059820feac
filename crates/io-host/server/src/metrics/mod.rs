//! Prometheus metrics. They use etcd's names where the meaning matches, so that its dashboards work. Also the recent
//! events. Uses `os` and `config`.

pub(crate) mod calls;

pub(crate) mod events;
mod links;
pub(crate) mod other_cluster;
mod queues;
mod recent;
mod scrape;
pub(crate) mod zookeeper;

use self::zookeeper::ZooKeeperMeters;
use crate::config::ServerConfig;
use crate::os::process::{DiskSampler, process};
use api::zookeeper::Figure;
use base::NodeId;
use calls::CallMeters;

use node::event::{KeyspaceLoad, Status};
use parking_lot::Mutex;
use prometheus_client::encoding::text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
pub(crate) use queues::{InboxDepth, LiveMetrics, PeerMeter, class_name};
use recent::RecentLoad;
use scrape::Scrape;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tls::Security;

/// All metrics of this process.
#[derive(Debug)]
pub(crate) struct Metrics {
    me: NodeId,
    disk: DiskSampler,
    certificates: Vec<(&'static str, Arc<Security>)>,
    registry: Registry,
    /// `None`: until it is compacted explicitly.
    keep_history: Option<Duration>,
    memory_limit: Option<u64>,
    leader: Mutex<Option<NodeId>>,
    leader_changes: Counter,
    appends: Histogram,
    appended_bytes: Counter,
    checkpoint_files: Histogram,
    pub(crate) calls: CallMeters,
    pub(crate) recent: Arc<RecentLoad>,
    received: Counter,
    sent: Counter,
    health: [Gauge<u64, AtomicU64>; 2],
    /// The last result of each check of `/livez` and `/readyz`, and the count of each result.
    check_results: Family<[(&'static str, &'static str); 2], Gauge>,
    check_counts: Family<[(&'static str, &'static str); 3], Counter>,
    /// Metrics that queues and connections update directly.
    pub(crate) counted: LiveMetrics,
    pub(crate) zookeeper: ZooKeeperMeters,
    /// Whether the node has a listener for Consul's HTTP API.
    pub(crate) serves_consul: bool,
    /// `Lane::copied_entries`, until the node is ready.
    pub(crate) copied_entries: Gauge<u64, AtomicU64>,
}

impl Metrics {
    /// `certificates` are those that this node presents, each with its label.
    pub(crate) fn new(
        me: NodeId,
        config: &ServerConfig,
        certificates: Vec<(&'static str, Arc<Security>)>,
    ) -> Self {
        let recent = Arc::default();
        let mut metrics = Self {
            me,
            disk: DiskSampler::new(&config.data_dir),
            certificates,
            registry: Registry::default(),
            keep_history: config.keep_history,
            memory_limit: config.memory_limit,
            leader: Mutex::default(),
            leader_changes: Counter::default(),
            // etcd's buckets: 1 ms, doubled 13 times.
            appends: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            appended_bytes: Counter::default(),
            checkpoint_files: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            calls: CallMeters::new(&recent),
            recent,
            received: Counter::default(),
            sent: Counter::default(),
            health: Default::default(),
            check_results: Family::default(),
            check_counts: Family::default(),
            counted: LiveMetrics::default(),
            zookeeper: ZooKeeperMeters::new(config),
            serves_consul: !config.consul.listen.is_empty(),
            copied_entries: Gauge::default(),
        };
        metrics.register_counted();
        metrics.counted.register(&mut metrics.registry);
        metrics
    }

    /// The names of counters are registered without the `_total` that they end in.
    fn register_counted(&mut self) {
        let to = &mut self.registry;
        let changes = "Changes of the leader";
        to.register("etcd_server_leader_changes_seen", changes, self.leader_changes.clone());
        let appends = "Time of one write to the log with its sync";
        to.register("etcd_disk_wal_fsync_duration_seconds", appends, self.appends.clone());
        to.register(
            "etcd_disk_wal_write_bytes",
            "Bytes of those writes",
            self.appended_bytes.clone(),
        );
        let files = "Time of writing one file of a checkpoint with its sync";
        to.register(
            "etcd_disk_backend_commit_duration_seconds",
            files,
            self.checkpoint_files.clone(),
        );
        self.calls.register(to);
        let received = "Bytes from clients";
        to.register("etcd_network_client_grpc_received_bytes", received, self.received.clone());
        to.register("etcd_network_client_grpc_sent_bytes", "Bytes to clients", self.sent.clone());
        // These are counters in etcd, but their names lack the `_total` suffix that counters must have.
        let [healthy, unhealthy] = self.health.clone();
        to.register("etcd_server_health_success", "Health checks that were passed", healthy);
        to.register("etcd_server_health_failures", "Health checks that were failed", unhealthy);
        let results = "Whether a check of /livez or /readyz passed the last time";
        to.register("etcd_server_healthcheck", results, self.check_results.clone());
        to.register("etcd_server_healthchecks", "Runs of those checks", self.check_counts.clone());
    }

    /// Records the current leader and counts changes.
    pub(crate) fn leads(&self, leader: NodeId) {
        let mut known = self.leader.lock();
        if known.replace(leader) != Some(leader) {
            self.leader_changes.inc();
        }
    }

    /// Records the size and duration of a log write.
    pub(crate) fn appended(&self, bytes: usize, took: Duration) {
        self.appended_bytes.inc_by(bytes as u64);
        self.appends.observe(took.as_secs_f64());
        self.recent.syncs.observe(took);
    }

    /// Counts bytes received from clients.
    pub(crate) fn received(&self, bytes: usize) {
        self.received.inc_by(bytes as u64);
    }

    /// Counts bytes sent to clients.
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// Counts the result of a health check.
    pub(crate) fn checked(&self, healthy: bool) {
        let [passed, failed] = &self.health;
        let counter = if healthy { passed } else { failed };
        counter.inc();
    }

    /// Records the result of one check; `kind` is `livez` or `readyz`.
    pub(crate) fn ran_check(&self, kind: &'static str, name: &'static str, passed: bool) {
        let status = if passed { "success" } else { "error" };
        self.check_results.get_or_create(&[("name", name), ("type", kind)]).set(passed.into());
        self.check_counts
            .get_or_create(&[("name", name), ("status", status), ("type", kind)])
            .inc();
    }

    /// Records the duration of a write to a checkpoint.
    pub(crate) fn wrote_checkpoint_file(&self, took: Duration) {
        self.checkpoint_files.observe(took.as_secs_f64());
    }

    /// Renders all metrics in the Prometheus text format.
    pub(crate) async fn text(
        &self,
        status: &Status,
        load: &[KeyspaceLoad],
        waits: InboxDepth,
        zookeeper: &[Figure],
    ) -> String {
        let disk = self.disk.sample().await;
        let mut scrape = Scrape::default();
        scrape.add_status(self.me, status, self.keep_history);
        scrape.add_queues(&status.queues, waits);
        scrape.add_delays(status.delays);
        self.counted.links.register(self.me, &mut scrape.0);
        scrape.add_load(load);
        scrape.add_zookeeper(zookeeper);
        scrape.add_process(process(self.memory_limit), disk);
        scrape.add_certificates(&self.certificates);
        let mut text = String::new();
        // Writing to a string never fails.
        let _ = text::encode_registry(&mut text, &scrape.0);
        let _ = text::encode(&mut text, &self.registry);
        text
    }
}
