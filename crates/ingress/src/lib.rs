//! What the client ports of the server and of the proxy have in common: they detect a connection's protocol, accept any
//! `:authority`, refuse the pages of other sites, translate JSON calls to gRPC, and agree on how a proxy names its callers.

pub mod authority;
pub mod forwarded;
pub mod gateway;
pub mod guard;
pub mod sniff;
pub mod task;
