//! Runs a `trimaran dev` cluster, for scenarios that need fault injection or more than three nodes.

use super::setup::{Setup, work_dir};
use std::path::PathBuf;
use std::process::Command;
use xtask::{Result, shell};

/// A `trimaran dev` cluster. Dropping it stops the nodes and deletes their data.
pub(crate) struct Dev {
    pub(crate) trimaran: PathBuf,
    dir: PathBuf,
}

/// A running node, as reported by `dev list`.
pub(crate) struct DevNode {
    pub(crate) name: String,
    pub(crate) pid: u32,
    pub(crate) endpoint: String,
}

impl Dev {
    /// Starts a cluster on free ports, passing additional `flags` to `trimaran dev`.
    pub(crate) fn start(setup: &Setup, name: &str, flags: &str) -> Result<Self> {
        let dev = Self { trimaran: setup.trimaran()?, dir: work_dir()?.join(name) };
        dev.run(&format!("-d --ports auto {flags}"))?;
        Ok(dev)
    }

    pub(crate) fn run(&self, args: &str) -> Result<String> {
        let mut command = Command::new(&self.trimaran);
        shell::capture(command.args(["dev", "--dir"]).arg(&self.dir).args(args.split(' ')))
    }

    pub(crate) fn nodes(&self) -> Result<Vec<DevNode>> {
        Ok(self.run("list")?.lines().filter_map(parse_node).collect())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.run("stop");
        let _ = self.run("remove");
    }
}

fn parse_node(line: &str) -> Option<DevNode> {
    let mut columns = line.split_whitespace().map(str::to_owned);
    let name = columns.next()?;
    let pid = columns.nth(1)?.parse().ok()?;
    Some(DevNode { name, pid, endpoint: columns.next()? })
}

#[cfg(test)]
mod tests {
    use super::parse_node;

    #[test]
    fn only_running_nodes_are_parsed() {
        let node = parse_node("n4  running  42  a:5  a:6  term 2").unwrap();
        assert_eq!((&*node.name, node.pid, &*node.endpoint), ("n4", 42, "a:5"));
        assert!(parse_node("MEMBER STATE PID ETCD API PEER").is_none());
    }
}
