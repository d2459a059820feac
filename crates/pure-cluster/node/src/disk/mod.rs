//! Tracks the state of a node's disk, and turns stored data back into replica state.
//!
//! The file formats are defined in the `journal` crate. This module decides how they are used. On
//! disk, a replica consists of up to two checkpoints, plus its records in the shared WAL:
//!
//! ```text
//! older checkpoint   newest checkpoint
//!        v                  v
//!        | 101 ........ 200 | 201 ........ 230     log entries
//! ```
//!
//! The log is kept back to the older checkpoint, so that the replica can survive damage to the
//! newest one. At startup, [`restore`] loads the newest intact checkpoint, and [`stable`] converts
//! the remaining records into the protocol's initial state.
//!
//! The private submodules fetch checkpoints from peers, load large values, budget the free space,
//! and detect full or stalled disks. This module may use `job`, `state`, `request` and the message
//! types in `peer`.

pub(crate) mod account;
pub(crate) mod cache;
pub(crate) mod checkpoints;
mod damage;
pub(crate) mod fetch;
pub(crate) mod loads;
pub mod restore;
pub(crate) mod space;
pub mod stable;
pub(crate) mod stall;
pub(crate) mod values;
