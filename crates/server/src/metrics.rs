//! Metrics: the numbers that dashboards of etcd ask for, under its names, as far as they can be
//! told honestly.

mod queues;

use crate::inbox::Waits;
use crate::process::{Process, process};
use base::NodeId;
use node::event::Status;
use prometheus_client::encoding::{EncodeLabelSet, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use queues::SeenQueues;
pub(crate) use queues::{Counted, PeerMeter};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tls::Security;

/// One kind of call that ended in one way. Every label is one of those that this program
/// has: what a client or a peer chooses is never one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
pub(crate) struct Handled {
    pub(crate) grpc_type: &'static str,
    pub(crate) grpc_service: &'static str,
    pub(crate) grpc_method: &'static str,
    pub(crate) grpc_code: &'static str,
}

/// What the groups speak.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Spoken {
    protocol: &'static str,
}

/// Which trimaran this is: to etcd's clients all say the same.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Release {
    version: &'static str,
}

/// Whom a certificate is shown to.
#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ShownTo {
    shown_to: &'static str,
}

/// What this process counts.
#[derive(Debug)]
pub(crate) struct Metrics {
    me: NodeId,
    data_dir: PathBuf,
    certificates: Vec<(&'static str, Arc<Security>)>,
    registry: Registry,
    seen: Seen,
    leader: Mutex<Option<NodeId>>,
    leader_changes: Counter,
    appends: Histogram,
    handled: Family<Handled, Counter>,
    received: Counter,
    sent: Counter,
    health: [Gauge<u64, AtomicU64>; 2],
    queues: SeenQueues,
    /// What is counted where it waits or is lost.
    pub(crate) counted: Counted,
}

/// What a scrape sets before it reads.
#[derive(Debug, Default)]
struct Seen {
    protocol: Family<Spoken, Gauge>,
    release: Family<Release, Gauge>,
    has_leader: Gauge,
    is_leader: Gauge,
    healing: Gauge,
    committed: Gauge<u64, AtomicU64>,
    applied: Gauge<u64, AtomicU64>,
    bytes: Gauge<u64, AtomicU64>,
    bytes_in_use: Gauge<u64, AtomicU64>,
    history: Gauge<u64, AtomicU64>,
    history_kept: Gauge<u64, AtomicU64>,
    revision: Gauge<u64, AtomicU64>,
    quota: Gauge<u64, AtomicU64>,
    memory: Gauge<u64, AtomicU64>,
    descriptors: Gauge<u64, AtomicU64>,
    descriptors_max: Gauge<u64, AtomicU64>,
    started: Gauge<f64, AtomicU64>,
    clock: Gauge<f64, AtomicU64>,
    disk_wait: Gauge<f64, AtomicU64>,
    lagging: Gauge<u64, AtomicU64>,
    expiry: Family<ShownTo, Gauge>,
    disk: Gauge<u64, AtomicU64>,
    disk_free: Gauge<u64, AtomicU64>,
}

impl Metrics {
    /// `certificates`: those that this node shows, and to whom.
    pub(crate) fn new(
        me: NodeId,
        data_dir: &Path,
        certificates: Vec<(&'static str, Arc<Security>)>,
    ) -> Self {
        let mut metrics = Self {
            me,
            data_dir: data_dir.to_owned(),
            certificates,
            registry: Registry::default(),
            seen: Seen::default(),
            leader: Mutex::default(),
            leader_changes: Counter::default(),
            // etcd's buckets: 1 ms, doubled 13 times.
            appends: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            handled: Family::default(),
            received: Counter::default(),
            sent: Counter::default(),
            health: Default::default(),
            queues: SeenQueues::default(),
            counted: Counted::default(),
        };
        metrics.register_seen();
        metrics.register_counted();
        metrics.queues.register(&mut metrics.registry);
        metrics.counted.register(&mut metrics.registry);
        metrics
    }

    fn register_seen(&mut self) {
        let (seen, to) = (&self.seen, &mut self.registry);
        let leads = "Whether this member leads";
        to.register("trimaran_protocol", "What its groups speak: 1", seen.protocol.clone());
        let release = "Which trimaran this is: 1";
        to.register("trimaran_version", release, seen.release.clone());
        to.register("etcd_server_has_leader", "Whether a leader is known", seen.has_leader.clone());
        to.register("etcd_server_is_leader", leads, seen.is_leader.clone());
        let heals = "Whether part of the log was lost and is not here again: no vote until then";
        to.register("trimaran_healing", heals, seen.healing.clone());
        let numbers = [
            (
                "etcd_server_proposals_committed_total",
                "Last index known as chosen",
                &seen.committed,
            ),
            ("etcd_server_proposals_applied_total", "Last index applied", &seen.applied),
            ("etcd_mvcc_db_total_size_in_bytes", "Bytes of the state", &seen.bytes),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes in use", &seen.bytes_in_use),
            ("trimaran_history_bytes", "Bytes that a compaction would free", &seen.history),
            (
                "trimaran_history_kept_seconds",
                "How long history is kept; 0: until somebody compacts it",
                &seen.history_kept,
            ),
            ("etcd_debugging_mvcc_current_revision", "Revision of the state", &seen.revision),
            ("etcd_server_quota_backend_bytes", "Bytes the state may take; 0: any", &seen.quota),
            ("process_resident_memory_bytes", "Memory of the process", &seen.memory),
            ("process_open_fds", "Open descriptors", &seen.descriptors),
            ("process_max_fds", "Descriptors allowed", &seen.descriptors_max),
            ("trimaran_disk_bytes", "Bytes of the disk that has the data", &seen.disk),
            ("trimaran_disk_free_bytes", "Free bytes of that disk", &seen.disk_free),
        ];
        for (name, help, gauge) in numbers {
            to.register(name, help, gauge.clone());
        }
        let since = "Start of the process, in seconds since 1970";
        to.register("process_start_time_seconds", since, seen.started.clone());
        let clock = "What time it is here, in seconds since 1970";
        to.register("trimaran_clock_seconds", clock, seen.clock.clone());
        let wait = "How long the write to the log that is under way has lasted, in seconds";
        to.register("trimaran_disk_wait_seconds", wait, seen.disk_wait.clone());
        let lagging = "Reachable followers that need more than 5 s for the entries of this leader";
        to.register("trimaran_followers_lagging", lagging, seen.lagging.clone());
        let expiry =
            "When the certificate expires that is shown to clients or peers, in seconds since 1970";
        to.register("trimaran_certificate_expiry_seconds", expiry, seen.expiry.clone());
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
        // Counters to etcd too, but their names do not end as those of counters must.
        let [well, ill] = self.health.clone();
        to.register("etcd_server_health_success", "Health checks that were passed", well);
        to.register("etcd_server_health_failures", "Health checks that were failed", ill);
    }

    /// How long history is kept; `None`: until somebody compacts it.
    pub(crate) fn keeps(&self, history: Option<Duration>) {
        self.seen.history_kept.set(history.map_or(0, |period| period.as_secs().max(1)));
    }

    /// Somebody is known to lead.
    pub(crate) fn leads(&self, leader: NodeId) {
        let mut known = self.leader.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if known.replace(leader) != Some(leader) {
            self.leader_changes.inc();
        }
    }

    /// A write to the log took so long.
    pub(crate) fn appended(&self, took: Duration) {
        self.appends.observe(took.as_secs_f64());
    }

    /// So many bytes came from clients.
    pub(crate) fn received(&self, bytes: usize) {
        self.received.inc_by(bytes as u64);
    }

    /// So many bytes went to clients.
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// A health check was passed or not.
    pub(crate) fn checked(&self, well: bool) {
        let [passed, failed] = &self.health;
        let counter = if well { passed } else { failed };
        counter.inc();
    }

    /// The counter of such calls, to be kept by whoever counts often.
    pub(crate) fn handled(&self, handled: &Handled) -> Counter {
        self.handled.get_or_create(handled).clone()
    }

    /// Everything, in the text that Prometheus reads.
    pub(crate) fn text(&self, status: &Status, waits: Waits) -> String {
        self.see(status, process(&self.data_dir));
        self.queues.see(&status.queues, waits);
        let mut text = String::new();
        // A string takes everything, so this never fails.
        let _ = text::encode(&mut text, &self.registry);
        text
    }

    fn see(&self, status: &Status, process: Process) {
        let seen = &self.seen;
        let protocol = status.protocol.name();
        seen.protocol.get_or_create(&Spoken { protocol }).set(1);
        let version = env!("CARGO_PKG_VERSION");
        seen.release.get_or_create(&Release { version }).set(1);
        seen.has_leader.set(status.leader.is_some().into());
        seen.is_leader.set((status.leader == Some(self.me)).into());
        seen.healing.set(status.healing.is_some().into());
        seen.committed.set(status.commit.0);
        seen.applied.set(status.applied.0);
        seen.bytes.set(status.state.bytes);
        seen.bytes_in_use.set(status.state.bytes);
        seen.history.set(status.state.history);
        seen.revision.set(status.state.revision.0);
        seen.quota.set(status.quota.unwrap_or(0));
        seen.memory.set(process.memory);
        seen.descriptors.set(process.descriptors);
        seen.descriptors_max.set(process.descriptors_max);
        seen.disk.set(process.disk);
        seen.disk_free.set(process.disk_free);
        seen.started.set(process.started);
        seen.clock.set(process.clock);
        seen.disk_wait.set(status.disk_wait.as_secs_f64());
        seen.lagging.set(status.lagging as u64);
        for (shown_to, security) in &self.certificates {
            if let Some(expires) = security.expires() {
                seen.expiry.get_or_create(&ShownTo { shown_to }).set(expires);
            }
        }
    }
}
