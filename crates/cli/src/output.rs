//! Writes results to stdout and notices to stderr.

use std::fmt::Arguments;
use std::io::{Write, stderr};

/// Writes a line to stderr. `eprintln!` would end the process where stderr is closed or
/// its disk full, and with it a lock that is held, a watch or a cluster.
macro_rules! note {
    ($($words:tt)*) => { $crate::output::write_stderr(format_args!("{}\n", format_args!($($words)*))) };
}

pub(crate) use note;

/// Writes this and nothing more, if it can be written.
pub(crate) fn write_stderr(text: Arguments<'_>) {
    let _ = stderr().write_fmt(text);
}
