//! Watch streams, over the crate `h2`. It may use `request` and `stats`.

mod connection;
mod counts;
pub(crate) mod listen;
pub(crate) mod stream;
