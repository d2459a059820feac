//! The machine: clocks, threads, memory, socket options and the data directory. Uses no other folder.

pub(crate) mod clock;
pub(crate) mod directory;
pub mod disk;
pub(crate) mod layout;
pub mod memory;
pub(crate) mod process;
pub(crate) mod record;
pub(crate) mod socket;
pub(crate) mod threads;
pub(crate) mod watch_runtime;
