//! Runs a node on a real machine: sockets, disk, clock and threads.
//!
//! This crate makes no decisions. Every event goes to the lane and every action comes from it; the same lane runs in
//! the deterministic simulator. The lane, the log and background jobs each have an OS thread; tokio serves the
//! sockets.

mod auth;
pub mod config;
pub mod error;
mod frontend;
mod lane;
mod metrics;
mod offline;
mod os;
mod peer;
mod runtime;
mod transport;

pub use auth::service::is_sharded;
pub use config::ServerConfig;
pub use error::{LayoutError, ServerError};
pub use offline::{backup, rescue, upload, zookeeper_export};
pub use os::{disk, memory};
pub use peer::admission::rehearse_peers;
pub use runtime::life::run;
pub use runtime::server::Server;
pub use runtime::start_driver::Seeds;
pub use transport::admin_socket;
pub use transport::listen::Listeners;
