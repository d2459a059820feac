//! FIXME: what belongs here, and what it may use.

pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod keyspaces;

