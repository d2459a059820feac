//! The settings of the listeners for ZooKeeper's clients.

use super::listen::Listen;
pub use api::zookeeper::{Settings as ZooKeeperSettings, WORDS as ZOOKEEPER_WORDS};
use std::path::PathBuf;

/// The keyspace that ZooKeeper's clients use. The first of them creates it.
pub const ZOOKEEPER_KEYSPACE: &str = "zookeeper";

/// Where and how a node serves ZooKeeper's clients. By default it does not.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ZooKeeperConfig {
    /// Listeners whose reads are local. A secure one has the TLS settings of the client port. Their `keyspace` is ignored.
    pub listen: Vec<Listen>,
    /// Listeners whose reads are linearizable.
    pub listen_linearizable: Vec<Listen>,
    /// What all of them share.
    pub settings: ZooKeeperSettings,
    /// The `dataDir` and the `dataLogDir` of the ZooKeeper whose place this node takes.
    pub directories: Option<[PathBuf; 2]>,
    /// Its `zoo.cfg`, whose lines a member reads again.
    pub file: Option<PathBuf>,
    /// Its `dynamicConfigFile`, which the node keeps current if `reconfig` is enabled.
    pub dynamic_file: Option<PathBuf>,
}
