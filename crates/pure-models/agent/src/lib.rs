//! The agent of a host: it owns the host's services and health checks, and keeps the catalog equal to them
//! (docs/decisions/0079-agent.md).
//!
//! [`Agent`] is a state machine without input or output of its own. A `registry` has the definitions, `monitors` the status of
//! each check, and the `reconciler` finds what the catalog lacks. `call` is what it asks of the servers, and
//! `address` decides what to do when the addresses of the host change.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod address;
mod agent;
mod call;
mod definition;
mod monitors;
mod probe;
mod reconciler;
mod registry;

pub use address::{ADDRESS_CHECK, AddressTracker, HostAddresses};
pub use agent::{Agent, Contact, Figures, Options, Output, Ticket, View};
pub use call::{Call, CallError, CallId, UPDATE_ITEMS_MAX};
pub use definition::{CheckDefinition, Owner, Registration, Runner, Thresholds};
pub use monitors::{AttemptId, SavedStatus};
pub use probe::{Outcome, Probe, ProbeTarget};
pub use registry::{Caller, Change, REGISTRY_BYTES_MAX, Refused, Registry};
