//! Cluster-wide settings that are derived from what the members report: the cluster version and the
//! protection level.

pub(super) mod protection;
mod upgrade;
mod v1;
pub(super) mod versions;
