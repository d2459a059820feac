//! ZooKeeper's data model: a tree of znodes with ACLs and quotas, sessions, and watches.
//!
//! A zxid is the revision of the state. It counts the transactions in the log, has 63 bits and no epoch, so it never
//! forces an election (docs/decisions/0061-zookeeper.md). Of ZooKeeper's wire format it has only the reader `jute`.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod acl;
mod contract;
mod encode;
pub mod jute;
mod path;
mod policy;
mod request;
mod response;
mod state;
mod watches;

pub use acl::{Acl, Acls, Credentials, Identity, Scheme, permission};
pub use contract::WatchFilter;
pub use path::{CONFIG, Path, PathSample};
pub use policy::Policy;
pub use request::{Attachment, Command, Mode, Op, Query, Read, WatchKind};
pub use response::{Change, Child, Code, Event, Outcome, Reply, Response, SessionSummary, Stat};
pub use state::{Data, EPHEMERALS_PER_ENTRY_MAX, StoredZnode};
pub use watches::{Notice, WatchReport, Watches};

/// The state machine of a keyspace.
pub type Machine = model::machine::Machine<Data>;

/// A batch of changes.
pub type Events = alloc::sync::Arc<[Change]>;
