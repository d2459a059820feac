//! Tells by which name the program was called. Links named like the programs of etcd and Consul stand in for them.

use std::ffi::OsStr;
use std::path::Path;

/// The role that the name selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// Any other name.
    Trimaran,
    /// The server, with etcd's defaults and no output but its log.
    Etcd,
    /// The client commands; they save snapshots in etcd's format.
    Etcdctl,
    /// The commands that work on files.
    Etcdutl,
    /// The agent or a server, with Consul's flags.
    Consul,
    /// A start script of ZooKeeper. Release 0.2 could replace these, so such symlinks still exist, and must fail.
    ZooKeeperScript,
}

/// The version of Consul that `/v1/agent/self` reports too; a test compares them.
const CONSUL_VERSION: &str = "1.16.0";

impl Program {
    /// The role of this process.
    pub fn current() -> Self {
        Self::named(&std::env::args_os().next().unwrap_or_default())
    }

    /// The role of a process that is called by this path.
    pub fn named(path: &OsStr) -> Self {
        match Path::new(path).file_name().and_then(|name| name.to_str()) {
            Some("etcd") => Self::Etcd,
            Some("etcdctl") => Self::Etcdctl,
            Some("etcdutl") => Self::Etcdutl,
            Some("consul") => Self::Consul,
            Some(
                "zkServer.sh" | "zkServer" | "zookeeper-server-start.sh" | "zookeeper-server-start",
            ) => Self::ZooKeeperScript,
            _ => Self::Trimaran,
        }
    }

    /// The response to `version`. Scripts read the first line, so it is that of the program that this one stands in for.
    pub fn version(self) -> String {
        let own = env!("CARGO_PKG_VERSION");
        let api = config::API_VERSION;
        let first = match self {
            Self::Trimaran | Self::ZooKeeperScript => String::new(),
            Self::Etcd => format!("etcd Version: {api}\n"),
            Self::Etcdctl => format!("etcdctl version: {api}\n"),
            Self::Etcdutl => format!("etcdutl version: {api}\n"),
            Self::Consul => format!("Consul v{CONSUL_VERSION}\n"),
        };
        let (minor, _patch) = api.rsplit_once('.').unwrap_or((api, ""));
        match self {
            Self::Trimaran | Self::Etcd => {
                format!("{first}trimaran version: {own}\nAPI version: {minor}\n")
            }
            Self::Etcdctl | Self::Etcdutl => {
                format!("{first}API version: {minor}\ntrimaran version: {own}\n")
            }
            Self::Consul | Self::ZooKeeperScript => {
                format!("{first}trimaran version: {own}\n")
            }
        }
    }
}
