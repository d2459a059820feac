//! What a node knows about its disk: which checkpoints it holds, sends and fetches, and whether the disk is full or has
//! stalled. It may use `job`, `state`, `request` and the messages of `peer`.

pub(crate) mod account;
mod cache;
pub(crate) mod checkpoints;
mod damage;
pub(crate) mod fetch;
pub(crate) mod loads;
pub mod restore;
pub(crate) mod space;
pub mod stable;
pub(crate) mod stall;
pub(crate) mod values;
