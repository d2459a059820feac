//! Operating system interfaces: clocks, threads, statistics and socket options. Uses no other
//! folder.

pub(crate) mod clock;
mod platform;
pub(crate) mod process;
pub(crate) mod socket;
pub(crate) mod threads;
pub(crate) mod watch_runtime;
