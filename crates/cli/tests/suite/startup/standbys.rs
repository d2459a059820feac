//! Tests members that change addresses in a cluster with standbys and keyspaces for all APIs.

use super::wait_until_recorded;
use crate::chaos::stores::{self, NAME, STORES, Targets};
use crate::harness::ports;
use crate::lifecycle::fleet::Fleet;
use crate::lifecycle::trimaran;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The number of members, three of which vote.
const MEMBERS: usize = 5;

/// Starts a server with all APIs enabled, and returns their addresses.
fn start(fleet: &mut Fleet, server: usize) -> Targets {
    let [zookeeper, consul] = ports();
    let mut command = trimaran::command(fleet, server);
    command.arg("--voters=3");
    command.arg("--open");
    command.arg(format!("--listen-zookeeper-urls=tcp://127.0.0.1:{zookeeper}"));
    command.arg(format!("--listen-consul-urls=http://127.0.0.1:{consul}"));
    fleet.start_with(server, command);
    Targets {
        etcd: vec![fleet.client_url(server)],
        zookeeper: vec![zookeeper],
        consul: vec![consul],
        timeout: Duration::from_secs(5),
    }
}

/// Asserts that the keys of every store have the value `old` on this server, and overwrites them
/// with `new`.
fn replace_values(fleet: &Fleet, at: &Targets, old: &str, new: &str) {
    let runtime = Runtime::new().unwrap();
    for (mut store, name) in stores::open(runtime.handle()).into_iter().zip(STORES) {
        // Use several keys, to cover several shards.
        for key in (0..8).map(|it| format!("key-{it}")) {
            let found = fleet.retry(&format!("read {key} of {name}"), || {
                store.connect(at, 0);
                Ok(store.read(&key).ok_or("no response")?)
            });
            assert_eq!(found, old, "{key} of {name}");
            fleet.retry(&format!("write {key} of {name}"), || {
                store.connect(at, 0);
                Ok(store.write(&key, new).ok_or("no acknowledgement")?)
            });
        }
    }
}

fn member_with_role(fleet: &Fleet, role: &str) -> usize {
    fleet.retry(&format!("find a {role}"), || {
        let table = trimaran::attempt(fleet, 1, "member list -w=json")?;
        let listed: serde_json::Value = serde_json::from_str(&table).unwrap();
        let rows = listed["members"].as_array().unwrap();
        let row = rows.iter().find(|it| it["role"] == role).ok_or(table)?;
        Ok(row["name"].as_str().unwrap()[1..].parse().unwrap())
    })
}

#[test]
#[ignore = "long"]
fn a_standby_and_a_voter_move_at_once_and_serve_all_apis() {
    let mut fleet = Fleet::new("standbys", &trimaran::DIALECT);
    let mut last = Targets::default();
    for _ in 0..MEMBERS {
        let server = fleet.new_voter();
        last = start(&mut fleet, server);
        fleet.wait_until_ready(server);
    }
    trimaran::call(&fleet, 1, &format!("keyspace create {NAME} --shards 3"));
    replace_values(&fleet, &last, "", "before");

    let moved = ["standby", "voter"].map(|role| member_with_role(&fleet, role));
    for server in moved {
        fleet.change_ip(server);
    }
    let [standby, voter] = moved.map(|server| start(&mut fleet, server));
    replace_values(&fleet, &standby, "before", "at the standby");
    replace_values(&fleet, &voter, "at the standby", "at the voter");
    for server in moved {
        fleet.wait_until_ready(server);
    }
    wait_until_recorded(&fleet);
}
