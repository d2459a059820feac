//! The state machine of the metadata group (group 0): members, keyspaces with their shards, users and the cluster version.
//!
//! It stores decisions and makes none: the control plane in `node` proposes each [`state::change::Change`], and
//! [`state::Metadata`] applies it.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod bootstrap;
pub mod codec;
pub mod keyspace;
pub mod member;
pub mod protection;
pub mod rebuild;
pub mod state;
pub mod token;
pub mod users;
pub mod version;
