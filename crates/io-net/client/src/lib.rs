//! An async client for Trimaran and etcd.
//!
#![doc = include_str!("../README.md")]

mod builder;
mod calls;
mod client;
#[doc(hidden)]
pub mod driver;
mod error;
mod keys;
mod members;
mod recipes;
mod retry;
mod timeouts;

pub use base::consistency::{Choice, Consistency, ConsistencyError, Level, SessionToken};
pub use builder::Builder;
pub use bytes::Bytes;
pub use calls::admin::MemberStatus;
pub use calls::kv::AtLevel;
pub use calls::send::Call;
pub use calls::snapshot::{Snapshot, SnapshotPart};
pub use calls::watch::WatchStream;
pub use client::Client;
pub use client_core::{Policy, UnknownPolicy};
pub use error::{Code, Error};
pub use keys::condition::Condition;
pub use keys::entry::{Entry, prefix_end};
pub use keys::get::{Get, GetResponse};
pub use keys::txn::{Operation, Txn, TxnResponse};
pub use keys::watch::{Event, Watch, WatchRequest};
pub use keys::write::{Delete, DeleteResponse, Put, PutResponse};
#[doc(hidden)]
pub use members::connector::{Detour, Transport};
pub use proto::cause::{CallEffect, Cause, RetryAdvice};
#[doc(hidden)]
pub use proto::metadata::KEYSPACE;
pub use proto::trimaranpb as own;
pub use proto::{authpb, etcdserverpb as wire, mvccpb};
pub use recipes::each_shard::delete::{DeleteEachShard, ShardDeletions};
pub use recipes::each_shard::token::WatchToken;
pub use recipes::each_shard::watch::{ShardEvents, ShardWatch, WatchEachShard};
pub use recipes::lease::Lease;
pub use recipes::lock::{Leaders, Lock, LockRequest};
#[doc(hidden)]
pub use retry::call::through_outage;
pub use retry::read::Served;
#[doc(hidden)]
pub use timeouts::Timeouts;
