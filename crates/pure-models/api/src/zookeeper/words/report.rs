//! The node statistics reported by the four-letter words, including the values that `mntr` shares
//! with the metrics endpoint.

use super::clients::{ClientReport, Traffic};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use zookeeper::{SessionSummary, WatchReport};

/// The node statistics reported by the four-letter words. The server only fills in the lists and
/// sizes for commands that show them.
#[derive(Clone, Default, Debug)]
pub struct Report {
    /// The keyspace statistics, or `None` if the keyspace does not exist or cannot be read.
    pub keyspace: Option<KeyspaceReport>,
    /// The traffic of all connections, including closed ones.
    pub traffic: Traffic,
    /// The number of open connections.
    pub connections: u64,
    /// The number of outstanding requests on those connections.
    pub outstanding: u64,
    /// The watches set by those connections.
    pub watches: WatchReport,
    /// The time since the node started serving.
    pub uptime: Duration,
    /// The number of open file descriptors, and the limit.
    pub files: (u64, u64),
    /// The port on which the command was received.
    pub port: u16,
    /// The open connections. The list may be truncated.
    pub clients: Vec<ClientReport>,
    /// The sessions. The list may be truncated.
    pub sessions: Vec<SessionSummary>,
    /// The size of the checkpoints and the size of the log, in bytes.
    pub disk_bytes: (u64, u64),
}

/// A node's view of the keyspace.
#[derive(Clone, Copy, Default, Debug)]
#[allow(missing_docs, reason = "the names match the command output")]
pub struct KeyspaceReport {
    /// Whether the node is the keyspace leader. `None` if no leader is known, or if the node's
    /// replica has lost its vote.
    pub leads: Option<bool>,
    pub zxid: u64,
    pub znodes: u64,
    pub ephemerals: u64,
    pub sessions: u64,
    pub data_bytes: u64,
    /// The number of replicas.
    pub quorum_size: u64,
    /// Whether the node is a learner.
    pub is_observer: bool,
    /// Whether the node is the only member of the cluster.
    pub is_only_member: bool,
    /// The follower counts, which are only known on the leader.
    pub followers: Option<Followers>,
}

/// The leader's view of the other replicas.
#[derive(Clone, Copy, Debug)]
pub struct Followers {
    /// The number of reachable followers.
    pub reached: u64,
    /// The number of reachable followers that are in sync.
    pub synced: u64,
}

/// A single statistic, named as in ZooKeeper.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Figure {
    /// The metric name. `mntr` prefixes it with `zk_`.
    pub name: &'static str,
    /// A description of the metric.
    pub help: &'static str,
    /// The value, formatted as a decimal number.
    pub value: String,
}

impl Report {
    /// Returns all statistics available on this node.
    #[must_use]
    pub fn figures(&self) -> Vec<Figure> {
        let [min, mean, max] = self.traffic.latencies();
        let mut counts = Vec::from([
            (
                "max_latency",
                "Maximum ZooKeeper request latency in milliseconds",
                max.as_millis() as u64,
            ),
            (
                "min_latency",
                "Minimum ZooKeeper request latency in milliseconds",
                min.as_millis() as u64,
            ),
            (
                "packets_received",
                "Number of packets received from ZooKeeper clients",
                self.traffic.received,
            ),
            ("packets_sent", "Number of packets sent to ZooKeeper clients", self.traffic.sent),
            (
                "num_alive_connections",
                "Number of open ZooKeeper client connections",
                self.connections,
            ),
            ("outstanding_requests", "Number of outstanding ZooKeeper requests", self.outstanding),
            (
                "watch_count",
                "Number of watches set by ZooKeeper clients",
                self.watches.total as u64,
            ),
            ("open_file_descriptor_count", "Number of open file descriptors", self.files.0),
            ("max_file_descriptor_count", "Maximum number of open file descriptors", self.files.1),
            ("uptime", "Uptime in milliseconds", self.uptime.as_millis() as u64),
        ]);
        if let Some(it) = self.keyspace {
            counts.extend([
                ("znode_count", "Number of znodes", it.znodes),
                ("ephemerals_count", "Number of ephemeral znodes", it.ephemerals),
                ("approximate_data_size", "Total size of znode data in bytes", it.data_bytes),
                ("global_sessions", "Number of ZooKeeper sessions in the cluster", it.sessions),
                ("local_sessions", "Number of local sessions (always 0)", 0),
                ("quorum_size", "Number of replicas of the ZooKeeper keyspace", it.quorum_size),
            ]);
        }
        if let Some(Followers { reached, synced }) = self.keyspace.and_then(|it| it.followers) {
            counts.extend([
                ("learners", "Number of followers reachable from the leader", reached),
                ("synced_followers", "Number of followers in sync with the leader", synced),
            ]);
        }
        let mean = Figure {
            name: "avg_latency",
            help: "Average ZooKeeper request latency in milliseconds",
            value: millis(mean),
        };
        let figure =
            |(name, help, count): (_, _, u64)| Figure { name, help, value: count.to_string() };
        [mean].into_iter().chain(counts.into_iter().map(figure)).collect()
    }
}

/// Formats a duration as milliseconds with three decimal places.
pub(super) fn millis(time: Duration) -> String {
    format!("{}.{:03}", time.as_millis(), time.subsec_micros() % 1000)
}
