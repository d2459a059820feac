//! Provides TLS for incoming and outgoing connections, and manages certificates.
//!
//! A [`Security`] is loaded from files and reloaded when they change. It turns a socket into a
//! [`Stream`], which may also be plaintext, so callers need only one code path. [`issue`] creates
//! certificates for clusters without a CA.

mod certificate;
mod config;
mod connection;
mod error;
pub mod issue;

pub use certificate::Certificate;
pub use certificate::revocations::Revoked;
pub use config::files::{Files, KeyPair};
pub use config::options::{Options, Role};
pub use config::password::{Password, Passwords};
pub use config::rules::Rules;
pub use connection::one_way::{Receiving, Sending};
pub use connection::plaintext::needs_tls;
pub use connection::rehearsal::{Rehearsed, Rejected, rehearse};
pub use connection::security::{
    Security, accept, check_revocation_lists, dial, dial_target, secure,
};
pub use connection::stream::{Peer, Stream};
pub use connection::target::{DnsFailure, Target};
pub use connection::unix;
pub use error::{Error, TlsFailure};
