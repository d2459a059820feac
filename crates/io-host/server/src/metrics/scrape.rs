//! The metrics that are computed on each scrape: the node's status, its queues and their limits,
//! and process statistics.

use super::queues::{InboxDepth, Labels, class_name};
use crate::bounds::{INBOX_FRAME_BYTES_MAX, PEER_QUEUE_BYTES_MAX};
use crate::os::process::{DiskUsage, ProcessStats};
use api::etcd::VERSION;
use api::zookeeper::Figure;
use base::NodeId;
use base::limits::{REQUESTS_MAX, WATCHES_MAX};
use node::event::ValueCounts;
use node::event::{Class, Delays, KeyspaceLoad, Queues, Status, VersionStatus};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tls::Security;

/// The number of busiest shards that get their own series.
const HOT_SHARDS_MAX: usize = 10;

/// The metrics of one scrape.
#[derive(Debug, Default)]
pub(super) struct Scrape(pub(super) Registry);

impl Scrape {
    #[rustfmt::skip]
    pub(super) fn add_status(
        &mut self,
        me: NodeId,
        status: &Status,
        keep_history: Option<Duration>,
    ) {
        let Status { leader, repairing, diverged, state, .. } = status;
        let protocol = status.protocol.name();
        self.info("trimaran_protocol", "The consensus protocol in use, as a label with the constant value 1", "protocol", protocol);
        // Export the Trimaran version separately, because the etcd API version is the same for all
        // releases.
        let version = env!("CARGO_PKG_VERSION");
        self.info("trimaran_version", "The Trimaran version, as a label with the constant value 1", "version", version);
        self.add_cluster_version(status.version);
        self.info("etcd_server_version", "The etcd API version, as a label with the constant value 1", "server_version", VERSION);
        let minor = VERSION.rsplit_once('.').map_or(VERSION, |it| it.0);
        let help = "The major and minor etcd API version, as a label with the constant value 1";
        self.info("etcd_cluster_version", help, "cluster_version", minor);
        let id = format!("{:x}", me.0);
        self.info("etcd_server_id", "The ID of this member, as a label with the constant value 1", "server_id", &id);
        let alarms = state.alarms_with_disks(&status.full_disks).len() as u64;
        let kept = keep_history.map_or(0, |period| period.as_secs().max(1));
        self.numbers(&[
            ("etcd_server_has_leader", "Whether a leader is known (1) or not (0)", leader.is_some().into()),
            ("etcd_server_is_leader", "Whether this member is the leader (1) or not (0)", (*leader == Some(me)).into()),
            ("etcd_server_is_learner", "Whether this member is a learner (1) or not (0)", status.learner.into()),
            ("etcd_debugging_mvcc_keys_total", "Number of keys in the default keyspace", state.keys),
            ("trimaran_disk_full", "Whether the disk is too full for new entries (1) or not (0)", status.disk_full.into()),
            ("trimaran_disk_needed_bytes", "Recommended free disk space, in bytes", status.disk_needed),
            ("trimaran_disk_missing_bytes", "Additional disk space needed to catch up, in bytes", status.disk_missing),
            ("trimaran_disk_headroom_bytes", "Disk space available for shard copies and rebuilds, in bytes", status.spare.map_or(0, |it| it.disk)),
            ("trimaran_disk_reserve_bytes", "Disk space reserved for recovering from a full disk", status.disk_reserve),
            ("trimaran_alarms", "Number of active alarms, which block writes", alarms),
            ("trimaran_healing", "Whether the log is being repaired from peers (1) or not (0)", repairing.is_some().into()),
            ("trimaran_diverged", "Whether the log has diverged from the majority (1) or not (0)", diverged.is_some().into()),
            ("etcd_server_proposals_committed_total", "Index of the last committed log entry", status.commit.0),
            ("etcd_server_proposals_applied_total", "Index of the last applied log entry", status.applied.0),
            ("etcd_mvcc_db_total_size_in_bytes", "Total size of the default keyspace, in bytes", state.bytes),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the default keyspace that is in use, in bytes", state.bytes),
            ("trimaran_history_bytes", "Number of bytes that a compaction would free", state.history),
            ("trimaran_history_kept_seconds", "History retention period in seconds, or 0 if unlimited", kept),
            ("etcd_debugging_mvcc_current_revision", "Current revision of the default keyspace", state.revision.0),
            ("etcd_server_quota_backend_bytes", "Storage quota in bytes, or 0 if there is none", status.quota.unwrap_or(0)),
            ("trimaran_followers_lagging", "Number of followers that are more than 5 s behind", status.lagging as u64),
        ]);
        let wait = ConstGauge::new(status.disk_wait.as_secs_f64());
        self.0.register("trimaran_disk_wait_seconds", "Time spent on the current log write so far, in seconds", wait);
    }

