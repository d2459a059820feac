//! Makes the attempts of calls and the requests of discovery over gRPC. Uses `driver` and `members`.

pub(crate) mod call;
pub(crate) mod discovery;
pub(crate) mod read;
