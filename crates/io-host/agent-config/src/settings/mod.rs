//! Knows every setting of Consul, and merges those that the sources name into a `Config`.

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
