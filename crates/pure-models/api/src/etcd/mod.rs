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

/// The etcd version reported to clients: the oldest whose whole API is served. kubeadm refuses old versions.
pub const VERSION: &str = "3.7.0";

/// The etcd storage version reported to clients.
pub const STORAGE_VERSION: &str = "3.7.0";
