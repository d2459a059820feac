//! Persists the state of a dev cluster in a JSON file.
//!
//! `DIR/cluster` is replaced atomically while holding `DIR/cluster.lock`, so that the prompt and
//! commands in other terminals can operate on the same cluster.

use super::faults::Faults;
use super::node::DevNode;
use crate::failure::Failure;
use crate::offline::certs::CertStore;
use crate::os::process::Process;
use diagnosis::text::quote;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

const FILE: &str = "cluster";
const LOCK: &str = "cluster.lock";
const UP_LOCK: &str = "up.lock";

/// The directory that holds a dev cluster's state, data and logs.
#[derive(Clone, Debug)]
pub(crate) struct ClusterDir {
    pub(crate) dir: PathBuf,
}

/// The persisted state of a dev cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DevState {
    /// The foreground process, if any. The nodes exit when it does.
    pub(crate) foreground: Option<Process>,
    /// The heartbeat interval and election timeout, in milliseconds.
    pub(crate) times: (u64, u64),
    /// Additional server flags for every node, without the leading dashes.
    pub(crate) more: Vec<String>,
    /// The zones, which are assigned to nodes in round-robin order.
    #[serde(default)]
    pub(crate) zones: Vec<String>,
    /// Whether any node has joined or left since the cluster was created.
    pub(crate) changed: bool,
    /// Whether the cluster uses TLS.
    pub(crate) secure: bool,
    #[serde(default)]
    pub(crate) faults: Faults,
    /// The process that serves the dashboard with fault controls, and its port.
    #[serde(default)]
    pub(crate) page: Option<(Process, u16)>,
    pub(crate) nodes: Vec<DevMember>,
}

/// A node and its most recent process.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DevMember {
    pub(crate) node: DevNode,
    pub(crate) process: Option<Process>,
}

impl DevMember {
    /// Returns the node's process if it has not exited.
    pub(crate) fn alive(&self) -> Option<Process> {
        self.process.filter(|process| process.alive())
    }
}

impl DevState {
    /// Returns true if each node runs behind a relay that applies `faults`.
    pub(crate) fn is_relayed(&self) -> bool {
        self.nodes.iter().all(|member| member.node.relay.is_some())
    }

    /// Returns the configured protocol, if any.
    pub(crate) fn protocol(&self) -> Option<&str> {
        self.more.iter().rev().find_map(|flag| flag.strip_prefix("protocol="))
    }

    /// Returns true if the whole cluster was stopped. Killing a node does not count, because its
    /// process remains recorded in the state.
    pub(crate) fn is_stopped(&self) -> bool {
        self.nodes.iter().all(|member| member.process.is_none()) && self.foreground().is_none()
    }

    /// Returns the nodes' `--ui` setting.
    pub(crate) fn ui(&self) -> &str {
        let has_gateway = !self.more.iter().any(|flag| flag == "enable-grpc-gateway=false");
        let given = self.more.iter().rev().find_map(|flag| flag.strip_prefix("ui="));
        given.unwrap_or(if has_gateway { "on" } else { "off" })
    }

    pub(crate) fn foreground(&self) -> Option<Process> {
        self.foreground.filter(|process| process.alive())
    }

    pub(crate) fn plan(&self) -> Vec<DevNode> {
        self.nodes.iter().map(|member| member.node.clone()).collect()
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.nodes.iter().map(|member| member.node.name.as_str()).collect()
    }

    pub(crate) fn any_alive(&self) -> bool {
        self.nodes.iter().any(|member| member.alive().is_some())
    }

    /// Looks up a member by name.
    pub(crate) fn member(&self, name: &str) -> Result<&DevMember, Failure> {
        self.nodes.iter().find(|member| member.node.name == name).ok_or_else(|| {
            let names = self.names().join(" ");
            Failure::arguments(format!("member {name:?} does not exist; the members are {names}"))
        })
    }
}

impl ClusterDir {
    /// Uses the given directory, or the user's default directory if there is none.
    pub(crate) fn new(given: Option<&Path>) -> Result<Self, Failure> {
        let dir = given.map(Path::to_path_buf).or_else(default_dir).ok_or_else(|| {
            Failure::arguments("neither HOME nor XDG_STATE_HOME is set\n  try: --dir DIR")
        })?;
        let dir = std::path::absolute(&dir).map_err(|error| Failure::file("use", &dir, &error))?;
        Ok(Self { dir })
    }

    /// Formats a `trimaran dev` command line for this cluster, adding `--dir` unless it uses the
    /// default directory.
    pub(crate) fn command(&self, words: &str) -> String {
        if default_dir().is_some_and(|dir| dir == self.dir) {
            format!("trimaran dev {words}")
        } else {
            format!("trimaran dev --dir {} {words}", quote(&self.dir.to_string_lossy()))
        }
    }

