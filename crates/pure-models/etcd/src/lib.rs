//! The etcd data model: revisions, ranges, transactions, leases, compaction, alarms and watches.
//!
//! [`Data`] is the replicated state of one shard, and the `contract` module implements the
//! [`model::contract`] traits for it. The modules are layered, and each uses only those listed
//! after it: `contract`, `policy`, `sharding`, `snapshot`, `apply`, `response`, `read`, `store`,
//! `request`. The wire protocol is implemented in the `api` crate.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod apply;
mod contract;
mod error;
mod policy;
mod read;
mod request;
mod response;
pub mod sharding;
mod snapshot;
pub mod store;

pub use apply::state::Data;
pub use error::KvError;
pub use model::{Alarm, AlarmKind, KeyRange};
pub use policy::Policy;
pub use read::range::RangeResult;
pub use read::scan::Scan;
pub use read::watch::{Events, WatchFilter};
pub use request::check::check;
pub use request::quota::cost;
pub use request::{
    AlarmChange, Command, Compact, Compare, CompareHow, CompareWith, DeleteRange, Delivery,
    LeaseGrant, LeaseQuery, LeaseStatus, Put, Query, RangeQuery, Sort, SortTarget, Txn, TxnOp,
};
pub use response::parts::ScanEncoder;
pub use response::{OpResult, REVISION_OF_SEVERAL, Response, TxnResult};
pub use snapshot::{ByRevision, StoredVersion};
pub use store::pair::{Fields, KeyValue};
pub use store::{Change, Changes};

/// The state machine of a shard.
pub type Machine = model::machine::Machine<Data>;
