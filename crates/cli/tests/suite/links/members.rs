//! Runs three Trimaran or etcd members on links and disks that can be degraded.

use super::load::{self, Operation};
use crate::harness::disk::SlowDisk;
use crate::harness::network::{Network, Shape};
use crate::harness::{wait_until, with_clean_env};
use client::Client;
use client::wire::{ResponseHeader, StatusRequest};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;
use tokio::runtime::Runtime;

/// The number of members.
pub(crate) const MEMBERS: usize = 3;

/// The server implementation and its protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Implementation {
    Trimaran(&'static str),
    Etcd,
}

impl Implementation {
    /// Returns the default for tests: Raft, unless a soak run overrides the protocol.
    pub(crate) fn usual() -> Self {
        Self::Trimaran(match std::env::var("TRIMARAN_SOAK_PROTOCOL").as_deref() {
            Ok("paxos") => "paxos",
            Ok("zab") => "zab",
            _ => "raft",
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Trimaran(protocol) => protocol,
            Self::Etcd => "etcd",
        }
    }

    /// Returns the path of the server binary.
    fn program(self) -> String {
        match self {
            Self::Trimaran(_) => crate::harness::program(),
            Self::Etcd => std::env::var("TRIMARAN_ETCD").unwrap_or_else(|_| "etcd".to_owned()),
        }
    }

    /// Returns the arguments that are specific to this implementation. All other settings,
    /// including timeouts, keep their defaults.
    fn words(self) -> Vec<&'static str> {
        match self {
            Self::Trimaran(protocol) => vec!["server", "--insecure", "--protocol", protocol],
            Self::Etcd => Vec::new(),
        }
    }
}

/// The members, numbered from 1, and the network between them.
pub(crate) struct Members {
    pub(crate) make: Implementation,
    pub(crate) network: Network,
    pub(crate) runtime: Runtime,
    nodes: BTreeMap<usize, Node>,
}

struct Node {
    disk: SlowDisk,
    child: Child,
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Members {
    /// Starts new members and waits until they are ready. The links have this shape from the start,
    /// so that no connection has adapted to better conditions.
    pub(crate) fn up(make: Implementation, links: Shape) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let network = Network::new(MEMBERS);
        network.shape(network.members(), links);
        let mut members = Self { make, network, runtime, nodes: BTreeMap::new() };
        for member in 1..=MEMBERS {
            let disk = SlowDisk::new(&own(&format!("n{member}.delay")));
            let child = members.spawn(member, &disk);
            members.nodes.insert(member, Node { disk, child });
        }
        for member in 1..=MEMBERS {
            let client = Self::client(member, Duration::from_secs(2));
            wait_until("every member serves", || {
                members.runtime.block_on(load::request(&client, Operation::Get, 0)).is_ok()
            });
        }
        members
    }

    fn spawn(&self, member: usize, disk: &SlowDisk) -> Child {
        let log = own(&format!("n{member}.log"));
        let log =
            File::options().create(true).append(true).open(log).expect("a log can be written");
        let at = |member, port| format!("http://{}:{port}", Network::address(member));
        let all = (1..=MEMBERS).map(|member| format!("n{member}={}", at(member, 2380)));
        let clients = at(member, 2379);
        let peers = at(member, 2380);
        with_clean_env(Network::at(member))
            .args(disk.words())
            .arg(self.make.program())
            .args(self.make.words())
            .args(["--name", &format!("n{member}"), "--log-level", "warn", "--data-dir"])
            .arg(own(&format!("n{member}")))
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            .args(["--initial-cluster", &all.collect::<Vec<_>>().join(",")])
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("clone log handle"))
            .stderr(log)
            .spawn()
            .expect("run nsenter")
    }

    /// Returns a member's disk.
    pub(crate) fn disk(&self, member: usize) -> &SlowDisk {
        &self.nodes.get(&member).expect("a member").disk
    }

    /// Kills a member with SIGKILL.
    pub(crate) fn kill(&mut self, member: usize) {
        let node = self.nodes.get_mut(&member).expect("a member");
        node.child.kill().expect("kill process");
        node.child.wait().expect("wait for child");
    }

    /// Restarts a member with its existing data.
    pub(crate) fn start(&mut self, member: usize) {
        let child = self.spawn(member, self.disk(member));
        self.nodes.get_mut(&member).expect("a member").child = child;
    }

    /// Returns a client for one member. It neither retries writes nor fails over to other members.
    pub(crate) fn client(member: usize, timeout: Duration) -> Client {
        let endpoint = format!("{}:2379", Network::address(member));
        Client::builder([endpoint]).timeout(timeout).build().expect("an address").plain()
    }

    /// Returns true if a member acknowledges a write.
    pub(crate) fn writes(&self, member: usize) -> bool {
        let client = Self::client(member, Duration::from_secs(5));
        self.runtime.block_on(load::request(&client, Operation::Put(100), 0)).is_ok()
    }

    /// Returns a member's status, or `None` if it does not respond.
    pub(crate) fn status(&self, member: usize) -> Option<(ResponseHeader, u64)> {
        let client = Self::client(member, Duration::from_secs(2));
        let status = self.runtime.block_on(client.send(StatusRequest {})).ok()?.response;
        Some((status.header?, status.leader))
    }

    /// Returns a member's local revision, or `None` if it does not respond.
    pub(crate) fn revision(&self, member: usize) -> Option<i64> {
        Some(self.status(member)?.0.revision)
    }

    /// Waits until a member reports that it is the leader, and returns that member.
    pub(crate) fn leader(&self) -> usize {
        let leads = |member: &usize| {
            self.status(*member).is_some_and(|(own, leader)| own.member_id == leader)
        };
        let mut found = None;
        wait_until("a member leads", || {
            found = (1..=MEMBERS).find(leads);
            found.is_some()
        });
        found.expect("a leader")
    }

    /// Returns all members except `member`.
    pub(crate) fn others(member: usize) -> [usize; MEMBERS - 1] {
        [member % MEMBERS + 1, (member + 1) % MEMBERS + 1]
    }
}

/// Returns the path of a file in this test's directory.
fn own(name: &str) -> PathBuf {
    std::env::current_dir().expect("the directory of this test").join(name)
}
