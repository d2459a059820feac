//! Converts etcd, ZooKeeper and Consul flags, environment variables and configuration files into
//! the typed settings for a node, an agent or a proxy.
//!
//! Every configuration format is first translated into string values keyed by etcd flag name
//! (`sources`, [`agent`]). A single resolver (`resolve`) then validates those values, so the same
//! rules apply no matter where a setting came from. This crate never opens a listener or writes a
//! file.

pub mod agent;
pub mod duration;
pub mod env;
mod keys;
mod program;
mod proxy;
mod resolve;
mod sources;
pub mod text_file;
pub mod value;

pub use self::proxy::ProxyArgs;
pub use keys::KeyArgs;
pub use program::Program;
pub use resolve::discovery::client_urls;
pub use resolve::log::LogSettings;
pub use resolve::security::AUTO_DIR;
pub use resolve::warnings::log_warnings;
pub use resolve::{JoinAddresses, Resolved, resolve, resolve_offline};
pub use sources::args::ServerArgs;
pub use sources::etcd::{reject_etcd_command, with_two_dashes};
pub use sources::settings::Settings;
pub use sources::zoo_cfg::jvm::USE_JAVA_WRAPPER;
pub use sources::zoo_cfg::jvm::command_line::{is_java_line, with_jvm_options};
pub use sources::zoo_cfg::read_servers;
