//! A model checker that exhaustively explores small, bounded configurations, called worlds.
//!
//! It runs the actual replicas from the `consensus` crate rather than an abstract model. A state
//! consists of three replicas, their disks and the messages between them, and a step feeds one
//! input to one replica. From the initial state, the checker tries every interleaving of message
//! deliveries, disk syncs, timeouts and crashes until it finds no new states. In each state, it
//! checks the safety properties from the protocol's paper as well as our own invariants (see
//! `rules`).
//!
//! Two techniques keep this feasible: the components of a state are interned (`intern`), and
//! replica transitions are memoized (`kernel`).

pub mod model;
pub mod rules;
pub mod search;
pub mod trace;
pub mod worlds;
