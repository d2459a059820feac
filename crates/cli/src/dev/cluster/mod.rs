//! Configures, starts and probes the nodes of a dev cluster, and persists its state. Uses no other
//! part of `dev`.

pub(crate) mod certificates;
pub(crate) mod faults;
pub(crate) mod logs;
pub(crate) mod node;
pub(crate) mod plan;
pub(crate) mod ports;
pub(crate) mod probe;
pub(crate) mod ready;
pub(crate) mod spawn;
pub(crate) mod state;
