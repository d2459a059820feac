//! Runs the commands that use Consul's API, which the members serve on their client ports. Uses no other folder of
//! `command`.

mod api;
pub(crate) mod control;
pub(super) mod discovery;
mod export;
pub(super) mod import;
mod members;
pub(super) mod policy;
pub(super) mod service;
