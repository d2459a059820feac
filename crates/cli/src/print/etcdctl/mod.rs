//! Formats responses byte for byte like etcdctl, because scripts parse the output.

pub(crate) mod cluster;
pub(crate) mod fields;
pub(crate) mod go;
pub(crate) mod json;
pub(crate) mod lease;
pub(crate) mod member;
pub(crate) mod simple;
pub(crate) mod snapshot;
pub(crate) mod txn;
pub(crate) mod users;
