//! The integration tests of `tls`, in one program so that they are compiled and linked once.

mod authorities;
mod chains;
mod handshakes;
mod stores;
mod subjects;
