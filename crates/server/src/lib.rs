//! Runs a node on a real machine: sockets, disk, clock and threads.
//!
//! This crate makes no decisions. Every event goes to the lane and every action comes from it; the same lane runs in
//! the deterministic simulator. The lane, the log and background jobs each have an OS thread; tokio serves the
//! sockets.

pub mod config;
pub mod error;
mod metrics;
mod peer;
mod frontend;
mod auth;
pub mod offline;
pub mod os;
mod runtime;
mod lane;
pub mod transport;

pub use config::ServerConfig;
pub use error::ServerError;
pub use transport::listen::Listeners;
pub use crate::runtime::server::{Server, run};
