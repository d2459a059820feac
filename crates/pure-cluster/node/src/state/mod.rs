//! The replicated state machines.
//!
//! Each group applies its committed entries, in log order, to a
//! [`GroupMachine`](machine::GroupMachine). For group 0, this is the cluster metadata. For a shard,
//! it is a *service*, which implements the data model of etcd, ZooKeeper or Consul.
//!
//! Applying an entry is deterministic. It depends only on the current state and on the entry, which
//! also carries the time to use (the *log time*, assigned by the leader). All replicas therefore
//! have the same state at the same index. A state machine can be saved as a sequence of chunks for
//! a checkpoint, and [`restore`] rebuilds it from those chunks.
//!
//! This module may use `request`.

pub(crate) mod budget;
pub mod machine;
pub(crate) mod memory;
pub(crate) mod read;
pub mod restore;
pub(crate) mod timeline;

use alloc::format;
use alloc::string::String;
use base::GroupId;

/// The era in which every new group starts. It is currently the only one (see [`base::Era`]).
pub const FIRST_ERA: base::Era = base::Era(1);

/// Returns the name of a group for use in error messages.
pub(crate) fn describe_group(group: GroupId) -> String {
    match group {
        GroupId::METADATA => "the metadata group".into(),
        GroupId::DEFAULT => "the default keyspace".into(),
        _ => format!("shard {group}"),
    }
}
