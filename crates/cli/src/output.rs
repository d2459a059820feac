//! Writes results to stdout and notices to stderr.
//!
//! Text may contain names that users or clients chose, so its control characters are escaped here.

use crate::failure::Failure;
use diagnosis::text::escape_lines;
use std::fmt::Arguments;
use std::io::{Write, stderr, stdout};

/// Writes a line to stderr and ignores errors. `eprintln!` panics if stderr is closed or redirected
/// to a full disk, which would release a held lock, or terminate a watch or a dev cluster.
macro_rules! note {
    ($($words:tt)*) => { $crate::output::write_note(format_args!($($words)*)) };
}

pub(crate) use note;

/// Implements [`note!`].
pub(crate) fn write_note(text: Arguments<'_>) {
    write_stderr(format_args!("{}\n", escape_lines(&text.to_string())));
}

/// Writes to stderr without escaping or a newline, and ignores errors.
pub(crate) fn write_stderr(text: Arguments<'_>) {
    let _ = stderr().write_fmt(text);
}

/// A command's result. Strings are escaped. Bytes are written unchanged, because they may hold
/// keys, values or etcdctl-compatible output; a printer that returns bytes escapes its own text.
pub(crate) trait Printable {
    fn into_output(self) -> Vec<u8>;
}

impl Printable for &str {
    fn into_output(self) -> Vec<u8> {
        escape_lines(self).into_bytes()
    }
}

impl Printable for String {
    fn into_output(self) -> Vec<u8> {
        self.as_str().into_output()
    }
}

impl Printable for Vec<u8> {
    fn into_output(self) -> Vec<u8> {
        self
    }
}

/// Writes a complete result to stdout, and flushes it.
pub(crate) fn write(text: impl Printable) -> Result<(), Failure> {
    let mut out = stdout();
    let written = out.write_all(&text.into_output()).and_then(|()| out.flush());
    written.map_err(|error| Failure::output(&error))
}
