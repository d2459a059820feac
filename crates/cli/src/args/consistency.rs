//! Parses `--consistency`.

use crate::failure::Failure;
use client::Consistency;

/// The consistency levels that are acceptable for a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Levels {
    pub(crate) consistency: Consistency,
    /// Whether to print the level at which the read was served. This is false for `l` and `s`, so
    /// that their output matches etcdctl's.
    pub(crate) is_reported: bool,
}

/// Parses `l`, `s`, a level name, or a comma-separated list of levels.
pub(crate) fn parse(text: &str) -> Result<Levels, Failure> {
    let quiet = |consistency| Ok(Levels { consistency, is_reported: false });
    match text {
        "l" => quiet(Consistency::LINEARIZABLE),
        "s" => quiet(Consistency::EVENTUAL),
        _ if text.len() <= 1 => Err(Failure::feature(format!("unknown consistency flag {text:?}"))),
        _ => match text.parse::<Consistency>() {
            Ok(consistency) => Ok(Levels { consistency, is_reported: consistency.is_weak() }),
            Err(why) => Err(Failure::feature(why.to_string())),
        },
    }
}

/// Wraps [`parse`] for use as a clap value parser.
pub(super) fn parse_value(text: &str) -> Result<Consistency, String> {
    parse(text).map(|levels| levels.consistency).map_err(|failure| failure.text())
}
