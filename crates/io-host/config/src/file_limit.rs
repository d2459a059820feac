//! Raises the limit on open files. Each connection needs a descriptor, but the default soft limit
//! is only 1024 on Linux and 256 on macOS.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limit to request if there is no hard limit, which is the default on macOS. Its
/// setrlimit(2) manual page says to request no more than this value, `OPEN_MAX`.
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit on open files to the hard limit, and returns the resulting limit.
pub fn raise_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = maximum.or(current.map(|current| current.max(OPEN_MAX)));
    // On failure the current limit remains.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: raised, maximum });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
