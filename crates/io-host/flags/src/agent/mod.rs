//! Resolves the settings for an agent. `options` merges the flags in `args` with the configuration
//! files, and `embedded` applies the same kind of files to a server. `server` and `network`
//! translate the configuration of `consul agent -server`.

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
