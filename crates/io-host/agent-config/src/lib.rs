//! Turns the command line and the configuration files of a Consul agent into typed settings.
//!
//! [`Sources`] holds the flags and the paths. Each [`Sources::load`] reads the files anew and returns a [`Config`], so
//! a reload is one more call. `settings` says of every setting whether it is obeyed, ignored, warned of or refused.
//!
//! No error, notice or `Debug` output contains a token or the value of a refused setting.

mod address;
mod config;
mod definition;
mod error;
mod files;
mod flags;
pub mod limits;
mod settings;
mod sources;
mod syntax;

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
