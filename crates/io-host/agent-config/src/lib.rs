//! Parses the command line and configuration files of a Consul agent into typed settings.
//!
//! [`Sources`] holds the flags and file paths. Each call to [`Sources::load`] re-reads the files
//! and returns a [`Config`], so reloading is just another call. The `settings` module defines
//! whether each setting is supported, ignored, accepted with a warning, or rejected.
//!
//! Errors, notices and `Debug` output never contain a token or the value of a rejected setting.

mod address;
mod config;
mod definition;
mod error;
mod files;
mod flags;
mod json;
pub mod limits;
mod settings;
mod sources;

pub use address::{
    Interface, advertise_address, default_advertise_address, host, resolve_template,
};
pub use config::{
    Acl, Addresses, Config, DefaultPolicy, DnsConfig, DownPolicy, LogLevel, LogOutputs, Port,
    Ports, Tls, TlsEndpoint, Token, Tokens,
};
pub use definition::Definition;
pub use error::{Error, Origin, Problem};
pub use settings::rows;
pub use sources::Sources;
