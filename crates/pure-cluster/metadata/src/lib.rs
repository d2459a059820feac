//! The state machine of the metadata group, which holds the configuration of the cluster.
//!
//! A cluster runs many consensus groups, and all nodes have to agree on which groups exist and
//! where their replicas are. That information is itself replicated, by a special group (group 0)
//! that every member follows. This crate is that group's state machine. It holds no client keys or
//! values.
//!
//! # Contents
//!
//! | data | type | description |
//! |---|---|---|
//! | members | [`state::Membership`] | each member's ID, name, URLs, role, zone and disk incarnation, and the IDs of removed members |
//! | keyspaces | [`state::Keyspaces`] | each keyspace's settings and shards, and the nodes that hold each shard |
//! | rebuilds | [`state::Rebuilds`] | the progress of resharding, restoring or recovering a keyspace |
//! | access control | [`state::AccessControl`] | users, roles, the token signing key, and whether unauthenticated clients are allowed |
//! | cluster version | [`version`] | the formats that members may write, and the versions that each member supports |
//! | identity | [`state::Metadata::identity`] | a random number that distinguishes this cluster from any other with the same ID |
//!
//! A *keyspace* is a named set of keys that is split into *shards*, each replicated by its own
//! group. The keyspace `default` is built in. It is replicated by group 1, which has the same
//! voters as the metadata group, and it is not listed among the keyspaces here.
//!
//! # How the metadata changes
//!
//! This crate validates and records decisions, but does not make them. Operators and the control
//! plane in the `node` crate propose a [`state::change::Change`], and every member applies it with
//! [`state::Metadata::apply`] once it is committed. The *planner* is the part of the control plane
//! that places replicas and assigns votes.
//!
//! Two principles shape the design:
//!
//! - **Proposals may be stale.** The state can change between planning a change and applying it,
//!   and a proposal may be repeated. Preconditions are therefore checked when a change is applied.
//!   [`state`] describes the checks.
//! - **The metadata records intent.** Assigning a shard to a node does not move any data. Each
//!   group compares its own membership with [`state::Metadata::wanted`] and reconfigures itself,
//!   and a second change then records that it has finished. [`keyspace::Shard`] and
//!   [`member::Transition`] show examples.
//!
//! The first command in the log is the [`bootstrap::Bootstrap`] record, which lists the initial
//! members.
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
