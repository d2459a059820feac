//! The reference model of the Consul data model, based on the Consul HTTP API documentation and
//! docs/reference/consul-compatibility.md.
//!
//! The model does not compute query indexes, which are only constrained by the revisions at which
//! results change. Only key-value rows have a key, and a `Rejection::Conflict` has no message.

mod acl;
mod agents;
mod catalog;
mod commands;
mod pairs;
mod read;
mod state;
mod table;

pub use state::ConsulModel;
