//! The gauges that are read at each scrape: the node's status, its queues with their limits, and the process.

use super::queues::{InboxDepth, Labels, class_name};
use crate::bounds::{INBOX_FRAME_BYTES_MAX, PEER_QUEUE_BYTES_MAX};
use crate::os::process::{DiskUsage, ProcessStats};
use api::etcd::VERSION;
use api::zookeeper::Figure;
use base::NodeId;
use base::limits::{REQUEST_BYTES_IN_FLIGHT_MAX, REQUESTS_MAX, WATCHES_MAX};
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

/// How many of the busiest shards have a series of their own.
const HOT_SHARDS_MAX: usize = 10;

/// The gauges of one scrape.
#[derive(Debug, Default)]
pub(super) struct Scrape(pub(super) Registry);

impl Scrape {
    pub(super) fn add_status(
        &mut self,
        me: NodeId,
        status: &Status,
        keep_history: Option<Duration>,
    ) {
        let Status { leader, healing, diverged, state, .. } = status;
        let protocol = status.protocol.name();
        self.info("trimaran_protocol", "The consensus protocol: 1", "protocol", protocol);
        // The etcd API reports the same version for all releases.
        let version = env!("CARGO_PKG_VERSION");
        self.info("trimaran_version", "The version of Trimaran: 1", "version", version);
        self.add_cluster_version(status.version);
        self.info("etcd_server_version", "The version of etcd's API: 1", "server_version", VERSION);
        let minor = VERSION.rsplit_once('.').map_or(VERSION, |it| it.0);
        let help = "The same without its patch number: 1";
        self.info("etcd_cluster_version", help, "cluster_version", minor);
        let id = format!("{:x}", me.0);
        self.info("etcd_server_id", "The id of this member: 1", "server_id", &id);
        let alarms = state.alarms_with_disks(&status.full_disks).len() as u64;
        let kept = keep_history.map_or(0, |period| period.as_secs().max(1));
        self.numbers(&[
            ("etcd_server_has_leader", "Whether a leader is known", leader.is_some().into()),
            ("etcd_server_is_leader", "Whether this member leads", (*leader == Some(me)).into()),
            ("etcd_server_is_learner", "Whether this member is a learner", status.learner.into()),
            ("etcd_debugging_mvcc_keys_total", "Keys of the keyspace default", state.keys),
            (
                "trimaran_disk_full",
                "Whether its disk is too full for new entries",
                status.disk_full.into(),
            ),
            ("trimaran_disk_needed_bytes", "Free bytes that it should have", status.disk_needed),
            ("trimaran_disk_missing_bytes", "Bytes that it lacks to catch up", status.disk_missing),
            (
                "trimaran_disk_headroom_bytes",
                "Bytes for copies and rebuilds",
                status.spare.map_or(0, |it| it.disk),
            ),
            ("trimaran_disk_reserve_bytes", "Bytes held to free a full disk", status.disk_reserve),
            ("trimaran_alarms", "Active alarms, which stop writes", alarms),
            ("trimaran_healing", "Whether the log is under repair", healing.is_some().into()),
            ("trimaran_diverged", "Whether a majority contradicts it", diverged.is_some().into()),
            ("etcd_server_proposals_committed_total", "Last index committed", status.commit.0),
            ("etcd_server_proposals_applied_total", "Last index applied", status.applied.0),
            ("etcd_mvcc_db_total_size_in_bytes", "Bytes of the state", state.bytes),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes in use", state.bytes),
            ("trimaran_history_bytes", "Bytes that a compaction would free", state.history),
            ("trimaran_history_kept_seconds", "How long history is kept; 0: no limit", kept),
            ("etcd_debugging_mvcc_current_revision", "Revision of the state", state.revision.0),
            ("etcd_server_quota_backend_bytes", "The quota; 0: none", status.quota.unwrap_or(0)),
            ("trimaran_followers_lagging", "Followers more than 5 s behind", status.lagging as u64),
        ]);
        let wait = ConstGauge::new(status.disk_wait.as_secs_f64());
        self.0.register("trimaran_disk_wait_seconds", "Age of the unfinished log write", wait);
    }

