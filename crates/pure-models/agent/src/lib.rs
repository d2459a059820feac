//! The per-host agent, which owns the host's services and health checks and keeps the catalog in
//! sync with them (docs/design/apis.md).
//!
//! [`Agent`] is a state machine that performs no I/O. The `registry` holds the definitions,
//! `monitors` tracks the status of each check, and the `reconciler` computes the updates that the
//! catalog needs. `call` defines the requests to the servers, and `address` handles changes to the
//! host's addresses.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod address;
mod agent;
mod at_risk;
mod call;
mod definition;
mod monitors;
mod probe;
mod reconciler;
mod registry;

pub use address::{ADDRESS_CHECK, AddressTracker, HostAddresses};
pub use agent::{Agent, AgentStats, Contact, Options, Output, Ticket, View};
pub use at_risk::AtRisk;
pub use call::{Call, CallError, CallId, UPDATE_ITEMS_MAX};
pub use definition::{CheckDefinition, Owner, Registration, Runner, Thresholds};
pub use monitors::{AttemptId, SavedStatus};
pub use probe::{Outcome, Probe, ProbeTarget};
pub use registry::{Caller, Change, REGISTRY_BYTES_MAX, Registry, Rejected};
