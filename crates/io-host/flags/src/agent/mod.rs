//! The settings of an agent. `options` merges its `args` and its files, and `embedded` gives such files to a server.
//! `server` and `network` translate `consul agent -server`, and `review` says which settings have no effect where.

mod args;
mod embedded;
mod network;
mod options;
mod review;
mod server;

pub use args::AgentArgs;
pub use embedded::Embedded;
pub use options::{HttpListen, Options, log_format, log_level};
pub use review::{Review, Role};
pub use server::ConsulServer;
