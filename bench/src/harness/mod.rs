//! Infrastructure shared by the scenarios: the binaries under test, their clusters, and result
//! tables and charts. This module may use `load`.

pub(crate) mod cluster;
pub(crate) mod compaction;
pub(crate) mod consul;
pub(crate) mod dev;
pub(crate) mod results;
pub(crate) mod sample;
pub(crate) mod setup;
pub(crate) mod svg;
pub(crate) mod table;
pub(crate) mod zookeeper;
