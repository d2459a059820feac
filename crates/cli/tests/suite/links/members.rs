//! Three members of ours or of etcd's on links and disks that can be made bad.

use super::load::{self, Operation};
use crate::harness::disk::SlowDisk;
use crate::harness::network::{Network, Shape};
use crate::harness::{wait_until, without_our_words};
use client::Client;
use client::wire::{ResponseHeader, StatusRequest};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;
use tokio::runtime::Runtime;

/// How many there are.
pub(crate) const MEMBERS: usize = 3;

/// Whose servers, and with which protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Make {
    Trimaran(&'static str),
    Etcd,
}

impl Make {
    /// What the tests try: Raft, unless long runs say otherwise.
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

    /// The path of the server.
    fn program(self) -> String {
        match self {
            Self::Trimaran(_) => crate::harness::program(),
            Self::Etcd => std::env::var("TRIMARAN_ETCD").unwrap_or_else(|_| "etcd".to_owned()),
        }
    }

    /// The words that only this one takes. All else, timers too, is as it is by itself.
    fn words(self) -> Vec<&'static str> {
        match self {
            Self::Trimaran(protocol) => vec!["server", "--insecure", "--protocol", protocol],
            Self::Etcd => Vec::new(),
        }
    }
}

/// The members, counted from 1, and the network between them.
pub(crate) struct Members {
    pub(crate) make: Make,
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
    /// New ones, all of which serve. Their links are like that from the beginning, so that no connection between them
    /// has known better ones.
    pub(crate) fn up(make: Make, links: Shape) -> Self {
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
        without_our_words(Network::at(member))
            .args(disk.words())
            .arg(self.make.program())
            .args(self.make.words())
            .args(["--name", &format!("n{member}"), "--log-level", "warn", "--data-dir"])
            .arg(own(&format!("n{member}")))
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            .args(["--initial-cluster", &all.collect::<Vec<_>>().join(",")])
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn()
            .expect("`nsenter` is there")
    }

    /// Its disk.
    pub(crate) fn disk(&self, member: usize) -> &SlowDisk {
        &self.nodes.get(&member).expect("a member").disk
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self, member: usize) {
        let node = self.nodes.get_mut(&member).expect("a member");
        node.child.kill().expect("it runs");
        node.child.wait().expect("it was killed");
    }

    /// The same member starts on its data.
    pub(crate) fn start(&mut self, member: usize) {
        let child = self.spawn(member, self.disk(member));
        self.nodes.get_mut(&member).expect("a member").child = child;
    }

    /// A client of one member. Writes are sent once, and nobody else is asked.
    pub(crate) fn client(member: usize, patience: Duration) -> Client {
        let endpoint = format!("{}:2379", Network::address(member));
        Client::builder([endpoint]).timeout(patience).build().expect("an address").plain()
    }

    /// Whether a write at a member is acknowledged.
    pub(crate) fn writes(&self, member: usize) -> bool {
        let client = Self::client(member, Duration::from_secs(5));
        self.runtime.block_on(load::request(&client, Operation::Put(100), 0)).is_ok()
    }

    /// What a member says of itself, if it does.
    pub(crate) fn status(&self, member: usize) -> Option<(ResponseHeader, u64)> {
        let client = Self::client(member, Duration::from_secs(2));
        let status = self.runtime.block_on(client.send(StatusRequest {})).ok()?.response;
        Some((status.header?, status.leader))
    }

    /// How far a member's own state is; nothing if it does not say so.
    pub(crate) fn revision(&self, member: usize) -> Option<i64> {
        Some(self.status(member)?.0.revision)
    }

    /// The member that leads, once one says so of itself.
    pub(crate) fn leader(&self) -> usize {
        let leads = |member: &usize| {
            self.status(*member).is_some_and(|(own, leader)| own.member_id == leader)
        };
        let mut found = None;
        wait_until("a member leads", || {
            found = (1..=MEMBERS).find(leads);
            found.is_some()
        });
        found.expect("it was found")
    }

    /// All but one.
    pub(crate) fn others(member: usize) -> [usize; MEMBERS - 1] {
        [member % MEMBERS + 1, (member + 1) % MEMBERS + 1]
    }
}

/// A file of these members.
fn own(name: &str) -> PathBuf {
    std::env::current_dir().expect("the directory of this test").join(name)
}
