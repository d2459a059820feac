//! The side of the clients: the listener, their connections, and the pages. Uses `call`.

pub(crate) mod listen;
mod pages;
