//! What holds for the whole cluster and follows from what its members report: its version and its protection.

pub(super) mod protection;
mod upgrade;
mod v1;
pub(super) mod versions;
