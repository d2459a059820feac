//! Tests that the cluster maintains its replicas, and that each API reports its health accurately.

use super::driver::{KEY, Keyspace, served};
use super::settings::alive_members;
use super::site::{EntryPoint, History, Site};
use crate::harness::{TIMEOUT, consul, lives, send, wait_until, zookeeper};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

/// The timeout for operations that normally take a few seconds. It expires before the cluster
/// declares an unresponsive member dead.
pub(super) const SOON: Duration = Duration::from_secs(30);

const SERVFAIL: u8 = 2;

fn soon(what: &str, mut holds: impl FnMut() -> bool) {
    let until = Instant::now() + SOON;
    wait_until(what, || {
        assert!(Instant::now() < until, "timed out waiting until {what}");
        holds()
    });
}

/// Returns the list at this path of a member's Consul API.
fn list(site: &Site, at: &str, path: &str) -> Vec<Value> {
    let response = served(site.port(at, "consul"), &format!("GET /v1/{path}"), "");
    serde_json::from_value(response.json()).unwrap()
}

/// Sends a signal to the running members whose names match.
fn signal(site: &Site, signal: Signal, matches: impl Fn(&String) -> bool) {
    let nodes = site.cluster.ps().into_iter().filter(|node| matches(&node.name));
    let pids: Vec<i32> = nodes.filter_map(|node| node.pid).collect();
    pids.iter().for_each(|pid| send(*pid, signal));
    wait_until("the processes exit", || {
        signal != Signal::KILL || !pids.iter().any(|it| lives(*it))
    });
}

pub(super) fn the_zookeeper_and_consul_keyspaces_grow_with_the_cluster(site: &Site) {
    if site.history != History::Grown {
        return println!("growth does not apply: the cluster has not grown");
    }
    let replicas = |keyspace| site.placement(keyspace).holders.len();
    soon("seven members vote", || replicas(Keyspace::Default) == 7);
    for keyspace in [Keyspace::ZooKeeper, Keyspace::Consul] {
        soon("the keyspace has seven replicas", || replicas(keyspace) == 7);
    }
    soon("the Consul peers match the keyspace's replicas", || {
        let holders = site.placement(Keyspace::Consul).holders;
        let address = |name: &String| format!("127.0.0.1:{}", site.port(name, "peer"));
        let holders: BTreeSet<String> = holders.iter().map(address).collect();
        site.names().iter().all(|at| {
            let peers = list(site, at, "status/peers");
            peers.len() == holders.len() && holders.iter().all(|it| peers.contains(&it[..].into()))
        })
    });
}

pub(super) fn a_killed_member_is_reported_as_failed(site: &Site) {
    let mut others = site.names();
    let killed = others.pop().unwrap();
    let is_passing = |at: &String| {
        let passing = list(site, at, "health/service/consul?passing");
        passing.iter().any(|it| it["Node"]["Node"] == killed)
    };
    let has_failed = |at: &String| {
        let failed = 4;
        let members = list(site, at, "agent/members");
        members.iter().any(|it| it["Name"] == killed && it["Status"] == failed)
    };
    soon("the member is passing", || others.iter().all(|at| is_passing(at) && !has_failed(at)));
    signal(site, Signal::KILL, |name| *name == killed);
    soon("every member reports the node as failed", || others.iter().all(has_failed));
    soon("no member reports the node as passing", || !others.iter().any(is_passing));
}

/// Kills two of a keyspace's three replicas, checks the third and a member without a replica, and
/// restarts the killed members. In the grown cluster, `default` keeps its quorum throughout.
fn without_quorum(site: &Site, keyspace: Keyspace, check: impl Fn(&str, EntryPoint)) {
    let placement = site.with_three_replicas(keyspace);
    let left = [EntryPoint::Leader, EntryPoint::WithoutReplica]
        .map(|way| (site.member(&placement, way).unwrap(), way));
    let killed: Vec<_> = placement.holders.iter().filter(|it| **it != left[0].0).collect();
    signal(site, Signal::KILL, |name| killed.contains(&name));
    let check_all = || left.iter().for_each(|(name, way)| check(name, *way));
    let checked = catch_unwind(AssertUnwindSafe(check_all));
    for name in killed {
        site.cluster.dev(&["start", name]).ok();
    }
    checked.unwrap_or_else(|panic| resume_unwind(panic));
}

pub(super) fn without_a_quorum_zookeeper_closes_a_connect_and_is_not_writable(site: &Site) {
    without_quorum(site, Keyspace::ZooKeeper, |name, way| {
        // The frontend times out after ten seconds, by which time most clients have given up.
        let port = site.port(name, "zookeeper");
        let connect = zookeeper::Client::try_connect(port, 0, None, Duration::from_secs(9));
        assert_eq!(connect.err().map(|it| it.kind()), Some(ErrorKind::UnexpectedEof), "{way:?}");
        let isro = || zookeeper::word(port, "isro").unwrap();
        soon(&format!("isro is not rw at {way:?}"), || isro() != "rw");
    });
}

pub(super) fn without_a_quorum_consul_knows_no_leader_and_no_member_is_ready(site: &Site) {
    without_quorum(site, Keyspace::Consul, |name, way| {
        let get = |kind, path: &str| {
            consul::call(site.port(name, kind), &format!("GET {path}"), "", TIMEOUT).unwrap()
        };
        if site.history == History::Grown {
            // The keyspace may have just had an election, during which no leader was known at all.
            Keyspace::Default.connect(site.port(name, "client")).write(KEY, "served");
        }
        soon(&format!("no leader is known at {way:?}"), || {
            let read = get("consul", &format!("/v1/kv{KEY}?stale"));
            // A member without a replica may have nothing to read.
            let known = read.header("x-consul-knownleader");
            known.map_or(way == EntryPoint::WithoutReplica, |it| it == "false")
        });
        assert!(
            alive_members(site.port(name, "consul")).contains(&format!("{name} server")),
            "{way:?}"
        );
        if site.history == History::Grown {
            return println!("readiness does not apply: `default` has its quorum");
        }
        soon(&format!("{way:?} is not ready"), || get("client", "/readyz").status != 200);
    });
}

pub(super) fn a_node_without_data_responds_to_dns_with_servfail(site: &Site) {
    if matches!(site.history, History::Grown | History::Shrunk) {
        return println!("an empty disk does not apply: the node would join before it listens");
    }
    let wiped = site.names().pop().unwrap();
    signal(site, Signal::KILL, |name| *name == wiped);
    std::fs::remove_dir_all(site.cluster.dir.join(&wiped)).unwrap();
    // Pause the other nodes instead of killing them, because `dev` cannot start a single node when
    // all nodes are down.
    signal(site, Signal::STOP, |_| true);
    site.cluster.dev(&["start", &wiped]).ok();
    signal(site, Signal::KILL, |name| *name != wiped);
    let mut code = None;
    wait_until("the server responds", || {
        code = consul::dns_code(site.port(&wiped, "dns"), "consul", TIMEOUT).ok();
        code.is_some()
    });
    assert_eq!(code, Some(SERVFAIL));
}
