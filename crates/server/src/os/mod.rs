//! FIXME: what belongs here, and what it may use.

pub(crate) mod clock;
pub(crate) mod directory;
pub mod disk;
pub mod memory;
pub(crate) mod process;
pub(crate) mod socket;
pub(crate) mod threads;
pub(crate) mod watch_runtime;

