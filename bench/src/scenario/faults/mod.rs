//! Measures what a dead leader, a lost node, new members, and slow links and disks cost.

pub(crate) mod failover;
pub(crate) mod grow;
pub(crate) mod links;
pub(crate) mod replace;
