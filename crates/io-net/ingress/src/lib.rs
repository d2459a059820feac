//! What the client ports of the server and of the proxy have in common: they detect a connection's protocol, accept any
//! `:authority`, refuse the pages of other sites, frame gRPC messages, translate JSON calls to gRPC, divide budgets among
//! clients, and agree on how a proxy names its callers.

pub mod allocator;
pub mod authority;
pub mod budget;
pub mod evict;
pub mod forwarded;
pub mod frame;
pub mod gateway;
pub mod guard;
pub mod network;
pub mod sniff;
pub mod task;
