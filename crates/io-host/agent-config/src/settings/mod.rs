//! Knows every setting of Consul, and merges those that the sources name into a `Config`.

mod draft;
mod input;
mod merge;
mod table;

pub(crate) use merge::Merger;
