//! Injects network faults without privileges: `slow`, `partition` and `heal`. The commands store the faults with the
//! cluster's state, and the `relay` in front of each node applies them. Uses `cluster`, `actions` and `downtime`.

pub(super) mod commands;
mod dialler;
mod pipe;
pub(crate) mod relay;
