//! Implements the commands that inspect the cluster or change its membership. Uses no other folder
//! of `command`.

pub(crate) mod encryption;
pub(crate) mod endpoint;
pub(crate) mod events;
pub(super) mod fan_out;
pub(crate) mod maintenance;
pub(crate) mod member;
pub(crate) mod removal;
pub(crate) mod settle;
pub(crate) mod shards;
pub(crate) mod status;
pub(crate) mod upgrade;
