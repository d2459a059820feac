//! Defines the output formats.

use crate::failure::Failure;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// A line-based format, which every response supports.
    Lines(Lines),
    /// A table, which only tabular responses support.
    Table,
}

/// The line-based formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lines {
    /// Keys and values, a line each.
    Simple,
    /// One line of JSON per response.
    Json,
    /// Every field, a line each.
    Fields,
}

impl Format {
    /// `None` is the default.
    pub(crate) fn parse(name: Option<&str>) -> Result<Self, Failure> {
        match name.unwrap_or("simple") {
            "simple" => Ok(Self::Lines(Lines::Simple)),
            "json" => Ok(Self::Lines(Lines::Json)),
            "fields" => Ok(Self::Lines(Lines::Fields)),
            "table" => Ok(Self::Table),
            "protobuf" => Err(Failure::feature(
                "the output format protobuf is not implemented; expected simple, table, json or fields",
            )),
            other => Err(Failure::feature(format!(
                "{other:?} is not an output format; expected simple, table, json or fields"
            ))),
        }
    }

    /// Refuses `table`. Call this before sending a request, so that a command does not write and then fail to print.
    pub(crate) fn lines(self) -> Result<Lines, Failure> {
        match self {
            Self::Lines(lines) => Ok(lines),
            Self::Table => Err(Failure::feature("table not supported as output format")),
        }
    }
}
