//! The client library: endpoint failover, retries that cannot apply a write twice, and watches that resume after a
//! lost connection.
//!
//! A read that reaches a dead or leaderless member is retried on the next one. So is a key write: it carries a
//! sequence number and takes effect once. Other changes, and writes to a server without deduplication, are retried
//! only if they were certainly not applied. A write without a response in time ends with [`Error::UnknownOutcome`],
//! which is never folded into "failed".

mod extensions;
mod call;
mod client;
mod claim;
mod connector;
mod endpoint;
mod error;
mod kv;
mod lease;
mod connection;
mod login;
mod shard_map;
mod member;
mod sequence;
mod pool;
mod session;
mod snapshot;
mod stub;
mod timeouts;
mod maintenance;
mod users;
mod watch;
mod routing;
mod writers;

pub use api::etcd::wire::{authpb, etcdserverpb as wire, mvccpb};
pub use api::own::{KEYSPACE, wire as own};
pub use client::Client;
pub use claim::{Claim, Leaders};
pub use connector::Transport;
pub use error::Error;
pub use session::Session;
pub use snapshot::{Snapshot, SnapshotPart};
pub use timeouts::Timeouts;
pub use watch::Watch;
