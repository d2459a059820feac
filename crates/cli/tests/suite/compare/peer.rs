//! Starts etcd and Trimaran servers, and the clients that query them.

use super::known::Pair;
use crate::as_etcd::called;
use crate::harness::{self, Cluster, directory, port, text, wait_until};
use client::Client;
use client::wire::{LeaseLeasesRequest, Member, MemberListRequest, StatusRequest};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tokio::runtime::Runtime;

/// The etcd and etcdctl binaries.
pub(crate) struct Programs {
    etcd: PathBuf,
    etcdctl: PathBuf,
    /// True if the binaries have the version that Trimaran reports. Otherwise, they are 3.5.
    pub(crate) is_current: bool,
}

/// The timing flags, which determine the minimum lease TTL.
const ETCD_TIMING_FLAGS: &[&str] = &["--heartbeat-interval=100", "--election-timeout=1000"];

impl Programs {
    pub(crate) fn find() -> Self {
        let etcd = std::env::var_os("TRIMARAN_ETCD").map(PathBuf::from);
        let etcd = etcd
            .expect("TRIMARAN_ETCD must be the path to etcd, which `cargo xtask test` installs");
        let version = harness::output(Command::new(&etcd), &["--version"]).ok();
        let is_current = version.starts_with("etcd Version: 3.7.");
        Self { etcdctl: etcd.with_file_name("etcdctl"), etcd, is_current }
    }

    /// Returns the client command for a combination.
    pub(crate) fn requester(&self, pair: Pair, dir: &Path) -> Command {
        if pair.our_client {
            return called("etcdctl", dir);
        }
        let mut command = harness::with_clean_env(Command::new(&self.etcdctl));
        command.current_dir(dir);
        command
    }
}

/// An etcd or Trimaran cluster.
pub(crate) struct Server {
    /// Stops the cluster when dropped.
    _held: Held,
    /// The members, with the leader first.
    pub(crate) nodes: Vec<Node>,
    pub(crate) cluster_id: u64,
    /// The working directory of the client.
    pub(crate) client_dir: PathBuf,
}

enum Held {
    Ours { _cluster: Cluster },
    Etcd(Vec<Child>),
}

/// A member, as reported by the member itself.
pub(crate) struct Node {
    pub(crate) endpoint: String,
    pub(crate) member: Member,
}

impl Server {
    pub(crate) fn start(programs: &Programs, pair: Pair, name: &str, nodes: usize) -> Self {
        let verbs = pair.our_client;
        let server = pair.our_server;
        let name = format!("compare-{name}-{verbs}-{server}");
        let (held, endpoints) = if pair.our_server {
            let cluster = Cluster::up_with(&name, nodes, ETCD_TIMING_FLAGS);
            let endpoints = cluster.endpoints();
            (Held::Ours { _cluster: cluster }, endpoints)
        } else {
            let (children, endpoints) = etcd(&programs.etcd, &name, nodes);
            (Held::Etcd(children), endpoints)
        };
        let (nodes, cluster_id) = members(&endpoints);
        let client_dir = directory(&format!("{name}-client"));
        std::fs::create_dir_all(&client_dir).expect("a directory");
        Self { _held: held, nodes, cluster_id, client_dir }
    }

    /// Returns the IDs of all current members and leases.
    pub(crate) fn ids(&self) -> (Vec<u64>, Vec<i64>) {
        Runtime::new().expect("a runtime").block_on(async {
            let client = Client::new([self.endpoints()]).expect("a client");
            let members = client.send(MemberListRequest { linearizable: true }).await;
            let leases = client.send(LeaseLeasesRequest {}).await.expect("list leases").leases;
            let members = members.expect("list members").members;
            (members.iter().map(|it| it.id).collect(), leases.iter().map(|it| it.id).collect())
        })
    }

    pub(crate) fn endpoints(&self) -> String {
        let endpoints: Vec<&str> = self.nodes.iter().map(|node| node.endpoint.as_str()).collect();
        endpoints.join(",")
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Self::Etcd(children) = self {
            for child in children {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}

fn etcd(program: &Path, name: &str, nodes: usize) -> (Vec<Child>, Vec<String>) {
    let dir = directory(name);
    std::fs::create_dir_all(&dir).expect("a directory");
    let urls: Vec<String> =
        (0..2 * nodes).map(|_| format!("http://127.0.0.1:{}", port())).collect();
    let (twos, _) = urls.as_chunks::<2>();
    let pairs = twos.iter().map(|[client, peer]| [client.as_str(), peer.as_str()]);
    let pairs: Vec<(usize, [&str; 2])> = pairs.enumerate().collect();
    let all = pairs.iter().map(|(at, [_, peer])| format!("n{}={peer}", at + 1));
    let all = all.collect::<Vec<_>>().join(",");
    let start = |(at, [client, peer]): &(usize, [&str; 2])| {
        let name = format!("n{}", at + 1);
        let log = std::fs::File::create(dir.join(format!("{name}.log"))).expect("a log");
        let mut command = harness::with_clean_env(Command::new(program));
        command.args([
            "--name",
            &name,
            "--log-level",
            "error",
            "--bcrypt-cost=4",
            "--initial-cluster",
            &all,
        ]);
        command.args(["--data-dir", text(&dir.join(&name))]);
        command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
        command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
        command.stdout(Stdio::null()).stderr(log).spawn().expect("etcd starts")
    };
    let children = pairs.iter().map(start).collect();
    let endpoints = pairs.iter().map(|(_, [client, _])| client.replace("http://", "")).collect();
    (children, endpoints)
}

/// Waits for a leader, and returns the members with the leader first.
fn members(endpoints: &[String]) -> (Vec<Node>, u64) {
    let runtime = Runtime::new().expect("a runtime");
    let mut found = None;
    wait_until("every member knows the leader", || {
        found = runtime.block_on(query(endpoints));
        found.is_some()
    });
    found.expect("query result")
}

async fn query(endpoints: &[String]) -> Option<(Vec<Node>, u64)> {
    let mut nodes = Vec::new();
    let mut cluster_id = 0;
    for endpoint in endpoints {
        let client = Client::new([endpoint]).ok()?;
        let status = client.send(StatusRequest {}).await.ok()?.response;
        // A new etcd member reports this storage version until it has upgraded its schema.
        if status.storage_version == "3.5.0" {
            return None;
        }
        let header = status.header?;
        cluster_id = header.cluster_id;
        let all = client.send(MemberListRequest { linearizable: true }).await.ok()?.members;
        // A member that has just started may not have heard from all others yet.
        let told = |member: &Member| !member.name.is_empty() && !member.client_urls.is_empty();
        if status.leader == 0 || all.len() != endpoints.len() || !all.iter().all(told) {
            return None;
        }
        let member = all.into_iter().find(|member| member.id == header.member_id)?;
        let node = Node { endpoint: endpoint.clone(), member };
        let at = if status.leader == header.member_id { 0 } else { nodes.len() };
        nodes.insert(at, node);
    }
    Some((nodes, cluster_id))
}
