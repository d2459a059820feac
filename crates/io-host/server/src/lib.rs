//! Runs a node on a real machine, with real sockets, disks, clocks and threads.
//!
//! This crate only performs I/O. The node's logic is in the *lane*, a deterministic state machine
//! that drives several consensus groups with a shared log. The server feeds events to the lane and
//! executes the actions that it returns, so the same lane can also run in the simulator. One
//! iteration of this event loop is called a *turn*: all events that arrived together are written,
//! synced and sent together.
//!
//! The lane, the log and background jobs each run on their own OS thread. Sockets are served by
//! tokio.

mod auth;
mod bounds;
mod client_memory;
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
pub use transport::listen::{Listeners, bind_udp, is_occupied, listen_tcp};
