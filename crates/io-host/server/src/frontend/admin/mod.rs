//! The gRPC services that are not part of the etcd API: keyspaces, upgrades, encryption, events and
//! health. Uses `grpc`. `socket` accepts connections on the admin socket, and uses `peer`.

pub(crate) mod encryption;
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod keyspaces;
pub(crate) mod rebuild_messages;
pub(crate) mod rebuilds;
pub(crate) mod socket;
pub(crate) mod upgrades;
