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
type Labels<const N: usize> = [(&'static str, String); N];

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

/// Metrics that are updated as events occur.
#[derive(Clone, Debug, Default)]
pub(crate) struct LiveMetrics {
    /// Responses that wait for their connections.
    pub(crate) responses: Gauge,
    /// The socket reads and disk operations that have fetched or installed checkpoints of other nodes.
    pub(crate) copy_steps: Counter,
    /// Watch streams that are open.
    pub(crate) streams: Gauge,
    /// Client connections: open, allowed and rejected.
    pub(crate) connections: Gauge,
    pub(crate) connections_max: Number,
    pub(crate) connections_refused: Counter,
    /// Lines of the audit log that could not be written.
    pub(crate) audit_lost: Counter,
    /// Consul's blocking queries that are held, and the health checks that this node runs.
    pub(crate) consul_blocking: Gauge,
    pub(crate) agent: agent_runtime::Metrics,
    /// Writes that ended without a result, for lack of a leader, time or room in a queue.
    pub(crate) proposals_failed: Counter,
    pub(crate) slow_applies: Counter,
    /// The seconds that the event loop has worked.
    pub(crate) loop_busy: Counter<f64, AtomicU64>,
    pub(crate) damaged_checkpoints: Counter,
    /// Whether no file has plaintext, whether a data key is rotated, and the bytes that are left of that.
    pub(crate) encrypted: Gauge,
    pub(crate) key_rotation: Gauge,
    pub(crate) key_rotation_left: Gauge,
    /// The operations that this member has served, also inside transactions.
    pub(crate) ranges: Counter,
    pub(crate) puts: Counter,
    pub(crate) deletes: Counter,
    pub(crate) txns: Counter,
    pub(crate) leases_granted: Counter,
    pub(crate) leases_renewed: Counter,
    /// When this member last sent a whole backup of `default`, in seconds since 1970.
    pub(crate) last_backup: Number,
    /// 1 while this member would not accept its own peer certificate.
    pub(crate) peer_certificate_refused: Number,
    pub(crate) dns: agent_runtime::dns::Metrics,
    budget_used: Family<Labels<2>, Number>,
    budget_max: Family<Labels<2>, Number>,
    budget_refused: Family<Labels<2>, Counter>,
    /// Which other cluster has dialled the peer port.
    pub(crate) other_cluster: crate::metrics::other_cluster::OtherCluster,
    pub(crate) links: crate::metrics::links::Links,
    served: Family<[(&'static str, &'static str); 1], Counter>,
    dropped: Family<Labels<1>, Counter>,
    refused: Family<Labels<1>, Counter>,
    peer_queue: Family<Labels<2>, Gauge>,
    peer_lost: Family<Labels<2>, Counter>,
    peer_failures: Family<Labels<1>, Counter>,
    peer_sent: Family<Labels<1>, Counter>,
    peer_received: Family<Labels<1>, Counter>,
    peer_unresolved: Family<Labels<1>, Gauge>,
    failure_timeouts: Family<Labels<1>, Gauge<f64, AtomicU64>>,
    false_alarms: Family<Labels<1>, Counter>,
    round_trips: RoundTripHistograms,
    last_round_trips: Arc<Mutex<BTreeMap<NodeId, Duration>>>,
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
    /// The names of counters are registered without the `_total` that they end in.
    pub(super) fn register(&self, to: &mut Registry) {
        for (name, help, counter) in [
            (
                "etcd_server_proposals_failed",
                "Writes that ended without a result",
                &self.proposals_failed,
            ),
            (
                "etcd_server_slow_apply",
                "Turns longer than --warning-apply-duration",
                &self.slow_applies,
            ),
            (
                "trimaran_damaged_checkpoints",
                "Checkpoints that were found damaged",
                &self.damaged_checkpoints,
            ),
            ("etcd_mvcc_range", "Ranges that this member has served", &self.ranges),
            ("etcd_mvcc_put", "Puts that this member has served", &self.puts),
            ("etcd_mvcc_delete", "Deletions that this member has served", &self.deletes),
            ("etcd_mvcc_txn", "Transactions that this member has served", &self.txns),
            ("etcd_debugging_lease_granted", "Leases that it has granted", &self.leases_granted),
            ("etcd_debugging_lease_renewed", "Renewals that it has served", &self.leases_renewed),
        ] {
            to.register(name, help, counter.clone());
        }
        self.dns.register(to);
        let busy = "Time that the event loop has worked";
        to.register("trimaran_event_loop_busy_seconds", busy, self.loop_busy.clone());
        let backup = "Unix time of the last complete backup that this process knows of; 0: none";
        to.register("trimaran_last_backup_seconds", backup, self.last_backup.clone());
        let refused = "Whether this node would refuse its own peer certificate";
        to.register(
            "trimaran_peer_certificate_refused",
            refused,
            self.peer_certificate_refused.clone(),
        );
        let responses = "Responses that wait for their connections";
        to.register("trimaran_responses_queued", responses, self.responses.clone());
        let used = "What clients have reserved of a budget";
        to.register("trimaran_client_budget_used", used, self.budget_used.clone());
        let max = "Bound of trimaran_client_budget_used";
        to.register("trimaran_client_budget_max", max, self.budget_max.clone());
        let refused = "Calls that were refused or aborted because of a budget";
        to.register("trimaran_client_budget_refused", refused, self.budget_refused.clone());
        let audit = "Lines of the audit log that could not be written";
        to.register("trimaran_audit_lines_lost", audit, self.audit_lost.clone());
        to.register(
            "trimaran_consul_blocking_queries",
            "Blocking queries that are held",
            self.consul_blocking.clone(),
        );
        self.agent.register(to);
        let streams = "Watch streams that are open";
        to.register("etcd_debugging_mvcc_watch_stream_total", streams, self.streams.clone());
        let connections = "Connections of clients";
        to.register("trimaran_client_connections", connections, self.connections.clone());
        let max = "Bound of trimaran_client_connections";
        to.register("trimaran_client_connections_max", max, self.connections_max.clone());
        let refused = "Connections of clients that found no free slot";
        let name = "trimaran_client_connections_refused";
        to.register(name, refused, self.connections_refused.clone());
        let served = "Reads that named their consistency, by the level that was served";
        to.register("trimaran_reads_served", served, self.served.clone());
        let dropped = "Frames and messages that were dropped";
        to.register("trimaran_messages_dropped", dropped, self.dropped.clone());
        let refused = "Requests that the node refused";
        to.register("trimaran_requests_refused", refused, self.refused.clone());
        self.register_encryption(to);
        self.register_peers(to);
    }

    fn register_encryption(&self, to: &mut Registry) {
        for (name, help, gauge) in [
            ("trimaran_encrypted", "1 if no file with data has plaintext", &self.encrypted),
            (
                "trimaran_key_rotation",
                "1 while files are written again under a new data key",
                &self.key_rotation,
            ),
            (
                "trimaran_key_rotation_left_bytes",
                "Bytes of the files that are not under that key yet",
                &self.key_rotation_left,
            ),
        ] {
            to.register(name, help, gauge.clone());
        }
    }

    fn register_peers(&self, to: &mut Registry) {
        let queue = "Bytes that wait for a connection to a peer";
        to.register("trimaran_peer_queue_bytes", queue, self.peer_queue.clone());
        let lost = "Frames dropped because the queue was full or there was no connection";
        to.register("trimaran_peer_frames_lost", lost, self.peer_lost.clone());
        let failures = "Frames that were not sent";
        to.register("etcd_network_peer_sent_failures", failures, self.peer_failures.clone());
        to.register("etcd_network_peer_sent_bytes", "Bytes to peers", self.peer_sent.clone());
        let unresolved = "Whether a peer cannot be dialled and the DNS lookup of its name fails";
        to.register("trimaran_peer_unresolved", unresolved, self.peer_unresolved.clone());
        let received = "Bytes from peers";
        to.register("etcd_network_peer_received_bytes", received, self.peer_received.clone());
        let name = "etcd_network_peer_round_trip_time_seconds";
        let help = "Time of a message to a peer and back, with the wait for both event loops";
        to.register(name, help, self.round_trips.0.clone());
        let help = "How long a peer may be silent before it is suspected to have failed";
        to.register("trimaran_peer_failure_timeout_seconds", help, self.failure_timeouts.clone());
        let help = "Suspicions of a peer that was heard again within the election timeout";
        to.register("trimaran_peer_false_alarms", help, self.false_alarms.clone());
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
