//! Clients and watchers that use the default keyspace through etcd's API.

pub(crate) mod client_model;
pub mod clients;
pub mod settle;
pub mod watchers;
pub(crate) mod wire;