    pub(crate) fn data(&self, node: &DevNode) -> PathBuf {
        self.dir.join(&node.name)
    }

    pub(crate) fn log(&self, node: &DevNode) -> PathBuf {
        self.dir.join(format!("{}.log", node.name))
    }

    /// Fails if a new node's data directory or log file already exists. `dev remove` would
    /// otherwise delete files that `dev` did not create.
    pub(crate) fn check_unused(&self, node: &DevNode) -> Result<(), Failure> {
        let data = self.data(node);
        let log = self.log(node);
        if data_dir::has_node(&data) {
            return Err(Self::occupied(&data));
        }
        if log.symlink_metadata().is_ok_and(|it| it.is_file()) {
            Err(Self::occupied(&log))
        } else {
            Ok(())
        }
    }

    pub(crate) fn occupied(path: &Path) -> Failure {
        Failure::error(format!(
            "{} already exists and does not belong to this dev cluster\n  \
             try: move it, or choose another directory with --dir",
            path.display()
        ))
    }

    /// Loads the state. Returns `None` if the directory does not contain a cluster.
    pub(crate) fn load(&self) -> Result<Option<DevState>, Failure> {
        let path = self.dir.join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Failure::file("read", &path, &error)),
        };
        let mut state: DevState = serde_json::from_str(&text).map_err(|_| {
            Failure::error(format!(
                "{} was not written by this version of `trimaran dev`\n  \
                 try: choose another directory with --dir",
                path.display()
            ))
        })?;
        if state.secure {
            self.secure(&mut state.nodes);
        }
        Ok(Some(state))
    }

    /// Returns the certificate store used by a secure cluster.
    pub(crate) fn certificates(&self) -> CertStore {
        CertStore { dir: self.dir.join("certs") }
    }

    /// Enables TLS for these nodes.
    pub(crate) fn secure(&self, nodes: &mut [DevMember]) {
        for member in nodes {
            member.node.certificates = Some(self.certificates().dir);
        }
    }

    /// Loads the state, and fails if there is no cluster.
    pub(crate) fn load_existing(&self) -> Result<DevState, Failure> {
        self.load()?.ok_or_else(|| {
            Failure::error(format!(
                "there is no dev cluster in {}\n  \
                 try: start one with `trimaran dev`, or choose another directory with --dir",
                self.dir.display()
            ))
        })
    }

    /// Locks the state for modification. The lock is held until the returned file is dropped.
    pub(crate) fn lock(&self) -> Result<File, Failure> {
        let file = self.lock_file(LOCK)?;
        file.lock().map_err(|error| Failure::file("lock", &self.dir, &error))?;
        Ok(file)
    }

    /// Acquires the lock that ensures only one `dev` process starts or supervises this cluster.
    pub(crate) fn lock_up(&self) -> Result<File, Failure> {
        fs::create_dir_all(&self.dir)
            .map_err(|error| Failure::file("create", &self.dir, &error))?;
        let file = self.lock_file(UP_LOCK)?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(self.running()),
            Err(TryLockError::Error(error)) => Err(Failure::file("lock", &self.dir, &error)),
        }
    }

    pub(crate) fn running(&self) -> Failure {
        Failure::error(format!(
            "a dev cluster is already running in {}\n  \
             try: inspect it with `{}`, stop it with `{}`, or start a second cluster with \
             `--dir DIR --ports auto`",
            self.dir.display(),
            self.command("list"),
            self.command("stop"),
        ))
    }

    /// Atomically replaces the state file. The caller must hold the lock.
    pub(crate) fn store(&self, _lock: &File, state: &DevState) -> Result<(), Failure> {
        let fresh = self.dir.join(format!("{FILE}.new"));
        fs::write(&fresh, serde_json::json!(state).to_string())
            .and_then(|()| fs::rename(&fresh, self.dir.join(FILE)))
            .map_err(|error| Failure::file("write to", &self.dir, &error))
    }

    /// Returns the files that `dev` creates in this directory, excluding per-node files.
    pub(crate) fn own_files(&self) -> [PathBuf; 4] {
        [FILE, LOCK, UP_LOCK, "cluster.new"].map(|name| self.dir.join(name))
    }

    fn lock_file(&self, name: &str) -> Result<File, Failure> {
        let options = File::options().create(true).truncate(false).write(true).clone();
        options
            .open(self.dir.join(name))
            .map_err(|error| Failure::file("write to", &self.dir, &error))
    }
}

fn default_dir() -> Option<PathBuf> {
    let named = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = named("XDG_STATE_HOME").or_else(|| Some(named("HOME")?.join(".local/state")))?;
    Some(state.join("trimaran/dev"))
}
