//! The client-facing side of the proxy: the listener, client connections and HTTP pages. Uses
//! `call`.

pub(crate) mod listen;
mod pages;
