//! Measures the impact of leader failures, node replacements, membership changes, and slow network
//! links and disks.

pub(crate) mod failover;
pub(crate) mod grow;
pub(crate) mod links;
pub(crate) mod replace;