    fn add_cluster_version(&mut self, status: VersionStatus) {
        let cluster = status.cluster.0.into();
        let newest = status.supported.newest.0.into();
        let behind = status.members_behind as u64;
        self.numbers(&[
            (
                "trimaran_cluster_version",
                "Current cluster version, which determines the data formats",
                cluster,
            ),
            (
                "trimaran_cluster_version_supported",
                "Highest cluster version that this member supports",
                newest,
            ),
            (
                "trimaran_members_not_upgraded",
                "Number of members that do not support this member's highest cluster version",
                behind,
            ),
        ]);
    }

    pub(super) fn add_delays(&mut self, delays: Delays) {
        let Delays { late_heartbeats, slow_read_indexes, failed_read_indexes } = delays;
        for (name, help, count) in [
            (
                "etcd_server_heartbeat_send_failures",
                "Total number of times this member sent its heartbeats late while it was a \
                 leader",
                late_heartbeats,
            ),
            (
                "etcd_server_slow_read_indexes",
                "Total number of slow read index requests",
                slow_read_indexes,
            ),
            (
                "etcd_server_read_indexes_failed",
                "Total number of failed read index requests",
                failed_read_indexes,
            ),
        ] {
            self.0.register(name, help, ConstCounter::new(count));
        }
    }

    pub(super) fn add_process(&mut self, process: ProcessStats, disk: DiskUsage) {
        self.numbers(&[
            ("process_resident_memory_bytes", "Resident memory size in bytes", process.memory),
            (
                "process_virtual_memory_bytes",
                "Virtual memory size in bytes",
                process.virtual_memory,
            ),
            (
                "trimaran_memory_limit_bytes",
                "Memory limit in bytes, or 0 if unknown",
                process.memory_limit,
            ),
            ("process_open_fds", "Number of open file descriptors", process.descriptors),
            ("process_max_fds", "Maximum number of open file descriptors", process.descriptors_max),
            ("os_fd_used", "Number of open file descriptors", process.descriptors),
            ("os_fd_limit", "Maximum number of open file descriptors", process.descriptors_max),
            ("trimaran_disk_bytes", "Total size of the data disk in bytes", disk.size),
            ("trimaran_disk_free_bytes", "Free space on the data disk in bytes", disk.free),
        ]);
        ingress::allocator::register(self.0.sub_registry_with_prefix("trimaran"));
        let started = ConstGauge::new(process.started);
        let clock = ConstGauge::new(process.clock);
        self.0.register(
            "process_start_time_seconds",
            "Start time of the process, in seconds since the Unix epoch",
            started,
        );
        self.0.register(
            "process_cpu_seconds",
            "Total user and system CPU time in seconds",
            ConstCounter::new(process.cpu_seconds),
        );
        self.0.register(
            "trimaran_clock_seconds",
            "Current Unix time on this member, in seconds",
            clock,
        );
    }

