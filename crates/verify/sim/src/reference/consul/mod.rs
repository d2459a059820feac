//! The reference model of Consul's data (Consul's HTTP API, and docs/consul/differences.md).
//!
//! It has no indexes of queries, which are only bounded by the revisions at which results change. Only the rows of pairs
//! have a key, and a [`Refusal::Conflict`] has no text.

mod acl;
mod agents;
mod catalog;
mod commands;
mod pairs;
mod read;
mod state;
mod table;

pub use state::ConsulModel;
