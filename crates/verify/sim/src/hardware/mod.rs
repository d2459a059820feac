//! Simulated machines, disks and networks. These types only hold state; `world` schedules their
//! events. Uses `record` and `params`.

pub mod corruption;
pub mod disk;
pub(crate) mod host;
mod keys;
pub mod net;
pub(crate) mod tcp;
