//! Prometheus metrics and recent events. Metrics use etcd's names where the meaning matches, so
//! that etcd dashboards keep working. Uses `os` and `bounds`.

pub(crate) mod calls;

pub(crate) mod events;
mod links;
pub(crate) mod notes;
pub(crate) mod other_cluster;
mod queues;
mod recent;
mod scrape;
pub(crate) mod zookeeper;

use self::zookeeper::ZooKeeperMeters;
use crate::client_memory::ClientMemory;
use crate::os::process::{DiskSampler, process};
use api::zookeeper::Figure;
use base::NodeId;
use calls::CallMeters;
use config::ServerConfig;

use node::event::{KeyspaceLoad, Status};
use parking_lot::Mutex;
use prometheus_client::encoding::text;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
pub(crate) use queues::{InboxDepth, LiveMetrics, PeerMeter, class_name};
use recent::RecentLoad;
use scrape::Scrape;
use std::sync::Arc;
use std::time::Duration;
use tls::Security;

/// All metrics of this process.
#[derive(Debug)]
pub(crate) struct Metrics {
    me: NodeId,
    disk: DiskSampler,
    certificates: Vec<(&'static str, Arc<Security>)>,
    registry: Registry,
    /// How long history is retained. If `None`, it is kept until it is compacted explicitly.
    keep_history: Option<Duration>,
    memory_limit: Option<u64>,
    leader: Mutex<Option<NodeId>>,
    appends: Histogram,
    checkpoint_files: Histogram,
    pub(crate) clients: ClientMemory,
    pub(crate) calls: CallMeters,
    pub(crate) recent: Arc<RecentLoad>,
    /// Metrics that queues and connections update directly.
    pub(crate) counted: LiveMetrics,
    pub(crate) zookeeper: ZooKeeperMeters,
    /// True if the node has a listener for the Consul HTTP API.
    pub(crate) serves_consul: bool,
}

impl Metrics {
    /// Creates the metrics. `certificates` lists the certificates that this node presents, each
    /// with its label.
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
            // The same buckets as etcd: 1 ms, doubled 13 times.
            appends: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            checkpoint_files: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            clients: ClientMemory::of(config),
            calls: CallMeters::new(&recent),
            recent,
            counted: LiveMetrics::default(),
            zookeeper: ZooKeeperMeters::new(config),
            serves_consul: !config.consul.listen.is_empty(),
        };
        let to = &mut metrics.registry;
        let help = "Latency of writing and syncing one append to the write-ahead log, in seconds";
        to.register("etcd_disk_wal_fsync_duration_seconds", help, metrics.appends.clone());
        let help = "Latency of writing and syncing one checkpoint file, in seconds";
        to.register(
            "etcd_disk_backend_commit_duration_seconds",
            help,
            metrics.checkpoint_files.clone(),
        );
        metrics.calls.register(to);
        metrics.counted.register(to);
        metrics
    }

    /// Records the current leader and counts changes.
    pub(crate) fn leads(&self, leader: NodeId) {
        let mut known = self.leader.lock();
        if known.replace(leader) != Some(leader) {
            self.counted.leader_changes.inc();
        }
    }

    /// Records the size and duration of a log write.
    pub(crate) fn appended(&self, bytes: usize, took: Duration) {
        self.counted.appended_bytes.inc_by(bytes as u64);
        self.appends.observe(took.as_secs_f64());
        self.recent.syncs.observe(took);
    }

    /// Records the duration of a checkpoint file write.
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
        self.counted.client_memory.set(self.clients.used());
        self.counted.client_memory_max.set(self.clients.limit());
        scrape.add_certificates(&self.certificates);
        let mut text = String::new();
        // Writing to a string never fails.
        let _ = text::encode_registry(&mut text, &scrape.0);
        let _ = text::encode(&mut text, &self.registry);
        text
    }
}
