//! The Consul data model: key-value pairs, sessions, the catalog and its health checks, events, and
//! ACLs.
//!
//! Everything is stored in a single ordered table of [`Row`]s, because a failed check must be able
//! to end a session and release its keys atomically. A Consul index is a revision of that table.
//! This crate does not deal with HTTP or JSON (docs/design/apis.md).
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod acl;
mod catalog;
mod contract;
mod encode;
mod key;
mod presence;
mod request;
mod response;
mod row;
mod state;
mod uuid;

pub use acl::{
    ANONYMOUS, AclPolicy, AclRole, DefaultPolicy, Grant, MANAGEMENT, Resource, Rule, Secret,
    SecretText, TOKEN_LINKS_MAX, Token,
};
pub use catalog::{
    CHECKS_MAX, Check, Endpoint, Health, MEMBERS, Meta, Monitor, NODE_CHECK, NODE_MAINTENANCE,
    Node, SERVICE_MAINTENANCE, Service, TAG_BYTES_MAX, TAG_COST, has_space,
};
pub use contract::{Change, Policy, WatchFilter};
pub use presence::{AgentRun, Enrollment, HeartbeatContext, Liveness, Presence, Report, Update};
pub use request::{Action, Command, Op, Query, Read, RowRange, Target, Verb};
pub use response::{Failure, Instance, Rejection, Response};
pub use row::{Event, Pair, Row, Session, Value};
pub use state::acl::Permit;
pub use state::{Data, EVENTS_MAX, LOCKS_PER_SESSION_MAX};
pub use uuid::Uuid;

/// The state machine of a keyspace.
pub type Machine = model::machine::Machine<Data>;

/// A batch of changes.
pub type Events = alloc::sync::Arc<[Change]>;
