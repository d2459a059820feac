//! Sends call attempts and discovery requests over gRPC. Uses `driver` and `members`.

pub(crate) mod call;
pub(crate) mod discovery;
pub(crate) mod read;
