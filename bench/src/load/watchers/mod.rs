//! Watch streams, built on the `h2` crate. This module may use `request`, `stats` and `worker`.

mod connection;
mod counts;
pub(crate) mod events;
pub(crate) mod listen;
pub(crate) mod stream;
