//! Reads, inspects and sends gRPC messages on raw HTTP/2 streams. Uses `budget`.

pub(crate) mod message;
pub(crate) mod output;
pub(crate) mod peek;
