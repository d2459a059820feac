//! The connection settings that the examples share.

use trimaran_client::{Builder, Client};

/// Configures a client for the members in `TRIMARAN_ENDPOINTS`, or for `trimaran dev` by default.
pub fn cluster() -> Builder {
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379".into());
    Client::builder([endpoints])
}
