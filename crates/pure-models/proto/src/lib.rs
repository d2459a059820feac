//! The gRPC messages and stubs of etcd's v3 API and of Trimaran's extensions.
//!
//! `cargo xtask protos` generates `generated/` from `proto/`. The messages need no `std`; the feature `codec` adds
//! the gRPC codec, `client` the stubs, and `json` the JSON form of etcd's messages.
//! A `Bytes` of a decoded message points into the whole receive buffer, so copy what outlives
//! the request.
#![cfg_attr(not(any(test, feature = "json", feature = "codec")), no_std)]

pub mod access;
pub mod cause;
#[cfg(feature = "client")]
pub mod client;
#[cfg(feature = "codec")]
pub mod codec;
pub mod metadata;

/// Every call: its service, its method, and `unary`, `client_stream`, `server_stream` or `bidi_stream`.
pub const CALLS: &[(&str, &str, &str)] = include!("../generated/calls.rs");

/// The requests and responses of etcd's services.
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

/// Permissions of roles.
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

/// The messages of gRPC's health service.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod health {
    include!("../generated/messages/grpc.health.v1.rs");
}

/// The messages of Trimaran's extensions: keyspaces, shard placement, events and upgrades.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, reason = "generated")]
pub mod trimaranpb {
    include!("../generated/messages/trimaranpb.rs");
}
