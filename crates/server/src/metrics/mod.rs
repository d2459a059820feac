//! Prometheus metrics. They use etcd's names where the meaning matches, so that its dashboards work. Also the recent
//! events. Uses `os` and `config`.

pub(crate) mod events;
pub(crate) mod other_cluster;
mod queues;

use crate::os::process::{DiskSampler, DiskUsage, ProcessStats, process};
use base::NodeId;
use node::event::Status;
use prometheus_client::encoding::{EncodeLabelSet, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use queues::QueueGauges;
pub(crate) use queues::{BudgetMeter, InboxDepth, LiveMetrics, PeerMeter, class_name};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tls::Security;

/// Labels of a completed call. All values are constants, never chosen by a client or peer.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
pub(crate) struct Handled {
    pub(crate) grpc_type: &'static str,
    pub(crate) grpc_service: &'static str,
    pub(crate) grpc_method: &'static str,
    pub(crate) grpc_code: &'static str,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ProtocolLabel {
    protocol: &'static str,
}

/// The Trimaran version label. The etcd API reports the same version for all releases.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Release {
    version: &'static str,
}

/// Label for whether a certificate is presented to clients or peers.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ShownTo {
    shown_to: &'static str,
}

/// Labels of a TLS file.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct TlsFile {
    port: &'static str,
    file: &'static str,
}

