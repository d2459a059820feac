//! Runs a node on a real machine: sockets, disk, clock and threads.
//!
//! This crate makes no decisions. Every event goes to the lane and every action comes from it; the same lane runs in
//! the deterministic simulator. The lane, the log and background jobs each have an OS thread; tokio serves the
//! sockets.

mod auth;
mod bounds;
pub mod error;
mod frontend;
mod lane;
mod metrics;
mod os;
mod peer;
mod runtime;
mod transport;

pub use config::ServerConfig;
pub use error::ServerError;
pub use peer::admission::rehearse_peers;
pub use runtime::check::check;
pub use runtime::life::run;
pub use runtime::server::Server;
pub use runtime::start_driver::Seeds;
pub use transport::admin_socket;
pub use transport::listen::{Listeners, is_occupied};
