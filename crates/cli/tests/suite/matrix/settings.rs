//! Tests that the settings that ZooKeeper and Consul deployments depend on apply on every member,
//! even while the keyspace is full.

use super::driver::{KEY, Keyspace, served};
use super::site::Site;
use crate::harness::consul::count_instances;
use crate::harness::zookeeper::{Client, LOGIN_REQUIRED, SEQUENTIAL, log_in};
use crate::harness::{TIMEOUT, command, output, text, wait_until};
use serde_json::json;
use std::os::unix::process::CommandExt;

const QUOTA_EXCEEDED: i32 = -125;

/// Returns the name and type of each member that `consul members` reports as alive.
pub(super) fn alive_members(port: u16) -> Vec<String> {
    let mut link = command();
    link.arg0("consul");
    let table = output(link, &["members", &format!("-http-addr=127.0.0.1:{port}")]).ok();
    let rows = table.lines().map(|it| Vec::from_iter(it.split_whitespace()));
    rows.filter(|it| it[2] == "alive").map(|it| format!("{} {}", it[0], it[3])).collect()
}

pub(super) fn consul_members_and_only_passing_work_at_every_entry_point(site: &Site) {
    let first = site.port("n1", "consul");
    // Register the passing instance last, so that a member that returns it also knows the other
    // two.
    for (number, status) in (1..).zip(["warning", "warning", "passing"]) {
        let instance = json!({
            "Node": format!("external{number}"), "Address": format!("10.0.0.{number}"),
            "Service": { "Service": "mixed", "Port": 80 },
            "Check": { "Name": "state", "ServiceID": "mixed", "Status": status },
        });
        assert_eq!(served(first, "PUT /v1/catalog/register", &instance.to_string()).status, 200);
    }
    let mut members = Vec::from_iter(site.names().iter().map(|it| format!("{it} server")));
    members.push("h1 client".into());
    let ways_in = site.ways_in(Keyspace::Consul);
    let check = || {
        for (way, port) in &ways_in {
            wait_until(&format!("{way:?} lists {members:?}"), || alive_members(*port) == members);
        }
        for port in site.cluster.ports("dns").into_iter().chain([site.agent.dns]) {
            let count = || count_instances(port, "mixed", TIMEOUT).unwrap();
            wait_until(&format!("DNS at {port} has only the passing instance"), || count() == 1);
        }
    };
    check();
    site.while_full(Keyspace::Consul, || {
        let mut value = String::new();
        wait_until("the quota is reached", || {
            value.push('x');
            served(first, "PUT /v1/kv/filler", &value).status == 507
        });
        check();
    });
}

/// The members keep this setting afterwards, so the cluster can then only be administered through a
/// socket.
pub(super) fn every_member_requires_zookeeper_authentication(site: &Site) {
    site.agent.write("jaas", "Server { a.Module required user_ann=pw; };");
    // A cluster with etcd keys can only be closed while it has users.
    site.cli(&["ctl", "user", "add", "root:pw"]);
    site.cli(&["auth", "enable"]);
    site.cluster.dev(&["stop"]).ok();
    site.start_with(&[
        "--with=zookeeper-require-auth=sasl",
        &format!("--with=zookeeper-sasl-users={}", text(&site.agent.path("jaas"))),
        "--with=open=false",
    ]);
    site.cli(&["auth", "disable", "--user=root:pw"]);
    let ports = site.cluster.ports("zookeeper");
    let as_ann = |port, session| log_in(Client::connect(port, 0, session), "ann", "pw");
    let session = Client::connect(ports[0], 0, None).session;
    let check = |write: Result<(), i32>| {
        for &port in &ports {
            // The session has already authenticated on the previous member.
            let mut resumed = Client::connect(port, 0, Some(&session));
            assert_eq!(resumed.get(KEY), Err(LOGIN_REQUIRED));
            wait_until(&format!("a user reads at {port}, and a write gives {write:?}"), || {
                as_ann(port, Some(&session)).is_ok_and(|mut ann| {
                    ann.get(KEY).is_ok()
                        && ann.create("/of-ann", "x", SEQUENTIAL).map(drop) == write
                })
            });
        }
    };
    check(Ok(()));
    site.while_full(Keyspace::ZooKeeper, || check(Err(QUOTA_EXCEEDED)));
}