    fn add_cluster_version(&mut self, status: VersionStatus) {
        let cluster = status.cluster.0.into();
        let newest = status.supported.newest.0.into();
        let behind = status.members_behind as u64;
        self.numbers(&[
            ("trimaran_cluster_version", "The version of the formats in use", cluster),
            ("trimaran_cluster_version_supported", "The newest that this node supports", newest),
            ("trimaran_members_not_upgraded", "Members that do not support that one", behind),
        ]);
    }

    pub(super) fn add_delays(&mut self, delays: Delays) {
        let Delays { late_heartbeats, slow_read_indexes, failed_read_indexes } = delays;
        for (name, help, count) in [
            ("etcd_server_heartbeat_send_failures", "Late heartbeats as a leader", late_heartbeats),
            ("etcd_server_slow_read_indexes", "Read indexes that were late", slow_read_indexes),
            (
                "etcd_server_read_indexes_failed",
                "Read indexes that were refused",
                failed_read_indexes,
            ),
        ] {
            self.0.register(name, help, ConstCounter::new(count));
        }
    }

    pub(super) fn add_process(&mut self, process: ProcessStats, disk: DiskUsage) {
        self.numbers(&[
            ("process_resident_memory_bytes", "Memory of the process", process.memory),
            ("process_virtual_memory_bytes", "Its address space", process.virtual_memory),
            ("trimaran_memory_limit_bytes", "Memory allowed; 0: unknown", process.memory_limit),
            ("process_open_fds", "Open descriptors", process.descriptors),
            ("process_max_fds", "Descriptors allowed", process.descriptors_max),
            ("os_fd_used", "Open descriptors", process.descriptors),
            ("os_fd_limit", "Descriptors allowed", process.descriptors_max),
            ("trimaran_disk_bytes", "Bytes of the disk that has the data", disk.size),
            ("trimaran_disk_free_bytes", "Free bytes of that disk", disk.free),
        ]);
        ingress::allocator::register(self.0.sub_registry_with_prefix("trimaran"));
        let started = ConstGauge::new(process.started);
        let clock = ConstGauge::new(process.clock);
        self.0.register("process_start_time_seconds", "Unix time of the process's start", started);
        self.0.register(
            "process_cpu_seconds",
            "Processor time",
            ConstCounter::new(process.cpu_seconds),
        );
        self.0.register("trimaran_clock_seconds", "Unix time on this node", clock);
    }

