//! Operating system interfaces: clocks, threads, statistics and socket options. Uses no other
//! folder.

pub(crate) mod clock;
pub(crate) mod low_priority;
mod platform;
pub(crate) mod process;
pub(crate) mod socket;
pub(crate) mod threads;
