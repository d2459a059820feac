//! The client library: endpoint failover, retries that cannot apply a write twice, and watches that resume after a
//! lost connection.
//!
//! A read that reaches a dead or leaderless member is retried on the next one. So is a key write: it carries a
//! sequence number and takes effect once. Other changes, and writes to a server without deduplication, are retried
//! only if they were certainly not applied. A write without a response in time ends with [`Error::UnknownOutcome`],
//! which is never folded into "failed".

#[doc(hidden)]
pub mod balance;
mod calls;
mod client;
mod error;
mod members;
mod recipes;
mod retry;
mod timeouts;
mod writers;

pub use balance::{Policy, UnknownPolicy};
pub use base::consistency::{Choice, Consistency, ConsistencyError, Level, SessionToken};
pub use calls::snapshot::{Snapshot, SnapshotPart};
pub use calls::watch::Watch;
pub use client::Client;
pub use error::Error;
pub use members::connector::Transport;
pub use proto::metadata::KEYSPACE;
pub use proto::trimaranpb as own;
pub use proto::{authpb, etcdserverpb as wire, mvccpb};
pub use recipes::claim::{Claim, Leaders};
pub use recipes::session::Session;
pub use retry::read::Served;
pub use timeouts::Timeouts;
