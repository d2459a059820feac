//! The integration tests for `tls`. They share one binary so that they are compiled and linked only
//! once.

mod authorities;
mod chains;
mod handshakes;
#[cfg(feature = "pkcs12")]
mod stores;
mod subjects;
