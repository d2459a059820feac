//! Writes results to stdout and notices to stderr.

use crate::failure::Failure;
use std::fmt::Arguments;
use std::io::{Write, stderr, stdout};

/// Writes a line to stderr and ignores errors. `eprintln!` panics if stderr is closed or redirected
/// to a full disk, which would release a held lock, or terminate a watch or a dev cluster.
macro_rules! note {
    ($($words:tt)*) => { $crate::output::write_stderr(format_args!("{}\n", format_args!($($words)*))) };
}

pub(crate) use note;

/// Writes to stderr without a newline, and ignores errors.
pub(crate) fn write_stderr(text: Arguments<'_>) {
    let _ = stderr().write_fmt(text);
}

/// Writes a complete result to stdout, and flushes it.
pub(crate) fn write(text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let mut out = stdout();
    let written = out.write_all(text.as_ref()).and_then(|()| out.flush());
    written.map_err(|error| Failure::output(&error))
}
