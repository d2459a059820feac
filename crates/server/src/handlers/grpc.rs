//! The generated gRPC stubs and the error conversions that all services share.

use api::etcd::error::Status;
use node::event::RequestError;

/// The stubs of etcd's services. The `api` crate defines the messages.
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]
pub(super) mod stub {
    include!("../../../api/generated/server/etcdserverpb.rs");
}

/// The stubs of our own services.
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]
pub(super) mod own_stub {
    include!("../../../api/generated/server/trimaranpb.rs");
}

/// The stubs of the Lock service.
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]
pub(super) mod lock_stub {
    include!("../../../api/generated/server/v3lockpb.rs");
}

/// The stubs of the Election service.
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]
pub(super) mod election_stub {
    include!("../../../api/generated/server/v3electionpb.rs");
}

/// The stubs of the health service.
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]
pub(super) mod health_stub {
    include!("../../../api/generated/server/grpc.health.v1.rs");
}

/// Converts an `api` error to a gRPC status. The numeric codes are the same.
pub(super) fn refusal(status: Status) -> tonic::Status {
    tonic::Status::new(tonic::Code::from_i32(status.code as i32), status.text)
}

/// Converts a node error to a gRPC status.
pub(super) fn refused(why: RequestError) -> tonic::Status {
    refusal(why.into())
}

/// The error for a response whose type does not match the request, which is a server bug.
pub(super) fn mismatch() -> tonic::Status {
    refusal(Status::WRONG_ANSWER)
}
