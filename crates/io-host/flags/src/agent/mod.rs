//! The settings of an agent. `options` merges its `args` and its files, and `embedded` gives such files to a server.
//! `server` and `network` translate `consul agent -server`.

mod args;
mod embedded;
mod network;
mod options;
mod outputs;
mod server;
mod variables;

pub use args::AgentArgs;
pub use embedded::Embedded;
pub use options::{HttpListen, Options, log_format, log_level};
pub use outputs::log_outputs;
pub use server::ConsulServer;
