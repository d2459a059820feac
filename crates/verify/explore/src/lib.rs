//! A model checker that exhaustively explores small, bounded configurations ("worlds").
//!
//! The replicas are those of `consensus`, not a model of them: a state is three
//! of them with their disks and the messages between them, a step is one input of
//! one replica. From a start, every order of messages, syncs, timers and crashes
//! is followed until nothing new comes; in every state the rules of the
//! protocol's paper and our own are checked (see `rules`).
//!
//! Two techniques keep this feasible: parts of states are interned (`intern`), and the transitions of a replica are
//! memoized (`kernel`).

pub mod model;
pub mod rules;
pub mod search;
pub mod trace;
pub mod worlds;
