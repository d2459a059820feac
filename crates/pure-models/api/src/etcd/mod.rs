//! The etcd v3 API, with one module per service plus shared helpers.
//!
//! Each service module translates a request into a command, a query, a watch, or an error with
//! etcd's code and message, and then builds the response. Clients identify errors by their message,
//! so all messages are defined in `error`.

pub mod cluster;
pub mod error;
pub mod header;
pub mod health;
pub mod kv;
pub mod lease;
pub mod maintenance;
pub mod recipe;
pub mod watch;

/// The etcd version reported to clients, which is the oldest one that has the entire API served
/// here. kubeadm rejects old versions.
pub const VERSION: &str = "3.7.0";

/// The etcd storage version reported to clients.
pub const STORAGE_VERSION: &str = "3.7.0";