    /// `certificates` are those that this node presents, each with its label.
    pub(super) fn add_certificates(&mut self, certificates: &[(&'static str, Arc<Security>)]) {
        let all = certificates.iter();
        let expiry = all.clone().filter_map(|(to, it)| Some(([("shown_to", *to)], it.expires()?)));
        self.labelled("trimaran_certificate_expiry_seconds", "Unix time of expiry", expiry);
        let expiry =
            all.clone().filter_map(|(port, it)| Some(([("port", *port)], it.authority_expires()?)));
        self.labelled(
            "trimaran_authority_expiry_seconds",
            "Unix time at which the first trusted CA expires",
            expiry,
        );
        // Connections to and from peers share one pool.
        let pools = all.clone().filter(|(port, _)| *port != "dialled_peers");
        let waiting = pools.map(|(port, it)| ([("port", *port)], it.handshakes_waiting() as i64));
        self.labelled("trimaran_tls_handshakes_waiting", "Handshakes without a thread", waiting);
        let failures = all.flat_map(|(port, it)| {
            let files = it.reload_failures().into_iter();
            files.map(|(file, failed)| ([("port", *port), ("file", file)], failed.into()))
        });
        self.labelled("trimaran_tls_reload_failed", "Whether a changed file is unusable", failures);
    }

    /// The limits are exported too, so that alerts can detect a nearly full queue.
    pub(super) fn add_queues(&mut self, lane: &Queues, inbox: InboxDepth) {
        let pending = lane.writes_parked + lane.writes_forwarded + lane.writes_placed;
        let counts = [
            ("trimaran_inbox_requests", "Requests that wait for the lane", inbox.requests),
            ("trimaran_inbox_request_bytes", "Their bytes", inbox.request_bytes),
            ("trimaran_requests_in_flight", "Requests without a response", lane.requests),
            ("trimaran_requests_in_flight_max", "Their limit", REQUESTS_MAX),
            ("trimaran_request_bytes_in_flight", "Their bytes", lane.request_bytes),
            (
                "trimaran_request_bytes_in_flight_max",
                "Limit of those bytes",
                REQUEST_BYTES_IN_FLIGHT_MAX,
            ),
            ("trimaran_writes_parked", "Writes that wait for a leader", lane.writes_parked),
            ("trimaran_writes_forwarded", "Writes sent to the leader", lane.writes_forwarded),
            ("etcd_server_proposals_pending", "Writes without a response", pending),
            ("trimaran_log_pending_bytes", "Bytes not durable yet", lane.log_bytes),
            ("trimaran_log_backlog_bytes", "Entries kept for absent members", lane.backlog_bytes),
            ("trimaran_messages_waiting", "Messages that wait for the disk", lane.messages),
            ("etcd_debugging_mvcc_watcher_total", "Open watches", lane.watches),
            ("trimaran_watches_relayed", "Watches of shards on other nodes", lane.watches_relayed),
            ("trimaran_response_part_bytes", "Large responses between nodes", lane.part_bytes),
            ("trimaran_costly_reads", "Reads outside the event loop", lane.costly_reads),
            ("trimaran_watches_max", "Limit of open watches", WATCHES_MAX),
            ("etcd_debugging_mvcc_slow_watcher_total", "Slow watches", lane.watches_stalled),
            ("trimaran_inbox_frame_bytes_max", "Limit for each class", INBOX_FRAME_BYTES_MAX),
            ("trimaran_peer_queue_bytes_max", "Limit for each connection", PEER_QUEUE_BYTES_MAX),
        ];
        self.numbers(&counts.map(|(name, help, count)| (name, help, count as u64)));
        self.numbers(&[
            ("trimaran_watch_stalls", "How often a watch waited for its client", lane.watch_stalls),
            ("trimaran_watch_backlog_bytes", "Changes kept for watches", lane.watch_backlog_bytes),
        ]);
        self.add_values(lane.values);
        let frames = Class::ALL.into_iter().zip(inbox.frame_bytes);
        let frames = frames.map(|(class, bytes)| ([("class", class_name(class))], bytes as i64));
        self.labelled("trimaran_inbox_frame_bytes", "Peer frames that wait for the lane", frames);
    }

    fn add_values(&mut self, values: ValueCounts) {
        self.numbers(&[
            (
                "trimaran_value_stored_bytes",
                "Large values, which stay on disk",
                values.stored_bytes,
            ),
            ("trimaran_value_cache_bytes", "Large values in the cache", values.cache_bytes),
            (
                "trimaran_value_loaded_bytes",
                "Large values that were read and are in memory",
                values.loaded_bytes,
            ),
            (
                "trimaran_value_loads_waiting",
                "Requests whose large values are not being read yet",
                values.waiting as u64,
            ),
            (
                "trimaran_values_unreadable",
                "Awaited values that neither the disk nor a peer gives",
                values.unreadable as u64,
            ),
            (
                "trimaran_value_chunks_damaged",
                "Chunks of large values that have no whole copy",
                values.damaged_chunks as u64,
            ),
        ]);
        let counters = [
            ("trimaran_value_reads", "Large values that were read from the disk", values.reads),
            (
                "trimaran_values_repaired",
                "Unreadable values that a peer has supplied",
                values.repaired,
            ),
        ];
        for (name, help, value) in counters {
            self.0.register(name, help, ConstCounter::new(value));
        }
    }

    /// A few series for each keyspace, and one for each of the busiest shards.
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
        self.0.register("trimaran_keyspace_reads", "Reads that this member has served", reads);
        self.0.register("trimaran_keyspace_writes", "Writes that it has served", writes);
        self.0.register("trimaran_keyspace_written_bytes", "Their size in the log", written);
        self.0.register("trimaran_keyspace_keys", "Keys of the shards that it leads", keys);
        self.0.register("trimaran_keyspace_bytes", "Bytes of those shards", bytes);
        self.0.register("trimaran_keyspace_quota_bytes", "Their part of the quota", quota);
        self.0.register("trimaran_keyspace_alarms", "Those of them with an alarm", alarms);
        self.0.register("trimaran_hot_shard_requests_per_second", "Its busiest shards", hot);
    }

    /// All are gauges, as in ZooKeeper's own Prometheus provider.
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

    /// A gauge of 1 whose label has the information.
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
