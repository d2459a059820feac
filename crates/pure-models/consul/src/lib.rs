//! Consul's data model: key-value pairs, sessions, the catalog with its health checks, events and ACLs.
//!
//! All of it is one ordered table of [`Row`]s, because a failed check ends a session and releases its keys in one step.
//! An index is a revision of that table. The crate knows nothing of HTTP or JSON (docs/decisions/0062-consul.md).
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
    Node, SERVICE_MAINTENANCE, Service, TAG_BYTES_MAX, has_room,
};
pub use contract::{Change, Policy, WatchFilter};
pub use presence::{AgentRun, Enrollment, HeartbeatContext, Liveness, Presence, Report, Update};
pub use request::{Action, Command, Op, Query, Read, Target, Verb};
pub use response::{Failure, Instance, Refusal, Response};
pub use row::{Event, Pair, Row, Session, Value};
pub use state::acl::Permit;
pub use state::{Data, EVENTS_MAX, LOCKS_PER_SESSION_MAX};
pub use uuid::Uuid;

/// The state machine of a keyspace.
pub type Machine = model::machine::Machine<Data>;

/// A batch of changes.
pub type Events = alloc::sync::Arc<[Change]>;
