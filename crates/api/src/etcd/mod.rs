//! The etcd v3 API: one module per service, plus shared helpers.
//!
//! A service's module turns a request into a command, a query, a watch to open, or an error with etcd's code and text,
//! and builds the response. Clients identify errors by their text, so all texts are defined in `error`.

pub mod cluster;
pub mod error;
pub mod header;
pub mod health;
pub mod kv;
pub mod lease;
pub mod maintenance;
pub mod recipe;
pub mod watch;

/// The etcd version reported to clients. It must be at least 3.5.13, or Kubernetes distrusts watch progress
/// notifications.
pub const VERSION: &str = "3.5.21";

/// The etcd storage version reported to clients.
pub const STORAGE_VERSION: &str = "3.5.0";
