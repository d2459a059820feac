//! Tests leader failover with ZooKeeper and Consul clients. `failover` covers the etcd API.

use crate::harness::{Cluster, TIMEOUT, consul, run, send, wait_until, zookeeper};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Calls `connect` on the node that leads an API's keyspace, and then kills that node. Returns the
/// API's ports on the remaining nodes.
fn kill_leader(cluster: &Cluster, api: &str, connect: impl FnOnce(u16)) -> Vec<u16> {
    let nodes = cluster.ps();
    let endpoints = cluster.endpoints().join(",");
    let mut leader = None;
    wait_until("the keyspace has a leader", || {
        let shards =
            run(&["--endpoints", &endpoints, "--keyspace", api, "shard", "list", "-w=json"]);
        let leads = |name: &str| shards.out.contains(&format!("\"leader\":\"{name}\""));
        leader = nodes.iter().position(|node| leads(&node.name));
        leader.is_some()
    });
    let leader = leader.unwrap();
    let mut ports = cluster.ports(api);
    connect(ports.remove(leader));
    send(nodes[leader].pid.unwrap(), Signal::KILL);
    ports
}

#[test]
fn a_zookeeper_session_and_its_znodes_survive_a_killed_leader() {
    let cluster = Cluster::up("failover-zookeeper", 3);
    // The first session creates the keyspace.
    let mut client = zookeeper::Client::connect(cluster.ports("zookeeper")[0], 0, None);
    let survivors = kill_leader(&cluster, "zookeeper", |port| {
        client = zookeeper::Client::connect(port, 0, None);
        client.create("/config", "before", zookeeper::PERSISTENT).unwrap();
        client.create("/owner", "first", zookeeper::EPHEMERAL).unwrap();
    });
    assert_eq!(client.text("/config"), Err(zookeeper::CONNECTION_LOSS));

    let mut moved = zookeeper::Client::connect(survivors[0], client.zxid, Some(&client.session));
    assert_eq!(moved.session, client.session);
    assert_eq!(moved.text("/config").unwrap(), "before");
    moved.set("/config", "after").unwrap();
    let mut other = zookeeper::Client::connect(survivors[1], moved.zxid, None);
    assert_eq!(other.text("/config").unwrap(), "after");
    assert_eq!(other.text("/owner").unwrap(), "first");
}

/// Retries an idempotent request until it succeeds.
fn served(port: u16, request: &str, body: &str) -> Value {
    let mut response = None;
    wait_until(request, || {
        response = consul::call(port, request, body, TIMEOUT).filter(|it| it.status != 500);
        response.is_some()
    });
    response.unwrap().json()
}

#[test]
fn a_consul_lock_and_its_key_survive_a_killed_leader() {
    let cluster = Cluster::up("failover-consul", 3);
    // Without checks, a session does not depend on the health of a node.
    let create = |port| {
        let body = json!({"TTL": "1h", "Checks": []}).to_string();
        served(port, "PUT /v1/session/create", &body)["ID"].as_str().unwrap().to_owned()
    };
    let acquire = |port, session: &str, value| {
        served(port, &format!("PUT /v1/kv/lock?acquire={session}"), value)
    };
    let holder = create(cluster.ports("consul")[0]);
    let survivors =
        kill_leader(&cluster, "consul", |port| assert_eq!(acquire(port, &holder, "1"), true));

    assert_eq!(acquire(survivors[0], &create(survivors[0]), "2"), false);
    let entry = &served(survivors[1], "GET /v1/kv/lock?consistent", "")[0];
    assert_eq!(entry["Session"], holder);
    assert_eq!(entry["Value"], "MQ==", "1 in base64");
    assert_eq!(acquire(survivors[1], &holder, "3"), true);
}
