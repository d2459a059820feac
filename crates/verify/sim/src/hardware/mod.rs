//! Simulated machines, disks and networks. They schedule no events; `world` does. Uses `record` and `params`.

pub mod corruption;
pub mod disk;
pub(crate) mod host;
mod keys;
pub mod net;
pub(crate) mod tcp;
