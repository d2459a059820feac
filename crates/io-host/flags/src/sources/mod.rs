//! Collects the settings of a node as text, by the names of their flags. `table` and `etcd` list the flags, `args`, `file` and
//! `zoo_cfg` read one source each, and `settings` says which source wins.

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
