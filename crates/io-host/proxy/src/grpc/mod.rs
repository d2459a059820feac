//! gRPC on HTTP/2 streams: reading messages, looking into them and sending them. Uses `budget`.

pub(crate) mod message;
pub(crate) mod output;
pub(crate) mod peek;
