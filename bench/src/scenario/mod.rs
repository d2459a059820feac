//! The benchmark scenarios, with one module for each `bench` command. This module may use `harness`
//! and `load`.

pub(crate) mod agents;
pub(crate) mod faults;
pub(crate) mod isolation;
pub(crate) mod kubernetes;
pub(crate) mod proxy;
pub(crate) mod reshard;
pub(crate) mod restart;
pub(crate) mod scale;
pub(crate) mod watch;
pub(crate) mod workloads;
