//! What the words show of a node, and the figures that `mntr` and the metrics share.

use super::clients::{ClientReport, Traffic};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use zookeeper::{SessionSummary, WatchReport};

/// What the words show of a node. The server fills in the lists and sizes only for the words that show them.
#[derive(Clone, Default, Debug)]
pub struct Report {
    /// `None` if the keyspace does not exist or cannot be read.
    pub keyspace: Option<KeyspaceReport>,
    /// The traffic of all connections, also of closed ones.
    pub traffic: Traffic,
    /// The number of open connections.
    pub connections: u64,
    /// Their requests without a response.
    pub outstanding: u64,
    /// Their watches.
    pub watches: WatchReport,
    /// The time since the node began to serve.
    pub uptime: Duration,
    /// The number of open files, and its limit.
    pub files: (u64, u64),
    /// The port at which the word has arrived.
    pub port: u16,
    /// The first connections.
    pub clients: Vec<ClientReport>,
    /// The first sessions.
    pub sessions: Vec<SessionSummary>,
    /// The bytes of the checkpoints, and those of the log.
    pub disk_bytes: (u64, u64),
}

/// What a node knows of the keyspace.
#[derive(Clone, Copy, Default, Debug)]
#[allow(missing_docs, reason = "named as in the answers")]
pub struct KeyspaceReport {
    /// Whether the node leads it; `None` if it knows no leader, or its replica has lost its vote.
    pub leads: Option<bool>,
    pub zxid: u64,
    pub znodes: u64,
    pub ephemerals: u64,
    pub sessions: u64,
    pub data_bytes: u64,
    /// The number of its replicas.
    pub quorum_size: u64,
    /// The node is a learner.
    pub is_observer: bool,
    /// The cluster has no other member.
    pub is_only_member: bool,
    /// Only the leader knows them.
    pub followers: Option<Followers>,
}

/// The other replicas, as the leader sees them.
#[derive(Clone, Copy, Debug)]
pub struct Followers {
    /// Those that it reaches.
    pub reached: u64,
    /// Those of them that keep up.
    pub synced: u64,
}

/// One number of a node, under ZooKeeper's name for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Figure {
    /// The name of the metric. `mntr` puts `zk_` before it.
    pub name: &'static str,
    /// What it counts.
    pub help: &'static str,
    /// A decimal number.
    pub value: String,
}

impl Report {
    /// The figures that the node knows.
    #[must_use]
    pub fn figures(&self) -> Vec<Figure> {
        let [min, mean, max] = self.traffic.latencies();
        let mut counts = Vec::from([
            ("max_latency", "Longest request, in ms", max.as_millis() as u64),
            ("min_latency", "Shortest request, in ms", min.as_millis() as u64),
            ("packets_received", "Frames from ZooKeeper's clients", self.traffic.received),
            ("packets_sent", "Frames to them", self.traffic.sent),
            ("num_alive_connections", "Their connections", self.connections),
            ("outstanding_requests", "Their requests without a response", self.outstanding),
            ("watch_count", "Their watches", self.watches.total as u64),
            ("open_file_descriptor_count", "Open descriptors", self.files.0),
            ("max_file_descriptor_count", "Descriptors allowed", self.files.1),
            ("uptime", "Time since the start, in ms", self.uptime.as_millis() as u64),
        ]);
        if let Some(it) = self.keyspace {
            counts.extend([
                ("znode_count", "Znodes", it.znodes),
                ("ephemerals_count", "Ephemeral znodes", it.ephemerals),
                ("approximate_data_size", "Bytes of their data", it.data_bytes),
                ("global_sessions", "Sessions of all nodes", it.sessions),
                ("local_sessions", "Sessions that only this node knows: 0", 0),
                ("quorum_size", "Replicas of the tree", it.quorum_size),
            ]);
        }
        if let Some(Followers { reached, synced }) = self.keyspace.and_then(|it| it.followers) {
            counts.extend([
                ("learners", "Followers that the leader reaches", reached),
                ("synced_followers", "Followers that keep up", synced),
            ]);
        }
        let mean =
            Figure { name: "avg_latency", help: "Mean request time, in ms", value: millis(mean) };
        let figure =
            |(name, help, count): (_, _, u64)| Figure { name, help, value: count.to_string() };
        [mean].into_iter().chain(counts.into_iter().map(figure)).collect()
    }
}

/// Milliseconds with three decimals.
pub(super) fn millis(time: Duration) -> String {
    format!("{}.{:03}", time.as_millis(), time.subsec_micros() % 1000)
}
