//! Tests that default settings neither lose nor expose data.

mod access;
mod backups;
mod operations;
mod startup;

use crate::closed::Machine;
use crate::harness::{Output, Running, wait_until};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

#[track_caller]
fn assert_fails(output: Output, part: &str) {
    assert!(output.code != Some(0) && output.err.contains(part), "{output:?}");
}

#[track_caller]
fn assert_private(file: &Path) {
    let mode = fs::metadata(file).unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "{} has mode {mode:o}", file.display());
}

impl Machine {
    /// Starts a node that may not admit anonymous clients.
    pub(crate) fn start_protected(&self, flags: &[&str]) -> Running {
        let node = self.spawn(&[&["--bcrypt-cost=4"], flags].concat());
        wait_until("the node is ready", || self.as_administrator("status").out.contains("member"));
        self.as_administrator("put ready 1").ok();
        node
    }

    /// Replaces the data of a stopped node with a backup.
    fn restore(&self, backup: &str) {
        fs::remove_dir_all(self.home.join("data")).unwrap();
        let peer = format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", self.peer_port);
        self.as_stranger(&format!("recover cluster {backup} --data-dir=data {peer}")).ok();
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.home.join("log")).unwrap()
    }
}
