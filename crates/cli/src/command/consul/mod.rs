//! Implements the commands that use the Consul API, which members also serve on their client ports.
//! Uses no other folder of `command`.

mod api;
pub(crate) mod control;
pub(super) mod discovery;
mod export;
pub(super) mod import;
mod members;
pub(super) mod policy;
pub(super) mod service;
