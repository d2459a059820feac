//! The metrics that queues, budgets and connections update as events occur.

use base::NodeId;
use base::consistency::Level;
use ingress::budget::Meter;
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

/// Names and values of labels.
pub(super) type Labels<const N: usize> = [(&'static str, String); N];

/// Names of [`Class::ALL`].
const CLASSES: [&str; Class::COUNT] = ["urgent", "bulk", "freight"];

/// The name of a class in metrics and logs.
pub(crate) fn class_name(class: Class) -> &'static str {
    CLASSES.get(class as usize).copied().unwrap_or_default()
}

/// The depth of the lane's inbox.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct InboxDepth {
    pub(crate) requests: usize,
    pub(crate) request_bytes: usize,
    /// By [`Class`].
    pub(crate) frame_bytes: [usize; Class::COUNT],
}

/// Defines [`LiveMetrics`]. An exported field has its name in Prometheus, and its comment is its help text. A counter is named
/// without the `_total` that it ends in.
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
        /// Responses that wait for their connections.
        pub(crate) responses: Gauge = "trimaran_responses_queued",
        /// Large messages, or parts of them, that were given to threads of low priority.
        pub(crate) conversions: Counter = "trimaran_conversions",
        /// Those of trimaran_conversions_total that wait or run.
        pub(crate) conversions_pending: Gauge = "trimaran_conversions_pending",
        /// Watch streams that are open.
        pub(crate) streams: Gauge = "etcd_debugging_mvcc_watch_stream_total",
        /// Connections of clients.
        pub(crate) connections: Gauge = "trimaran_client_connections",
        /// Bound of trimaran_client_connections.
        pub(crate) connections_max: Number = "trimaran_client_connections_max",
        /// Connections of clients that found no free slot.
        pub(crate) connections_refused: Counter = "trimaran_client_connections_refused",
        /// Lines of the audit log that could not be written.
        pub(crate) audit_lost: Counter = "trimaran_audit_lines_lost",
        /// Blocking queries that are held.
        pub(crate) consul_blocking: Gauge = "trimaran_consul_blocking_queries",
        /// Writes that ended without a result.
        pub(crate) proposals_failed: Counter = "etcd_server_proposals_failed",
        /// Turns longer than --warning-apply-duration.
        pub(crate) slow_applies: Counter = "etcd_server_slow_apply",
        /// Time that the event loop has worked.
        pub(crate) loop_busy: Counter<f64, AtomicU64> = "trimaran_event_loop_busy_seconds",
        /// CPU time of the event loop's own thread.
        pub(crate) loop_cpu: Counter<f64, AtomicU64> = "trimaran_event_loop_cpu_seconds",
        /// Checkpoints that were found damaged.
        pub(crate) damaged_checkpoints: Counter = "trimaran_damaged_checkpoints",
        /// 1 if no file with data has plaintext.
        pub(crate) encrypted: Gauge = "trimaran_encrypted",
        /// 1 while files are written again under a new data key.
        pub(crate) key_rotation: Gauge = "trimaran_key_rotation",
        /// Bytes of the files that are not under that key yet.
        pub(crate) key_rotation_left: Gauge = "trimaran_key_rotation_left_bytes",
        /// Ranges that this member has served.
        pub(crate) ranges: Counter = "etcd_mvcc_range",
        /// Puts that this member has served.
        pub(crate) puts: Counter = "etcd_mvcc_put",
        /// Deletions that this member has served.
        pub(crate) deletes: Counter = "etcd_mvcc_delete",
        /// Transactions that this member has served.
        pub(crate) txns: Counter = "etcd_mvcc_txn",
        /// Leases that it has granted.
        pub(crate) leases_granted: Counter = "etcd_debugging_lease_granted",
        /// Renewals that it has served.
        pub(crate) leases_renewed: Counter = "etcd_debugging_lease_renewed",
        /// Unix time of the last complete backup that this process knows of; 0: none.
        pub(crate) last_backup: Number = "trimaran_last_backup_seconds",
        /// Whether this node would refuse its own peer certificate.
        pub(crate) peer_certificate_refused: Number = "trimaran_peer_certificate_refused",
        /// What clients have reserved of a budget.
        budget_used: Family<Labels<2>, Number> = "trimaran_client_budget_used",
        /// Bound of trimaran_client_budget_used.
        budget_max: Family<Labels<2>, Number> = "trimaran_client_budget_max",
        /// Calls that were refused or aborted because of a budget.
        budget_refused: Family<Labels<2>, Counter> = "trimaran_client_budget_refused",
        /// Reads that named their consistency, by the level that was served.
        served: Family<[(&'static str, &'static str); 1], Counter> = "trimaran_reads_served",
        /// Frames and messages that were dropped.
        dropped: Family<Labels<1>, Counter> = "trimaran_messages_dropped",
        /// Requests that the node refused.
        refused: Family<Labels<1>, Counter> = "trimaran_requests_refused",
        /// Bytes that wait for a connection to a peer.
        peer_queue: Family<Labels<2>, Gauge> = "trimaran_peer_queue_bytes",
        /// Frames dropped because the queue was full or there was no connection.
        peer_lost: Family<Labels<2>, Counter> = "trimaran_peer_frames_lost",
        /// Frames that were not sent.
        peer_failures: Family<Labels<1>, Counter> = "etcd_network_peer_sent_failures",
        /// Bytes to peers.
        peer_sent: Family<Labels<1>, Counter> = "etcd_network_peer_sent_bytes",
        /// Bytes from peers.
        peer_received: Family<Labels<1>, Counter> = "etcd_network_peer_received_bytes",
        /// Whether a peer cannot be dialled and the DNS lookup of its name fails.
        peer_unresolved: Family<Labels<1>, Gauge> = "trimaran_peer_unresolved",
        /// How long a peer may be silent before it is suspected to have failed.
        failure_timeouts: Family<Labels<1>, Gauge<f64, AtomicU64>> = "trimaran_peer_failure_timeout_seconds",
        /// Suspicions of a peer that was heard again within the election timeout.
        false_alarms: Family<Labels<1>, Counter> = "trimaran_peer_false_alarms",
        /// Bytes from clients.
        pub(crate) received: Counter = "etcd_network_client_grpc_received_bytes",
        /// Bytes to clients.
        pub(crate) sent: Counter = "etcd_network_client_grpc_sent_bytes",
        /// Changes of the leader.
        pub(super) leader_changes: Counter = "etcd_server_leader_changes_seen",
        /// Bytes written to the log.
        pub(super) appended_bytes: Counter = "etcd_disk_wal_write_bytes",
        /// Whether a check of /livez or /readyz passed the last time.
        check_results: Family<Labels<2>, Gauge> = "etcd_server_healthcheck",
        /// Runs of those checks.
        check_counts: Family<Labels<3>, Counter> = "etcd_server_healthchecks",
        // These two are counters in etcd, but their names lack the `_total` that a counter must have.
        /// Health checks that were passed.
        health_passed: Number = "etcd_server_health_success",
        /// Health checks that were failed.
        health_failed: Number = "etcd_server_health_failures",
    }
    others {
        /// The socket reads and disk operations that have fetched or installed checkpoints of other nodes.
        pub(crate) copy_steps: Counter,
        /// `Lane::copied_entries`, until the node is ready.
        pub(crate) copied_entries: Number,
        pub(crate) agent: agent_runtime::Metrics,
        pub(crate) dns: agent_runtime::dns::Metrics,
        /// Which other cluster has dialled the peer port.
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
        // etcd's buckets: 0.1 ms, doubled 15 times.
        let new = || Histogram::new(exponential_buckets(0.0001, 2.0, 16));
        Self(Family::new_with_constructor(new))
    }
}

