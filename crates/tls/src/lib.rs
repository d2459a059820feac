//! Provides TLS for all connections: accepting, dialling and certificate management.
//!
//! A [`Security`] is loaded from files and reloaded when they change. It turns a socket into a [`Stream`], which may
//! also be plaintext, so callers need only one code path. [`issue`] creates certificates for clusters without a CA.

mod certificate;
mod error;
mod files;
pub mod issue;
mod one_way;
mod options;
mod plaintext;
mod revocations;
mod rules;
mod security;
mod stream;
mod target;
mod unverified;
mod verifier;

pub use certificate::Certificate;
pub use error::{Error, TlsFailure};
pub use files::{Files, KeyPair};
pub use one_way::{Receiving, Sending};
pub use options::{Options, Role};
pub use plaintext::needs_tls;
pub use rules::Rules;
pub use security::{Security, accept, dial, dial_target};
pub use stream::{Peer, Stream};
pub use target::{DnsFailure, Target};
