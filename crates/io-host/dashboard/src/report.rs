//! What one member tells the node that serves the dashboard. The messages are protobuf.

use crate::series::Sample;
use prost::Message;
use proto::etcdserverpb::{HashKvResponse, StatusResponse};
use proto::trimaranpb::{Event, KeyspacesResponse};
use std::collections::BTreeMap;

/// How many of its newest events a member reports, and the view shows.
pub const EVENTS_MAX: usize = 50;

/// A member's own view. It has no key, value or user name.
#[derive(Clone, PartialEq, Message)]
pub struct MemberReport {
    /// Its clock, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub now_ms: u64,
    /// Its answer to `Status`.
    #[prost(message, required, tag = "2")]
    pub status: StatusResponse,
    /// The consensus protocol of `default`.
    #[prost(string, tag = "3")]
    pub protocol: String,
    /// Its replicas and open ports. Only the node that asks lists the keyspaces.
    #[prost(message, required, tag = "4")]
    pub keyspaces: KeyspacesResponse,
    /// The lines of its `/metrics` that `doctor` may read.
    #[prost(string, tag = "5")]
    pub metrics: String,
    /// The hash of `default` at the revision that was asked for, if it has that.
    #[prost(message, optional, tag = "6")]
    pub hash: Option<HashKvResponse>,
    /// Its newest events.
    #[prost(message, repeated, tag = "7")]
    pub events: Vec<Event>,
    /// The changes of leader that its replicas saw lately.
    #[prost(message, repeated, tag = "8")]
    pub failovers: Vec<FailoverRecord>,
    /// What it served in each of the last seconds.
    #[prost(message, repeated, tag = "9")]
    pub samples: Vec<Sample>,
    /// The last round trip to each peer, in microseconds.
    #[prost(btree_map = "uint64, uint64", tag = "10")]
    pub round_trips_us: BTreeMap<u64, u64>,
}

/// A change of leader. See docs/reference/dashboard-api.md for its causes and times.
#[derive(Clone, PartialEq, Message)]
pub struct FailoverRecord {
    /// When it was complete, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// The replication group.
    #[prost(uint64, tag = "2")]
    pub group: u64,
    /// The term of the new leader.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// The id of the old leader.
    #[prost(uint64, tag = "4")]
    pub from: u64,
    /// The id of the new leader.
    #[prost(uint64, tag = "5")]
    pub to: u64,
    /// Why the old leader was lost.
    #[prost(string, tag = "6")]
    pub cause: String,
    /// Microseconds until the old leader was given up.
    #[prost(uint64, tag = "7")]
    pub detected_us: u64,
    /// Microseconds until the new leader was known.
    #[prost(uint64, tag = "8")]
    pub elected_us: u64,
    /// Microseconds until its first entry was applied.
    #[prost(uint64, tag = "9")]
    pub outage_us: u64,
}
