//! Implements `lock` and `elect`, which both wait in a queue of leased keys.

pub(crate) mod claim;
pub(crate) mod elect;
pub(crate) mod lock;
