//! The ZooKeeper data model: a tree of znodes with ACLs and quotas, along with sessions and
//! watches.
//!
//! The zxid is the revision of the state, and counts the transactions in the log. Unlike in
//! ZooKeeper, it is a plain 63-bit counter without an epoch, so it never rolls over and forces an
//! election (docs/design/apis.md). The only part of the wire protocol in this crate is
//! the `jute` decoder.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod acl;
mod contract;
mod encode;
pub mod jute;
mod names;
mod path;
mod policy;
mod request;
mod response;
mod state;
mod watches;

pub use acl::{Acl, Acls, Credentials, Identity, Scheme, permission};
pub use contract::WatchFilter;
pub use names::Names;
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
