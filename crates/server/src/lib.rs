//! Runs a node on a real machine: sockets, disk, clock and threads.
//!
//! This crate makes no decisions. Every event goes to the lane and every action comes from it; the same lane runs in
//! the deterministic simulator. The lane, the log and background jobs each have an OS thread; tokio serves the
//! sockets.

mod audit;
mod authenticator;
pub mod backup;
mod bounds;
mod clock;
pub mod config;
mod directory;
pub mod disk;
mod driver;
pub mod error;
mod event_batch;
mod event_loop;
mod events;
mod evict;
mod handlers;
mod inbox;
mod item;
pub mod listen;
mod log_thread;
mod logins;
pub mod memory;
mod metrics;
mod node_view;
mod other_cluster;
mod peer;
mod process;
mod replies;
pub mod rescue;
mod server;
mod socket;
mod threads;
mod transport;
mod watch_queue;
mod watch_runtime;
mod work_thread;

pub use config::ServerConfig;
pub use error::ServerError;
pub use listen::Listeners;
pub use server::{Server, run};
