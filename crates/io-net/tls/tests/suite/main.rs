//! The integration tests of `tls`, in one program so that they are compiled and linked once.

mod authorities;
mod chains;
mod handshakes;
#[cfg(feature = "pkcs12")]
mod stores;
mod subjects;
