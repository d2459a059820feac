//! The messages of the etcd v3 API, generated from `proto/etcd/`.
//!
//! `cargo xtask protos` generates them, and the gRPC stubs that `server` and `client` include,
//! in `crates/api/generated`.
//!
//! A `Bytes` of a decoded message is a window into the whole receive buffer:
//! whatever outlives the request is copied out first, in `kv` and `watch`.

/// The metadata key for the consensus protocol in a `Status` response. etcd's message has no such field, and its
/// clients ignore the key.
pub const PROTOCOL: &str = "trimaran-protocol";

/// Requests, responses and the header they share.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod etcdserverpb {
    include!("../../generated/messages/etcdserverpb.rs");
}

/// Pairs and events.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod mvccpb {
    include!("../../generated/messages/mvccpb.rs");
}

/// What roles permit.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod authpb {
    include!("../../generated/messages/authpb.rs");
}

/// Locks.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod v3lockpb {
    include!("../../generated/messages/v3lockpb.rs");
}

/// Elections.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod v3electionpb {
    include!("../../generated/messages/v3electionpb.rs");
}

/// The health service of gRPC, `grpc.health.v1`.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod health {
    include!("../../generated/messages/grpc.health.v1.rs");
}
