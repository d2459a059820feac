//! Runs an [`agent::Agent`] with real files, sockets, processes and time, in a server or on a host of its own.
//!
//! `runtime` drives the state machine and serves its requests. `store` keeps its definitions, `files` reads those of the
//! configuration, and `probe` makes the attempts of its checks. `dns` answers queries from what a server tells it.
//! `network` observes the host's addresses.

mod clock;
pub mod dns;
mod files;
mod metrics;
mod network;
mod probe;
mod probe_thread;
mod runtime;
mod store;

pub use clock::{unpredictable, wall_ms};
pub use files::Files;
pub use metrics::Metrics;
pub use network::AddressSource;
pub use probe::Prober;
pub use runtime::{Runtime, Servers, Setup};
pub use store::{Identity, Learned, Store, StoreError};
