//! Collects node settings as strings, keyed by flag name. `table` and `etcd` declare the flags.
//! `args`, `file` and `zoo_cfg` each read one source, and `settings` defines the precedence between
//! the sources.

pub(crate) mod args;
pub(crate) mod etcd;
mod file;
pub(crate) mod jaas;
#[cfg(test)]
mod reference;
pub(crate) mod removed;
pub(crate) mod settings;
mod shorthands;
mod table;
pub(crate) mod urls;
pub(crate) mod zoo_cfg;
