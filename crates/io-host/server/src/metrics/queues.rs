//! The metrics that queues, budgets and connections update as events occur.

use base::NodeId;
use base::consistency::Level;
use ingress::budget::Meter;
use model::SeveralShards;
use node::event::{Class, RequestError};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

type Number = Gauge<u64, AtomicU64>;

/// Label names and values.
pub(super) type Labels<const N: usize> = [(&'static str, String); N];

/// The names of the traffic classes, in the order of [`Class::ALL`].
const CLASSES: [&str; Class::COUNT] = ["urgent", "bulk", "freight"];

/// Returns the name of a traffic class, as used in metrics and logs.
pub(crate) fn class_name(class: Class) -> &'static str {
    CLASSES.get(class as usize).copied().unwrap_or_default()
}

/// The depth of the lane's inbox.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct InboxDepth {
    pub(crate) requests: usize,
    pub(crate) request_bytes: usize,
    /// Queued bytes of peer frames, indexed by [`Class`].
    pub(crate) frame_bytes: [usize; Class::COUNT],
}

/// Defines [`LiveMetrics`]. Each exported field is followed by its Prometheus name, and its doc
/// comment, which must be a single line, becomes the help text. Counter names omit the `_total`
/// suffix, which is added on export.
macro_rules! live_metrics {
    (
        exported { $(#[doc = $help:literal] $vis:vis $field:ident: $kind:ty = $name:literal,)+ }
        others { $($others:tt)+ }
    ) => {
        /// Metrics that are updated as events occur.
        #[derive(Clone, Debug, Default)]
        pub(crate) struct LiveMetrics {
            $(#[doc = $help] $vis $field: $kind,)+
            $($others)+
        }

        impl LiveMetrics {
            fn register_exported(&self, to: &mut Registry) {
                $(to.register($name, $help.trim_matches([' ', '.']), self.$field.clone());)+
            }
        }
    };
}

live_metrics! {
    exported {
        /// Number of responses queued for client connections.
        pub(crate) responses: Gauge = "trimaran_responses_queued",
        /// Total number of large messages or message parts converted on low-priority threads.
        pub(crate) conversions: Counter = "trimaran_conversions",
        /// Number of large message conversions that are queued or running.
        pub(crate) conversions_pending: Gauge = "trimaran_conversions_pending",
        /// Number of open watch streams.
        pub(crate) streams: Gauge = "etcd_debugging_mvcc_watch_stream_total",
        /// Number of watch streams that have events and are waiting for their turn to send them.
        pub(crate) streams_waiting: Gauge = "trimaran_watch_streams_waiting",
        /// Number of open client connections.
        pub(crate) connections: Gauge = "trimaran_client_connections",
        /// Maximum number of client connections.
        pub(crate) connections_max: Number = "trimaran_client_connections_max",
        /// Total number of client connections rejected for lack of memory or file descriptors.
        pub(crate) connections_rejected: Counter = "trimaran_client_connections_refused",
        /// Total number of client connections closed because their memory was needed.
        pub(crate) connections_evicted: Counter = "trimaran_client_connections_evicted",
        /// Total number of times a client was slowed down to limit the memory of its requests.
        pub(crate) connections_throttled: Counter = "trimaran_client_connections_throttled",
        /// Memory currently charged to clients, in bytes.
        pub(super) client_memory: Number = "trimaran_client_memory_bytes",
        /// Current size of the clients' share of the memory limit, in bytes.
        pub(super) client_memory_max: Number = "trimaran_client_memory_max_bytes",
        /// Total number of audit log lines that were dropped or could not be written.
        pub(crate) audit_lost: Counter = "trimaran_audit_lines_lost",
        /// Number of Consul blocking queries currently waiting.
        pub(crate) consul_blocking: Gauge = "trimaran_consul_blocking_queries",
        /// Total number of writes that failed due to unavailability or had an unknown outcome.
        pub(crate) proposals_failed: Counter = "etcd_server_proposals_failed",
        /// Total number of event loop iterations slower than --warning-apply-duration.
        pub(crate) slow_applies: Counter = "etcd_server_slow_apply",
        /// Total time the event loop has been busy, in seconds.
        pub(crate) loop_busy: Counter<f64, AtomicU64> = "trimaran_event_loop_busy_seconds",
        /// Total CPU time used by the event loop thread, in seconds.
        pub(crate) loop_cpu: Counter<f64, AtomicU64> = "trimaran_event_loop_cpu_seconds",
        /// Total number of damaged checkpoints detected.
        pub(crate) damaged_checkpoints: Counter = "trimaran_damaged_checkpoints",
        /// Whether all data files are encrypted (1) or not (0).
        pub(crate) encrypted: Gauge = "trimaran_encrypted",
        /// Whether files are being re-encrypted with a new data key (1) or not (0).
        pub(crate) key_rotation: Gauge = "trimaran_key_rotation",
        /// Size of the files that remain to be re-encrypted with the new data key, in bytes.
        pub(crate) key_rotation_left: Gauge = "trimaran_key_rotation_left_bytes",
        /// Total number of range operations served by this member.
        pub(crate) ranges: Counter = "etcd_mvcc_range",
        /// Total number of put operations served by this member.
        pub(crate) puts: Counter = "etcd_mvcc_put",
        /// Total number of delete operations served by this member.
        pub(crate) deletes: Counter = "etcd_mvcc_delete",
        /// Total number of transactions served by this member.
        pub(crate) txns: Counter = "etcd_mvcc_txn",
        /// Total number of leases granted by this member.
        pub(crate) leases_granted: Counter = "etcd_debugging_lease_granted",
        /// Total number of lease renewals served by this member.
        pub(crate) leases_renewed: Counter = "etcd_debugging_lease_renewed",
        /// Unix time of the last complete backup seen since this member started, or 0 if none.
        pub(crate) last_backup: Number = "trimaran_last_backup_seconds",
        /// Whether this member's own peer certificate fails verification (1) or not (0).
        pub(crate) peer_certificate_rejected: Number = "trimaran_peer_certificate_refused",
        /// Amount of each resource budget currently reserved by clients.
        budget_used: Family<Labels<2>, Number> = "trimaran_client_budget_used",
        /// Capacity of each client resource budget.
        budget_max: Family<Labels<2>, Number> = "trimaran_client_budget_max",
        /// Total number of calls rejected or aborted because a resource budget was exhausted.
        budget_rejected: Family<Labels<2>, Counter> = "trimaran_client_budget_refused",
        /// Total number of reads that requested a consistency level, by the level served.
        served: Family<[(&'static str, &'static str); 1], Counter> = "trimaran_reads_served",
        /// Total number of peer frames and messages dropped, by reason.
        dropped: Family<Labels<1>, Counter> = "trimaran_messages_dropped",
        /// Total number of requests rejected by this member, by reason.
        rejected: Family<Labels<1>, Counter> = "trimaran_requests_refused",
        /// Number of bytes queued for sending to a peer.
        peer_queue: Family<Labels<2>, Gauge> = "trimaran_peer_queue_bytes",
        /// Total number of frames dropped because a peer's queue was full or it was disconnected.
        peer_lost: Family<Labels<2>, Counter> = "trimaran_peer_frames_lost",
        /// Total number of frames that could not be sent to a peer.
        peer_failures: Family<Labels<1>, Counter> = "etcd_network_peer_sent_failures",
        /// Total number of bytes sent to peers.
        peer_sent: Family<Labels<1>, Counter> = "etcd_network_peer_sent_bytes",
        /// Total number of bytes received from peers.
        peer_received: Family<Labels<1>, Counter> = "etcd_network_peer_received_bytes",
        /// Whether a peer is unreachable and its DNS lookup is failing (1) or not (0).
        peer_unresolved: Family<Labels<1>, Gauge> = "trimaran_peer_unresolved",
        /// Time without a message after which a peer is suspected to have failed, in seconds.
        failure_timeouts: Family<Labels<1>, Gauge<f64, AtomicU64>> = "trimaran_peer_failure_timeout_seconds",
        /// Total number of times a suspected peer responded within the election timeout.
        false_alarms: Family<Labels<1>, Counter> = "trimaran_peer_false_alarms",
        /// Total number of bytes received from clients.
        pub(crate) received: Counter = "etcd_network_client_grpc_received_bytes",
        /// Total number of bytes sent to clients.
        pub(crate) sent: Counter = "etcd_network_client_grpc_sent_bytes",
        /// Total number of leader changes seen.
        pub(super) leader_changes: Counter = "etcd_server_leader_changes_seen",
        /// Total number of bytes written to the write-ahead log.
        pub(super) appended_bytes: Counter = "etcd_disk_wal_write_bytes",
        /// Whether the last run of each /livez or /readyz check passed (1) or failed (0).
        check_results: Family<Labels<2>, Gauge> = "etcd_server_healthcheck",
        /// Total number of /livez and /readyz checks run, by result.
        check_counts: Family<Labels<3>, Counter> = "etcd_server_healthchecks",
        // These two are counters in etcd. They are gauges here, because a counter's name must end
        // in `_total`.
        /// Total number of successful health checks.
        health_passed: Number = "etcd_server_health_success",
        /// Total number of failed health checks.
        health_failed: Number = "etcd_server_health_failures",
    }
    others {
        /// The number of socket reads and disk operations spent on fetching or installing
        /// checkpoints from other nodes.
        pub(crate) copy_steps: Counter,
        /// The value of `Lane::copied_entries`, updated until the node is ready.
        pub(crate) copied_entries: Number,
        pub(crate) agent: agent_runtime::Metrics,
        pub(crate) dns: agent_runtime::dns::Metrics,
        /// The last other cluster whose node connected to the peer port.
        pub(crate) other_cluster: crate::metrics::other_cluster::OtherCluster,
        pub(crate) links: crate::metrics::links::Links,
        round_trips: RoundTripHistograms,
        last_round_trips: Arc<Mutex<BTreeMap<NodeId, Duration>>>,
    }
}

/// Round-trip times per peer.
#[derive(Clone, Debug)]
struct RoundTripHistograms(Family<Labels<1>, Histogram>);

impl Default for RoundTripHistograms {
    fn default() -> Self {
        // The same buckets as etcd: 0.1 ms, doubled 15 times.
        let new = || Histogram::new(exponential_buckets(0.0001, 2.0, 16));
        Self(Family::new_with_constructor(new))
    }
}

impl LiveMetrics {
    /// Registers all exported metrics.
    pub(super) fn register(&self, to: &mut Registry) {
        self.register_exported(to);
        self.dns.register(to);
        self.agent.register(to);
        let help =
            "Round-trip time to a peer, including event loop delays on both sides, in seconds";
        to.register("etcd_network_peer_round_trip_time_seconds", help, self.round_trips.0.clone());
    }

    /// Counts the result of a `/health` request.
    pub(crate) fn checked(&self, healthy: bool) {
        let counter = if healthy { &self.health_passed } else { &self.health_failed };
        counter.inc();
    }

    /// Records the result of one check. `kind` is `livez` or `readyz`.
    pub(crate) fn ran_check(&self, kind: &str, name: &str, passed: bool) {
        let status = if passed { "success" } else { "error" };
        let labels = [("name", name.into()), ("type", kind.into())];
        self.check_results.get_or_create(&labels).set(passed.into());
        let [name, kind] = labels;
        self.check_counts.get_or_create(&[name, ("status", status.into()), kind]).inc();
    }

    /// Counts a read that requested a consistency level.
    pub(crate) fn served(&self, level: Level) {
        self.served.get_or_create(&[("level", level.name())]).inc();
    }

    /// Returns the meter for a budget and one kind of caller, and the gauge for the budget's size.
    pub(crate) fn budget(&self, name: &str, callers: &str) -> (Meter, Number) {
        let labels = [("budget", name.to_owned()), ("callers", callers.to_owned())];
        let meter = Meter {
            used: self.budget_used.get_or_create(&labels).clone(),
            rejected: self.budget_rejected.get_or_create(&labels).clone(),
        };
        (meter, self.budget_max.get_or_create(&labels).clone())
    }

    /// Counts a dropped frame or message.
    pub(crate) fn dropped(&self, why: &str) {
        self.dropped.get_or_create(&[("reason", why.to_owned())]).inc();
    }

    /// Counts a request that the node rejected.
    pub(crate) fn rejected(&self, why: RequestError) {
        self.rejected.get_or_create(&[("reason", reason_label(why))]).inc();
    }

    /// Returns the metrics for one peer connection.
    pub(crate) fn peer(&self, to: NodeId, class: Class) -> PeerMeter {
        self.links.add(to);
        let name = class_name(class).to_owned();
        let both = [("To", to.to_string()), ("class", name)];
        let one = [("To", to.to_string())];
        PeerMeter {
            queued: self.peer_queue.get_or_create(&both).clone(),
            lost: self.peer_lost.get_or_create(&both).clone(),
            failures: self.peer_failures.get_or_create(&one).clone(),
            sent: self.peer_sent.get_or_create(&one).clone(),
        }
    }

    /// Removes the series of a former peer.
    pub(crate) fn forget(&self, peer: NodeId) {
        let to = [("To", peer.to_string())];
        for class in CLASSES {
            let both = [("To", peer.to_string()), ("class", class.to_owned())];
            self.peer_queue.remove(&both);
            self.peer_lost.remove(&both);
        }
        self.links.remove(peer);
        self.peer_failures.remove(&to);
        self.peer_sent.remove(&to);
        self.peer_unresolved.remove(&to);
        self.failure_timeouts.remove(&to);
        self.false_alarms.remove(&to);
        self.round_trips.0.remove(&to);
        self.last_round_trips().remove(&peer);
        self.peer_received.remove(&[("From", peer.to_string())]);
    }

    /// Records a round-trip time.
    pub(crate) fn round_trip(&self, peer: NodeId, took: Duration) {
        let to = [("To", peer.to_string())];
        self.round_trips.0.get_or_create(&to).observe(took.as_secs_f64());
        self.last_round_trips().insert(peer, took);
    }

    /// Records the failure timeout that the failure detector has learned for a peer.
    pub(crate) fn failure_timeout(&self, peer: NodeId, timeout: Duration) {
        let to = [("To", peer.to_string())];
        self.failure_timeouts.get_or_create(&to).set(timeout.as_secs_f64());
        // Create the counter at zero, so that a rate query also shows the first false alarm.
        self.false_alarms.get_or_create(&to).inc_by(0);
    }

    /// Counts a peer that was wrongly suspected to have failed.
    pub(crate) fn false_alarm(&self, peer: NodeId) {
        self.false_alarms.get_or_create(&[("To", peer.to_string())]).inc();
    }

    /// Returns the latest round-trip time for each peer.
    pub(crate) fn last_round_trips(&self) -> MutexGuard<'_, BTreeMap<NodeId, Duration>> {
        self.last_round_trips.lock()
    }

    /// Returns the gauge that shows whether DNS failures prevent connecting to a peer.
    pub(crate) fn unresolved(&self, peer: NodeId) -> Gauge {
        self.peer_unresolved.get_or_create(&[("To", peer.to_string())]).clone()
    }

    /// Returns the counter of bytes received from a peer.
    pub(crate) fn received_from(&self, from: NodeId) -> Counter {
        self.peer_received.get_or_create(&[("From", from.to_string())]).clone()
    }
}

/// The metrics of one peer connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerMeter {
    queued: Gauge,
    lost: Counter,
    failures: Counter,
    sent: Counter,
}

impl PeerMeter {
    /// Sets the number of queued bytes.
    pub(crate) fn waits(&self, bytes: usize) {
        self.queued.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    /// Counts lost frames.
    pub(crate) fn lost(&self, frames: u64) {
        self.lost.inc_by(frames);
        self.failures.inc_by(frames);
    }

    /// Counts bytes written to the connection.
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }
}

/// Returns the `reason` label of `trimaran_requests_refused_total`. Dashboards and alerts select on
/// these values, so they must not change.
fn reason_label(why: RequestError) -> String {
    match why {
        RequestError::Bad(why) => format!("Bad({})", why.name()),
        RequestError::Forbidden(why) => format!("Forbidden({})", why.name()),
        RequestError::Unavailable(why) => format!("Unavailable({})", why.name()),
        RequestError::Unknown(why) => format!("Unknown({})", why.name()),
        // The shard numbers and counts are left out, because each label value is a time series.
        RequestError::SeveralShards(SeveralShards::Keys { .. }) => "SeveralShards(Keys)".into(),
        RequestError::SeveralShards(SeveralShards::Range(_)) => "SeveralShards(Range)".into(),
        RequestError::SeveralShards(SeveralShards::Keyspace(_)) => "SeveralShards(Keyspace)".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_labels_are_stable() {
        let labels: Vec<String> = RequestError::all().map(reason_label).collect();
        for label in [
            "Bad(TooLarge)",
            "Forbidden(Denied)",
            "Unavailable(NoLeader)",
            "Unknown(TimedOut)",
            "SeveralShards(Keys)",
            "SeveralShards(Range)",
            "SeveralShards(Keyspace)",
        ] {
            assert!(labels.iter().any(|it| it == label), "{label} is missing from {labels:?}");
        }
    }
}
