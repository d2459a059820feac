//! The etcd v3 API: one module per service, plus shared helpers.
//!
//! `kv` and `watch` turn a request into a command, a query, a watch to open, or an error with etcd's code and text.
//! `answer` and `watch` build the responses. Clients identify errors by their text, so all texts are defined in
//! `error`.

pub mod alarm;
pub mod answer;
pub mod claim;
pub mod cluster;
pub mod downgrade;
pub mod election;
pub mod encoded_events;
pub mod error;
pub mod fragment;
pub mod header;
pub mod health;
pub mod kv;
pub mod lease;
pub mod lock;
pub mod maintenance;
pub mod observer;
pub mod range;
pub mod recipe;
pub mod snapshot;
pub mod watch;
mod watcher;

/// The etcd version reported to clients. It must be at least 3.5.13, or Kubernetes distrusts watch progress
/// notifications.
pub const VERSION: &str = "3.5.21";

/// The etcd storage version reported to clients.
pub const STORAGE_VERSION: &str = "3.5.0";
