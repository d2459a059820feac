//! Runs an [`agent::Agent`] against real files, sockets, processes and clocks, either embedded in a
//! server or standalone.
//!
//! `runtime` drives the state machine and serves its requests. `store` persists its definitions,
//! `files` loads definitions from the configuration, and `probe` runs its health checks. `dns`
//! answers DNS queries with data from the servers, and `network` monitors the host's addresses.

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
