//! The state machine of a group, which is the metadata or a service, and its restore from chunks. It may use `request`.

pub(crate) mod budget;
pub mod machine;
pub(crate) mod read;
pub mod restore;
pub(crate) mod timeline;

/// The era that every new group begins with.
pub const FIRST_ERA: base::Era = base::Era(1);
