//! Detects the name under which the binary was invoked. A symlink named after an etcd or Consul
//! executable acts as a drop-in replacement for that executable.

use std::ffi::OsStr;
use std::path::Path;

/// The mode that the binary runs in, as selected by its executable name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// The native command line, used for any name not listed below.
    Trimaran,
    /// Runs the server with etcd's defaults, and prints only log output.
    Etcd,
    /// Runs the client commands. Snapshots are saved in etcd's format.
    Etcdctl,
    /// Runs the offline commands that operate on files.
    Etcdutl,
    /// Runs an agent or a server, configured with Consul flags.
    Consul,
    /// A ZooKeeper startup script. Release 0.2 could replace these scripts, so symlinks with their
    /// names may still be installed. Invoking one must fail.
    ZooKeeperScript,
}

/// The emulated Consul version. A test checks that `/v1/agent/self` reports the same version.
const CONSUL_VERSION: &str = "1.16.0";

impl Program {
    /// Returns the mode of the current process.
    pub fn current() -> Self {
        Self::named(&std::env::args_os().next().unwrap_or_default())
    }

    /// Returns the mode selected by the given executable path.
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

    /// Returns the output of the `version` command. Scripts parse the first line, so that line
    /// mimics the tool being replaced.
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
