//! Defines every Consul setting, and merges the values from all sources into a `Config`.

mod draft;
mod exceptions;
mod fields;
mod input;
mod merge;
mod reference;
mod rule;
mod table;

pub(crate) use merge::Merger;
pub use reference::rows;
