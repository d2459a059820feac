//! Parses `--consistency`.

use crate::failure::Failure;
use client::Consistency;

/// The levels that a read accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Levels {
    pub(crate) consistency: Consistency,
    /// Whether the output tells the served level. With etcdctl's `l` and `s` it is that of etcdctl.
    pub(crate) is_reported: bool,
}

/// Reads `l`, `s`, a level or a list of levels.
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

/// [`parse`] for clap.
pub(super) fn parse_value(text: &str) -> Result<Consistency, String> {
    parse(text).map(|levels| levels.consistency).map_err(|failure| failure.text())
}
