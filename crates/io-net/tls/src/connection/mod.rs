//! Accepts and dials connections, with or without TLS. May use `config`, `certificate` and `error`.

mod handshakes;
pub(crate) mod one_way;
pub(crate) mod plaintext;
mod platform;
pub(crate) mod rehearsal;
pub(crate) mod security;
pub(crate) mod stream;
pub(crate) mod target;
pub mod unix;
