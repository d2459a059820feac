//! FIXME: what belongs here, and what it may use.

pub(crate) mod evict;
pub(crate) mod budget;
pub(crate) mod identity;
pub(crate) mod client_socket;
pub(crate) mod slots;
pub(crate) mod sniff;
pub(crate) mod traffic;
pub mod listen;
pub(crate) mod certificates;
pub(crate) mod http2;

