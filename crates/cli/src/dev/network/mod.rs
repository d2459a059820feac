//! Injects network faults without root privileges. The `slow`, `partition` and `heal` commands
//! record faults in the cluster state, and the `relay` in front of each node applies them. Uses
//! `cluster`, `actions` and `downtime`.

pub(super) mod commands;
mod dialler;
mod pipe;
pub(crate) mod relay;