/// All metrics of this process.
#[derive(Debug)]
pub(crate) struct Metrics {
    me: NodeId,
    disk: DiskSampler,
    certificates: Vec<(&'static str, Arc<Security>)>,
    registry: Registry,
    gauges: ScrapeGauges,
    leader: Mutex<Option<NodeId>>,
    leader_changes: Counter,
    appends: Histogram,
    handled: Family<Handled, Counter>,
    received: Counter,
    sent: Counter,
    health: [Gauge<u64, AtomicU64>; 2],
    queues: QueueGauges,
    /// Metrics that queues and connections update directly.
    pub(crate) counted: LiveMetrics,
}

/// Gauges that are refreshed on each scrape.
#[derive(Debug, Default)]
struct ScrapeGauges {
    protocol: Family<ProtocolLabel, Gauge>,
    release: Family<Release, Gauge>,
    has_leader: Gauge,
    is_leader: Gauge,
    healing: Gauge,
    diverged: Gauge,
    committed: Gauge<u64, AtomicU64>,
    applied: Gauge<u64, AtomicU64>,
    bytes: Gauge<u64, AtomicU64>,
    bytes_in_use: Gauge<u64, AtomicU64>,
    history: Gauge<u64, AtomicU64>,
    history_kept: Gauge<u64, AtomicU64>,
    revision: Gauge<u64, AtomicU64>,
    quota: Gauge<u64, AtomicU64>,
    memory: Gauge<u64, AtomicU64>,
    memory_limit: Gauge<u64, AtomicU64>,
    descriptors: Gauge<u64, AtomicU64>,
    descriptors_max: Gauge<u64, AtomicU64>,
    started: Gauge<f64, AtomicU64>,
    clock: Gauge<f64, AtomicU64>,
    disk_wait: Gauge<f64, AtomicU64>,
    lagging: Gauge<u64, AtomicU64>,
    expiry: Family<ShownTo, Gauge>,
    reload_failed: Family<TlsFile, Gauge>,
    disk: Gauge<u64, AtomicU64>,
    disk_free: Gauge<u64, AtomicU64>,
}

impl Metrics {
    /// `certificates` are those that this node presents, each with its label.
    pub(crate) fn new(
        me: NodeId,
        data_dir: &Path,
        certificates: Vec<(&'static str, Arc<Security>)>,
    ) -> Self {
        let mut metrics = Self {
            me,
            disk: DiskSampler::new(data_dir),
            certificates,
            registry: Registry::default(),
            gauges: ScrapeGauges::default(),
            leader: Mutex::default(),
            leader_changes: Counter::default(),
            // etcd's buckets: 1 ms, doubled 13 times.
            appends: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            handled: Family::default(),
            received: Counter::default(),
            sent: Counter::default(),
            health: Default::default(),
            queues: QueueGauges::default(),
            counted: LiveMetrics::default(),
        };
        metrics.register_gauges();
        metrics.register_counted();
        metrics.queues.register(&mut metrics.registry);
        metrics.counted.register(&mut metrics.registry);
        metrics
    }

    fn register_gauges(&mut self) {
        let (gauges, to) = (&self.gauges, &mut self.registry);
        let leads = "Whether this member leads";
        to.register("trimaran_protocol", "What its groups speak: 1", gauges.protocol.clone());
        let release = "Which trimaran this is: 1";
        to.register("trimaran_version", release, gauges.release.clone());
        to.register(
            "etcd_server_has_leader",
            "Whether a leader is known",
            gauges.has_leader.clone(),
        );
        to.register("etcd_server_is_leader", leads, gauges.is_leader.clone());
        let heals = "Whether part of the log was lost and is not here again: no vote until then";
        to.register("trimaran_healing", heals, gauges.healing.clone());
        let diverged =
            "Whether this node has stopped serving because a majority contradicts its writes";
        to.register("trimaran_diverged", diverged, gauges.diverged.clone());
        let numbers = [
            (
                "etcd_server_proposals_committed_total",
                "Last index known to be committed",
                &gauges.committed,
            ),
            ("etcd_server_proposals_applied_total", "Last index applied", &gauges.applied),
            ("etcd_mvcc_db_total_size_in_bytes", "Bytes of the state", &gauges.bytes),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes in use", &gauges.bytes_in_use),
            ("trimaran_history_bytes", "Bytes that a compaction would free", &gauges.history),
            (
                "trimaran_history_kept_seconds",
                "How long history is kept; 0: until somebody compacts it",
                &gauges.history_kept,
            ),
            ("etcd_debugging_mvcc_current_revision", "Revision of the state", &gauges.revision),
            ("etcd_server_quota_backend_bytes", "Bytes the state may take; 0: any", &gauges.quota),
            ("process_resident_memory_bytes", "Memory of the process", &gauges.memory),
            ("trimaran_memory_limit_bytes", "Memory allowed; 0: unknown", &gauges.memory_limit),
            ("process_open_fds", "Open descriptors", &gauges.descriptors),
            ("process_max_fds", "Descriptors allowed", &gauges.descriptors_max),
            ("trimaran_disk_bytes", "Bytes of the disk that has the data", &gauges.disk),
            ("trimaran_disk_free_bytes", "Free bytes of that disk", &gauges.disk_free),
        ];
        for (name, help, gauge) in numbers {
            to.register(name, help, gauge.clone());
        }
        let since = "Start of the process, in seconds since 1970";
        to.register("process_start_time_seconds", since, gauges.started.clone());
        let clock = "What time it is here, in seconds since 1970";
        to.register("trimaran_clock_seconds", clock, gauges.clock.clone());
        let wait = "How long the write to the log that is under way has lasted, in seconds";
        to.register("trimaran_disk_wait_seconds", wait, gauges.disk_wait.clone());
        let lagging = "Reachable followers that need more than 5 s for the entries of this leader";
        to.register("trimaran_followers_lagging", lagging, gauges.lagging.clone());
        let expiry =
            "When the certificate expires that is shown to clients or peers, in seconds since 1970";
        to.register("trimaran_certificate_expiry_seconds", expiry, gauges.expiry.clone());
        let failed = "Whether a TLS file has changed and cannot be loaded";
        to.register("trimaran_tls_reload_failed", failed, gauges.reload_failed.clone());
    }

    /// The names of counters are registered without the `_total` that they end in.
    fn register_counted(&mut self) {
        let to = &mut self.registry;
        let changes = "Changes of the leader";
        to.register("etcd_server_leader_changes_seen", changes, self.leader_changes.clone());
        let appends = "Time of one write to the log with its sync";
        to.register("etcd_disk_wal_fsync_duration_seconds", appends, self.appends.clone());
        to.register("grpc_server_handled", "Calls that ended", self.handled.clone());
        let received = "Bytes from clients";
        to.register("etcd_network_client_grpc_received_bytes", received, self.received.clone());
        to.register("etcd_network_client_grpc_sent_bytes", "Bytes to clients", self.sent.clone());
        // These are counters in etcd, but their names lack the `_total` suffix that counters must have.
        let [healthy, unhealthy] = self.health.clone();
        to.register("etcd_server_health_success", "Health checks that were passed", healthy);
        to.register("etcd_server_health_failures", "Health checks that were failed", unhealthy);
    }

    /// Records the history retention; `None`: until it is compacted explicitly.
    pub(crate) fn keeps(&self, history: Option<Duration>) {
        self.gauges.history_kept.set(history.map_or(0, |period| period.as_secs().max(1)));
    }

    /// Records the current leader and counts changes.
    pub(crate) fn leads(&self, leader: NodeId) {
        let mut known = self.leader.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if known.replace(leader) != Some(leader) {
            self.leader_changes.inc();
        }
    }

    /// Records the duration of a log write.
    pub(crate) fn appended(&self, took: Duration) {
        self.appends.observe(took.as_secs_f64());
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

    /// The counter for these labels. Hot paths should cache it.
    pub(crate) fn handled(&self, handled: &Handled) -> Counter {
        self.handled.get_or_create(handled).clone()
    }

    /// Renders all metrics in the Prometheus text format.
    pub(crate) async fn text(&self, status: &Status, waits: InboxDepth) -> String {
        let disk = self.disk.sample().await;
        self.update(status, process(), disk);
        self.queues.update(&status.queues, waits);
        let mut text = String::new();
        // Writing to a string never fails.
        let _ = text::encode(&mut text, &self.registry);
        text
    }

    fn update(&self, status: &Status, process: ProcessStats, disk: DiskUsage) {
        let gauges = &self.gauges;
        let protocol = status.protocol.name();
        gauges.protocol.get_or_create(&ProtocolLabel { protocol }).set(1);
        let version = env!("CARGO_PKG_VERSION");
        gauges.release.get_or_create(&Release { version }).set(1);
        gauges.has_leader.set(status.leader.is_some().into());
        gauges.is_leader.set((status.leader == Some(self.me)).into());
        gauges.healing.set(status.healing.is_some().into());
        gauges.diverged.set(status.diverged.is_some().into());
        gauges.committed.set(status.commit.0);
        gauges.applied.set(status.applied.0);
        gauges.bytes.set(status.state.bytes);
        gauges.bytes_in_use.set(status.state.bytes);
        gauges.history.set(status.state.history);
        gauges.revision.set(status.state.revision.0);
        gauges.quota.set(status.quota.unwrap_or(0));
        gauges.memory.set(process.memory);
        gauges.memory_limit.set(process.memory_limit);
        gauges.descriptors.set(process.descriptors);
        gauges.descriptors_max.set(process.descriptors_max);
        gauges.disk.set(disk.size);
        gauges.disk_free.set(disk.free);
        gauges.started.set(process.started);
        gauges.clock.set(process.clock);
        gauges.disk_wait.set(status.disk_wait.as_secs_f64());
        gauges.lagging.set(status.lagging as u64);
        for (shown_to, security) in &self.certificates {
            if let Some(expires) = security.expires() {
                gauges.expiry.get_or_create(&ShownTo { shown_to }).set(expires);
            }
            for (file, failed) in security.reload_failures() {
                let labels = TlsFile { port: shown_to, file };
                gauges.reload_failed.get_or_create(&labels).set(failed.into());
            }
        }
    }
}
