//! FIXME: what belongs here, and what it may use.

pub mod clients;
pub(crate) mod client_model;
pub(crate) mod wire;
pub mod settle;
pub mod watchers;

