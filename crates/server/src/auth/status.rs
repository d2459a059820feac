//! The error conversions that all services share.

use api::etcd::error::Status;
use node::event::RequestError;

/// Converts an `api` error to a gRPC status. The numeric codes are the same.
pub(crate) fn refusal(status: Status) -> tonic::Status {
    tonic::Status::new(tonic::Code::from_i32(status.code as i32), status.text)
}

/// Converts a node error to a gRPC status.
pub(crate) fn refused(why: RequestError) -> tonic::Status {
    refusal(why.into())
}

/// The error for a response whose type does not match the request, which is a server bug.
pub(crate) fn mismatch() -> tonic::Status {
    refusal(Status::WRONG_ANSWER)
}
