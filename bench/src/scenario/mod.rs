//! One module for each command of `bench`. It may use `harness` and `load`.

pub(crate) mod balance;
pub(crate) mod cost;
pub(crate) mod failover;
pub(crate) mod isolation;
pub(crate) mod links;
pub(crate) mod protocols;

pub(crate) mod replace;
pub(crate) mod restart;
pub(crate) mod scale;
pub(crate) mod watch;
pub(crate) mod workloads;
