//! The gRPC services that are not etcd's: keyspaces, upgrades, encryption, events and health. Uses `grpc`.
//! `socket` accepts the callers of the administration socket, and uses `peer`.

pub(crate) mod encryption;
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod keyspaces;
mod rebuild_messages;
pub(crate) mod rebuilds;
pub(crate) mod socket;
pub(crate) mod upgrades;
