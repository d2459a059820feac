//! Watch streams, over the crate `h2`. It may use `request`, `stats` and `worker`.

mod connection;
mod counts;
pub(crate) mod events;
pub(crate) mod listen;
pub(crate) mod stream;
