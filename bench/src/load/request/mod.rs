//! Generates requests and checks their responses. This module may use `stats` and `wire`.

pub(crate) mod response;
pub(crate) mod template;
pub(crate) mod workload;
