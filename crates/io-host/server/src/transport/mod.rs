//! The API-independent layer of client connections: listeners, TLS, connection slots and memory
//! budgets. Uses `os`, `bounds`, `client_memory` and `metrics`.

pub mod admin_socket;
pub(crate) mod budget;
pub(crate) mod certificates;
pub(crate) mod client_socket;

pub(crate) mod admission;
pub(crate) mod http2;
pub(crate) mod identity;
pub(crate) mod listen;
pub(crate) mod slots;
pub(crate) mod traffic;
pub(crate) mod watchdog;
