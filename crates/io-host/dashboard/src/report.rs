//! The protobuf messages that each member sends to the node serving the dashboard.

use crate::series::Sample;
use prost::Message;
use proto::etcdserverpb::{HashKvResponse, StatusResponse};
use proto::trimaranpb::{Event, KeyspacesResponse};
use std::collections::BTreeMap;

/// The maximum number of recent events in a member's report and in the cluster view.
pub const EVENTS_MAX: usize = 50;

/// A member's report of its own state. It never contains keys, values or user names.
#[derive(Clone, PartialEq, Message)]
pub struct MemberReport {
    /// The member's current time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub now_ms: u64,
    /// The member's `Status` response.
    #[prost(message, required, tag = "2")]
    pub status: StatusResponse,
    /// The consensus protocol of the `default` keyspace.
    #[prost(string, tag = "3")]
    pub protocol: String,
    /// The member's replicas and listeners. The keyspace list is omitted, since the requesting node
    /// uses its own.
    #[prost(message, required, tag = "4")]
    pub keyspaces: KeyspacesResponse,
    /// The subset of the member's `/metrics` page that the `doctor` checks use.
    #[prost(string, tag = "5")]
    pub metrics: String,
    /// The hash of the `default` keyspace at the requested revision, if the member has that
    /// revision.
    #[prost(message, optional, tag = "6")]
    pub hash: Option<HashKvResponse>,
    /// The member's most recent events.
    #[prost(message, repeated, tag = "7")]
    pub events: Vec<Event>,
    /// The recent leader changes observed by the member's replicas.
    #[prost(message, repeated, tag = "8")]
    pub failovers: Vec<FailoverRecord>,
    /// Per-second request statistics for the last few minutes.
    #[prost(message, repeated, tag = "9")]
    pub samples: Vec<Sample>,
    /// The most recent round-trip time to each peer in microseconds, by member ID.
    #[prost(btree_map = "uint64, uint64", tag = "10")]
    pub round_trips_us: BTreeMap<u64, u64>,
}

/// A leader change. See docs/reference/dashboard-api.md for the possible causes and how the times
/// are measured.
#[derive(Clone, PartialEq, Message)]
pub struct FailoverRecord {
    /// The time at which the failover completed, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// The ID of the consensus group.
    #[prost(uint64, tag = "2")]
    pub group: u64,
    /// The term of the new leader.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// The ID of the old leader.
    #[prost(uint64, tag = "4")]
    pub from: u64,
    /// The ID of the new leader.
    #[prost(uint64, tag = "5")]
    pub to: u64,
    /// The reason why the old leader was replaced.
    #[prost(string, tag = "6")]
    pub cause: String,
    /// The time until the loss of the old leader was detected, in microseconds.
    #[prost(uint64, tag = "7")]
    pub detected_us: u64,
    /// The time until the new leader was known, in microseconds.
    #[prost(uint64, tag = "8")]
    pub elected_us: u64,
    /// The time until the new leader's first entry was applied, in microseconds.
    #[prost(uint64, tag = "9")]
    pub outage_us: u64,
}