    /// Adds the TLS metrics. `certificates` lists the certificates that this node presents, each
    /// with its label.
    pub(super) fn add_certificates(&mut self, certificates: &[(&'static str, Arc<Security>)]) {
        let all = certificates.iter();
        let expiry = all.clone().filter_map(|(to, it)| Some(([("shown_to", *to)], it.expires()?)));
        self.labelled(
            "trimaran_certificate_expiry_seconds",
            "Unix time at which the certificate expires",
            expiry,
        );
        let expiry =
            all.clone().filter_map(|(port, it)| Some(([("port", *port)], it.authority_expires()?)));
        self.labelled(
            "trimaran_authority_expiry_seconds",
            "Unix time at which the first trusted CA certificate expires",
            expiry,
        );
        // Incoming and outgoing peer connections share one handshake pool.
        let pools = all.clone().filter(|(port, _)| *port != "dialled_peers");
        let waiting = pools.map(|(port, it)| ([("port", *port)], it.handshakes_waiting() as i64));
        self.labelled(
            "trimaran_tls_handshakes_waiting",
            "Number of TLS handshakes waiting for a thread",
            waiting,
        );
        let failures = all.flat_map(|(port, it)| {
            let files = it.reload_failures().into_iter();
            files.map(|(file, failed)| ([("port", *port), ("file", file)], failed.into()))
        });
        self.labelled(
            "trimaran_tls_reload_failed",
            "Whether a changed TLS file failed to load (1) or not (0)",
            failures,
        );
    }

    /// Adds the queue metrics. The limits are exported too, so that alerts can detect a nearly full
    /// queue.
    #[rustfmt::skip]
    pub(super) fn add_queues(&mut self, lane: &Queues, inbox: InboxDepth) {
        let pending = lane.writes_parked + lane.writes_forwarded + lane.writes_placed;
        let counts = [
            ("trimaran_inbox_requests", "Number of requests queued for the event loop", inbox.requests),
            ("trimaran_inbox_request_bytes", "Size of the requests queued for the event loop, in bytes", inbox.request_bytes),
            ("trimaran_requests_in_flight", "Number of requests in flight", lane.requests),
            ("trimaran_requests_in_flight_max", "Maximum number of requests in flight", REQUESTS_MAX),
            ("trimaran_request_bytes_in_flight", "Size of the requests in flight, in bytes", lane.request_bytes),
            ("trimaran_request_bytes_in_flight_max", "Maximum size of the requests in flight, in bytes", lane.request_bytes_max),
            ("trimaran_writes_parked", "Number of writes waiting for a leader or for memory", lane.writes_parked),
            ("trimaran_writes_forwarded", "Number of pending writes forwarded to the leader", lane.writes_forwarded),
            ("etcd_server_proposals_pending", "Number of writes waiting for a response", pending),
            ("trimaran_log_pending_bytes", "Number of log bytes that are not yet durable", lane.log_bytes),
            ("trimaran_messages_waiting", "Number of peer messages that are deferred or waiting for a disk write", lane.messages),
            ("etcd_debugging_mvcc_watcher_total", "Number of open watches", lane.watches),
            ("trimaran_watches_relayed", "Number of watches on shards held by other members", lane.watches_relayed),
            ("trimaran_response_part_bytes", "Bytes of large responses in transit between members", lane.part_bytes),
            ("trimaran_costly_reads", "Number of expensive reads pending outside the event loop", lane.expensive_reads),
            ("trimaran_watches_max", "Maximum number of open watches", WATCHES_MAX),
            ("etcd_debugging_mvcc_slow_watcher_total", "Number of watches waiting for a slow client", lane.watches_stalled),
            ("trimaran_inbox_frame_bytes_max", "Maximum bytes of queued peer frames per traffic class", INBOX_FRAME_BYTES_MAX),
            ("trimaran_peer_queue_bytes_max", "Maximum bytes queued for sending per peer connection", PEER_QUEUE_BYTES_MAX),
        ];
        self.numbers(&counts.map(|(name, help, count)| (name, help, count as u64)));
        self.numbers(&[
            ("trimaran_log_backlog_bytes", "Log bytes kept in memory for absent or lagging members", lane.backlog_bytes),
            ("trimaran_watch_stalls", "Total number of times a watch had to wait for its client", lane.watch_stalls),
            ("trimaran_watch_backlog_bytes", "Bytes of changes not yet delivered to watches", lane.watch_backlog_bytes),
        ]);
        self.add_values(lane.values);
        self.add_memory(lane);
        let frames = Class::ALL.into_iter().zip(inbox.frame_bytes);
        let frames = frames.map(|(class, bytes)| ([("class", class_name(class))], bytes as i64));
        self.labelled("trimaran_inbox_frame_bytes", "Bytes of peer frames queued for the event loop", frames);
    }

    fn add_memory(&mut self, lane: &Queues) {
        let parts = [
            ("data", lane.memory.data),
            ("history", lane.memory.history),
            ("log", lane.memory.log),
            ("unsaved_values", lane.memory.unsaved_values),
            ("value_cache", lane.values.cache_bytes),
            ("requests", lane.request_bytes as u64),
        ];
        self.numbers(&[(
            "trimaran_memory_data_limit_bytes",
            "Memory available for data and history, in bytes, or 0 if unknown",
            lane.memory.data_max.unwrap_or(0),
        )]);
        self.labelled(
            "trimaran_memory_bytes",
            "Estimated memory used for replicas, cached values and requests, in bytes",
            parts.map(|(part, bytes)| ([("part", part)], bytes.cast_signed())),
        );
    }

    fn add_values(&mut self, values: ValueCounts) {
        self.numbers(&[
            (
                "trimaran_value_stored_bytes",
                "Total size of the large values stored on disk, in bytes",
                values.stored_bytes,
            ),
            (
                "trimaran_value_cache_bytes",
                "Size of the large values in the cache, in bytes",
                values.cache_bytes,
            ),
            (
                "trimaran_value_loaded_bytes",
                "Size of the large values currently loaded into memory, in bytes",
                values.loaded_bytes,
            ),
            (
                "trimaran_value_loads_waiting",
                "Number of requests waiting for their large values to start loading",
                values.waiting as u64,
            ),
            (
                "trimaran_values_unreadable",
                "Number of requested large values that cannot be read from disk or from any peer",
                values.unreadable as u64,
            ),
            (
                "trimaran_value_chunks_damaged",
                "Number of large-value chunks that have no intact copy",
                values.damaged_chunks as u64,
            ),
        ]);
        let counters = [
            ("trimaran_value_reads", "Total number of large values read from disk", values.reads),
            (
                "trimaran_values_repaired",
                "Total number of unreadable large values that were repaired from a peer",
                values.repaired,
            ),
        ];
        for (name, help, value) in counters {
            self.0.register(name, help, ConstCounter::new(value));
        }
    }

    /// Adds the per-keyspace series, and one series for each of the busiest shards.
    pub(super) fn add_load(&mut self, keyspaces: &[KeyspaceLoad]) {
        let [reads, writes, written]: [Family<Labels<1>, Counter>; 3] = Default::default();
        let [keys, bytes, quota, alarms]: [Family<Labels<1>, Gauge>; 4] = Default::default();
        let hot = Family::<Labels<2>, Gauge>::default();
        let mut active = Vec::new();
        for load in keyspaces {
            let labels = [("keyspace", load.name.clone())];
            reads.get_or_create(&labels).inc_by(load.total.reads);
            writes.get_or_create(&labels).inc_by(load.total.writes);
            written.get_or_create(&labels).inc_by(load.total.written_bytes);
            keys.get_or_create(&labels).set(load.keys.cast_signed());
            bytes.get_or_create(&labels).set(load.bytes.cast_signed());
            quota.get_or_create(&labels).set(load.quota.cast_signed());
            alarms.get_or_create(&labels).set(load.alarmed.cast_signed());
            active.extend(
                load.active.iter().map(|(shard, rate)| (Reverse(*rate), &load.name, shard)),
            );
        }
        active.sort_unstable();
        for (Reverse(rate), name, shard) in active.into_iter().take(HOT_SHARDS_MAX) {
            let labels = [("keyspace", name.clone()), ("shard", shard.to_string())];
            hot.get_or_create(&labels).set(rate.cast_signed());
        }
        self.0.register(
            "trimaran_keyspace_reads",
            "Total number of reads served by this member",
            reads,
        );
        self.0.register(
            "trimaran_keyspace_writes",
            "Total number of writes served by this member",
            writes,
        );
        self.0.register(
            "trimaran_keyspace_written_bytes",
            "Total log bytes of the writes served by this member",
            written,
        );
        self.0.register(
            "trimaran_keyspace_keys",
            "Number of keys in the shards that this member leads",
            keys,
        );
        self.0.register(
            "trimaran_keyspace_bytes",
            "Size of the shards that this member leads, in bytes",
            bytes,
        );
        self.0.register(
            "trimaran_keyspace_quota_bytes",
            "Quota of the shards that this member leads, in bytes",
            quota,
        );
        self.0.register(
            "trimaran_keyspace_alarms",
            "Number of shards led by this member that have an active alarm",
            alarms,
        );
        self.0.register(
            "trimaran_hot_shard_requests_per_second",
            "Requests per second on this member's busiest shards",
            hot,
        );
    }

    /// Adds the ZooKeeper metrics. They are all gauges, as in ZooKeeper's own Prometheus provider.
    pub(super) fn add_zookeeper(&mut self, figures: &[Figure]) {
        for Figure { name, help, value } in figures {
            self.0.register(*name, *help, ConstGauge::new(value.parse().unwrap_or(f64::NAN)));
        }
    }

    fn numbers(&mut self, gauges: &[(&str, &str, u64)]) {
        for &(name, help, value) in gauges {
            self.0.register(name, help, ConstGauge::new(value));
        }
    }

    /// Adds an info metric: a gauge with the constant value 1, whose label carries the information.
    fn info(&mut self, name: &str, help: &str, label: &'static str, value: &str) {
        self.labelled(name, help, [([(label, value)], 1)]);
    }

    fn labelled<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = ([(&'static str, &'a str); N], i64)>,
    ) {
        let family = Family::<Labels<N>, Gauge>::default();
        for (labels, value) in series {
            family.get_or_create(&labels.map(|(label, text)| (label, text.into()))).set(value);
        }
        self.0.register(name, help, family);
    }
}
