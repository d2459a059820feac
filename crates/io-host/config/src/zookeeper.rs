//! Defines the configuration for the ZooKeeper API listeners.

use super::listen::Listen;
pub use api::zookeeper::{Settings as ZooKeeperSettings, WORDS as ZOOKEEPER_WORDS};
use std::path::PathBuf;

/// The keyspace used by ZooKeeper clients. It is created on first use.
pub const ZOOKEEPER_KEYSPACE: &str = "zookeeper";

/// The ZooKeeper API configuration of a node. The API is disabled by default.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ZooKeeperConfig {
    /// The listeners that serve reads locally. TLS listeners use the client port's TLS settings.
    /// Their `keyspace` field is ignored.
    pub listen: Vec<Listen>,
    /// The listeners that serve linearizable reads.
    pub listen_linearizable: Vec<Listen>,
    /// The settings shared by all ZooKeeper listeners.
    pub settings: ZooKeeperSettings,
    /// The `dataDir` and `dataLogDir` of the ZooKeeper server that this node replaces.
    pub directories: Option<[PathBuf; 2]>,
    /// The path of the `zoo.cfg`. A running member re-reads the `server.N` lines from it.
    pub file: Option<PathBuf>,
    /// The path of the `dynamicConfigFile`. The node keeps this file up to date if `reconfig` is
    /// enabled.
    pub dynamic_file: Option<PathBuf>,
}
