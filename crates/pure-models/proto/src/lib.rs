//! The gRPC messages and stubs for the etcd v3 API and Trimaran's extensions to it.
//!
//! `cargo xtask protos` generates `generated/` from `proto/`. The messages do not require `std`.
//! The `codec` feature adds the gRPC codec, `client` adds the client stubs, and `json` adds JSON
//! serialization for the etcd messages.
//!
//! The `Bytes` fields of a decoded message keep the entire receive buffer alive, so copy any data
//! that outlives the request.
#![cfg_attr(not(any(test, feature = "json", feature = "codec")), no_std)]

pub mod access;
pub mod cause;
#[cfg(feature = "client")]
pub mod client;
#[cfg(feature = "codec")]
pub mod codec;
pub mod metadata;

/// The service, method and kind of every call. The kind is `unary`, `client_stream`,
/// `server_stream` or `bidi_stream`.
pub const CALLS: &[(&str, &str, &str)] = include!("../generated/calls.rs");

/// The requests and responses of the etcd services.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod etcdserverpb {
    include!("../generated/messages/etcdserverpb.rs");
    #[cfg(feature = "json")]
    include!("../generated/json/etcdserverpb.serde.rs");
}

/// Key-value pairs and watch events.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod mvccpb {
    include!("../generated/messages/mvccpb.rs");
    #[cfg(feature = "json")]
    include!("../generated/json/mvccpb.serde.rs");
}

/// Role permissions.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod authpb {
    include!("../generated/messages/authpb.rs");
    #[cfg(feature = "json")]
    include!("../generated/json/authpb.serde.rs");
}

/// The messages of the Lock service.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod v3lockpb {
    include!("../generated/messages/v3lockpb.rs");
    #[cfg(feature = "json")]
    include!("../generated/json/v3lockpb.serde.rs");
}

/// The messages of the Election service.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod v3electionpb {
    include!("../generated/messages/v3electionpb.rs");
    #[cfg(feature = "json")]
    include!("../generated/json/v3electionpb.serde.rs");
}

/// The messages of the gRPC health service.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod health {
    include!("../generated/messages/grpc.health.v1.rs");
}

/// The messages of Trimaran's extensions: keyspaces, shard placement, events and upgrades.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod trimaranpb {
    include!("../generated/messages/trimaranpb.rs");
}