impl LiveMetrics {
    /// Adds all that Prometheus sees of them.
    pub(super) fn register(&self, to: &mut Registry) {
        self.register_exported(to);
        self.dns.register(to);
        self.agent.register(to);
        let help = "Time of a message to a peer and back, with the wait for both event loops";
        to.register("etcd_network_peer_round_trip_time_seconds", help, self.round_trips.0.clone());
    }

    /// Counts the result of `/health`.
    pub(crate) fn checked(&self, healthy: bool) {
        let counter = if healthy { &self.health_passed } else { &self.health_failed };
        counter.inc();
    }

    /// Records the result of one check; `kind` is `livez` or `readyz`.
    pub(crate) fn ran_check(&self, kind: &str, name: &str, passed: bool) {
        let status = if passed { "success" } else { "error" };
        let labels = [("name", name.into()), ("type", kind.into())];
        self.check_results.get_or_create(&labels).set(passed.into());
        let [name, kind] = labels;
        self.check_counts.get_or_create(&[name, ("status", status.into()), kind]).inc();
    }

    /// Counts a read that named its consistency.
    pub(crate) fn served(&self, level: Level) {
        self.served.get_or_create(&[("level", level.name())]).inc();
    }

    /// The metrics of a budget of size `total`, for one kind of callers.
    pub(crate) fn budget(&self, name: &str, callers: &str, total: usize) -> Meter {
        let labels = [("budget", name.to_owned()), ("callers", callers.to_owned())];
        self.budget_max.get_or_create(&labels).set(total as u64);
        Meter {
            used: self.budget_used.get_or_create(&labels).clone(),
            refused: self.budget_refused.get_or_create(&labels).clone(),
        }
    }

    /// A frame or message was dropped.
    pub(crate) fn dropped(&self, why: &str) {
        self.dropped.get_or_create(&[("reason", why.to_owned())]).inc();
    }

    /// Counts a request that the node rejected.
    pub(crate) fn refused(&self, why: RequestError) {
        self.refused.get_or_create(&[("reason", format!("{why:?}"))]).inc();
    }

    /// The metrics of one peer connection.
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

    /// Records what the failure detector has learned of a peer.
    pub(crate) fn failure_timeout(&self, peer: NodeId, timeout: Duration) {
        let to = [("To", peer.to_string())];
        self.failure_timeouts.get_or_create(&to).set(timeout.as_secs_f64());
        // The counter starts at zero, so that a rate shows the first false alarm too.
        self.false_alarms.get_or_create(&to).inc_by(0);
    }

    /// Counts a suspicion that was wrong.
    pub(crate) fn false_alarm(&self, peer: NodeId) {
        self.false_alarms.get_or_create(&[("To", peer.to_string())]).inc();
    }

    /// The newest round-trip time of each peer.
    pub(crate) fn last_round_trips(&self) -> MutexGuard<'_, BTreeMap<NodeId, Duration>> {
        self.last_round_trips.lock()
    }

    /// The gauge that says whether DNS keeps this node from dialling a peer.
    pub(crate) fn unresolved(&self, peer: NodeId) -> Gauge {
        self.peer_unresolved.get_or_create(&[("To", peer.to_string())]).clone()
    }

    /// The counter of bytes received from a peer.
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

    /// Frames were lost.
    pub(crate) fn lost(&self, frames: u64) {
        self.lost.inc_by(frames);
        self.failures.inc_by(frames);
    }

    /// Counts bytes written to the connection.
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }
}
