//! Regression tests for routine membership changes that made a 0.1.0 cluster unrecoverable,
//! although etcd, ZooKeeper and Consul handle them.

use super::etcd::{self, etcdctl};
use super::fleet::{Fleet, run_tool};
use super::{consul, trimaran, zookeeper};
use crate::harness::network::{Network, Shape, in_namespaces};
use crate::harness::{self, Running, wait_until};
use crate::startup::hints::find_command;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of values of size [`VALUE_BYTES`] in the restored store. Copying the store takes 16
/// election timeouts.
const VALUES: u64 = 20;
const VALUE_BYTES: u64 = 1_000_000;
/// 10 Mbit/s.
const LINK_BYTES_PER_SECOND: u64 = 1_250_000;

/// Regression test: the command returned before all groups had removed the member, so the remaining
/// member was permanently left without a leader.
#[test]
#[ignore = "needs etcdctl"]
fn one_of_two_members_can_be_stopped_as_soon_as_its_removal_succeeds() {
    let mut fleet = Fleet::new("removal", &etcd::DIALECT);
    fleet.bootstrap(1);
    // Remove a follower first, and then the leader.
    for server in [2, 1] {
        etcd::add(&mut fleet);
        etcd::remove_member(&mut fleet, server);
        fleet.destroy(server);
        fleet.write();
    }
}

/// Regression test: the command kept querying the removed member about its shards, and failed
/// although the removal had succeeded.
#[test]
#[ignore = "long"]
fn a_member_with_shards_can_be_removed_through_its_own_endpoint() {
    let mut fleet = Fleet::new("own-removal", &trimaran::DIALECT);
    fleet.bootstrap(1);
    (trimaran::DIALECT.prepare)(&mut fleet);
    for server in 1..=4 {
        super::fleet::join(&mut fleet);
        let remove = format!("--command-timeout 30s member remove n{server}");
        trimaran::attempt(&fleet, server, &remove).expect("remove member");
        fleet.destroy(server);
    }
    fleet.write();
}

/// Regression test: a restored store is at index 1, so an empty member appeared to be caught up and
/// was promoted.
#[test]
#[ignore = "needs etcdctl and network namespaces"]
fn a_member_that_joins_a_restored_node_has_no_vote_during_the_copy() {
    in_namespaces("", |_| {
        let network = narrow_network();
        let mut fleet = restored_node("restored-join");
        let server = fleet.new_voter();
        fleet.start_with(server, trimaran::command(&fleet, server));
        kill_during_copy(&mut fleet, &network);
        fleet.write();

        fleet.start_with(server, trimaran::command(&fleet, server));
        fleet.wait_until_ready(server);
        assert_second_has_the_data(&mut fleet);
    });
}

/// Regression test: `member promote` only checked that the learner had the metadata.
#[test]
#[ignore = "needs etcdctl and network namespaces"]
fn a_learner_of_a_restored_node_is_not_promoted_during_the_copy() {
    in_namespaces("", |_| {
        let network = narrow_network();
        let mut fleet = restored_node("restored-promote");
        let server = fleet.new_voter();
        etcd::add_member(&mut fleet, server, "--learner");
        let promote = format!("member promote {}", etcd::member_id(&fleet, 1, server));
        let url = fleet.client_url(1);
        let is_killed = AtomicBool::new(false);
        fleet.start(server);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                wait_until("the learner is killed", || {
                    etcdctl(&url, &promote).expect_err("learner has not caught up");
                    is_killed.load(Ordering::Relaxed)
                });
            });
            kill_during_copy(&mut fleet, &network);
            is_killed.store(true, Ordering::Relaxed);
        });
        fleet.write();

        fleet.start(server);
        etcd::promote_member(&mut fleet, server);
        assert_second_has_the_data(&mut fleet);
    });
}

/// Regression test: the error only suggested retrying, but a retry never succeeded.
#[test]
#[ignore = "needs etcdctl and network namespaces"]
fn a_removal_names_the_new_member_that_died_during_its_copy() {
    in_namespaces("", |_| {
        let network = Network::new(4);
        let mut fleet = Fleet::new("blocked", &etcd::DIALECT);
        fleet.is_in_network = true;
        fleet.bootstrap(3);
        put_large_values(&mut fleet, 2);
        let newcomer = fleet.new_voter();
        network.shape(network.members(), Shape { rate: 200_000, ..Shape::default() });
        etcd::add_member(&mut fleet, newcomer, "");
        fleet.start(newcomer);
        let url = fleet.client_url(1);
        wait_until("the copy starts", || {
            (1..=3).any(|from| network.bytes((from, newcomer)) > VALUE_BYTES / 2)
        });
        fleet.destroy(newcomer);
        network.shape(network.members(), Shape::default());

        let removal = format!("member remove {}", etcd::member_id(&fleet, 1, 3));
        let error = fleet.retry("etcdctl gets a response", || {
            let error = etcdctl(&url, &removal).expect_err("removal is blocked");
            if error.contains("under way") && error.contains("stopped responding") {
                Ok(error)
            } else {
                Err(error)
            }
        });
        assert!(error.contains("blocked by n4, a new member that stopped"), "{error}");

        // Unlike etcdctl, our command keeps waiting, and finishes once the suggested fix has been
        // applied.
        let mut command = harness::command();
        command.args(["--endpoints", &url, "member", "remove", "n3"]);
        command.stderr(std::fs::File::create("notes").expect("a file"));
        let _removal = Running::start(command);
        let notes = || std::fs::read_to_string("notes").expect("read file");
        wait_until("the command suggests removing n4", || notes().contains("member remove"));
        trimaran::call(&fleet, 1, &find_command(&notes(), "member remove"));
        wait_until("both members are removed", || {
            etcdctl(&url, "member list").is_ok_and(|it| it.lines().count() == 2)
        });
    });
}

fn narrow_network() -> Network {
    let network = Network::new(2);
    network.shape(network.members(), Shape { rate: LINK_BYTES_PER_SECOND, ..Shape::default() });
    network
}

/// Starts a node that is restored from a backup. The backup is written to the working directory
/// that [`in_namespaces`] created.
fn restored_node(name: &str) -> Fleet {
    let mut fleet = Fleet::new(name, &etcd::DIALECT);
    fleet.is_in_network = true;
    fleet.bootstrap(1);
    let url = fleet.client_url(1);
    put_large_values(&mut fleet, VALUES);
    etcdctl(&url, "snapshot save backup").expect("a backup");
    fleet.empty(1);
    let peer = etcd::peer_url(&fleet, 1);
    let mut restore = harness::command();
    restore
        .args(["recover", "cluster", "--bump-revision=0", "backup", "--data-dir"])
        .arg(fleet.data_dir(1));
    let member =
        format!("--name n1 --initial-advertise-peer-urls {peer} --initial-cluster n1={peer}");
    run_tool(restore, &member).expect("restore backup");
    fleet.start_until_ready(&[1]);
    fleet
}

fn put_large_values(fleet: &mut Fleet, count: u64) {
    let url = fleet.client_url(1);
    for key in 0..count {
        // Use random values, because identical values would only be sent once.
        let value: Vec<_> = (0..VALUE_BYTES).map(|_| fleet.prng.next() as u8).collect();
        std::fs::write("value", value).expect("a file");
        fleet.retry("put a large value", || {
            let mut put = harness::etcdctl();
            put.stdin(std::fs::File::open("value").expect("open file"));
            run_tool(put, &format!("--endpoints {url} put large-{key}"))
        });
    }
}

/// Kills the second server during its copy. Its link is then made fast, to keep the test short.
fn kill_during_copy(fleet: &mut Fleet, network: &Network) {
    wait_until("a third of the store is sent", || network.bytes((1, 2)) > VALUES * VALUE_BYTES / 3);
    etcdctl(&fleet.client_url(1), "put during copy").expect("write during copy");
    fleet.kill(2);
    assert!(network.bytes((1, 2)) < VALUES * VALUE_BYTES, "the write waited for the copy");
    network.shape(network.members(), Shape::default());
}

fn assert_second_has_the_data(fleet: &mut Fleet) {
    fleet.kill(1);
    fleet.retry("read the copy", || {
        let keys =
            etcdctl(&fleet.client_url(2), "get large- --prefix --keys-only --consistency=s")?;
        if keys.matches("large-").count() as u64 == VALUES { Ok(()) } else { Err(keys) }
    });
}

/// Regression test: a wiped server reported a `Mode` before it could vote, so the ensemble
/// permanently lost its quorum.
#[test]
#[ignore = "needs zkCli.sh"]
fn the_next_follower_can_be_wiped_as_soon_as_srvr_reports_a_mode() {
    empty_both_followers("mode", |_| ());
}

/// Regression test: `mntr` only covered the ZooKeeper keyspace, and the other groups gained their
/// voters later.
#[test]
#[ignore = "needs zkCli.sh"]
fn the_next_follower_can_be_wiped_as_soon_as_mntr_counts_two_synced_followers() {
    empty_both_followers("synced", |fleet| {
        find_server(fleet, "mntr", "zk_synced_followers\t2\n");
    });
}

fn empty_both_followers(name: &str, further_probe: fn(&Fleet)) {
    let mut fleet = Fleet::new(name, &zookeeper::DIALECT);
    fleet.bootstrap(3);
    let leader = find_server(&fleet, "srvr", "Mode: leader");
    // Repeat, because a probe that passes too early only loses the race occasionally.
    for follower in fleet.others(leader).repeat(2) {
        fleet.empty(follower);
        fleet.start_until_ready(&[follower]);
        further_probe(&fleet);
    }
    fleet.destroy(leader);
    assert_tree_is_kept(&fleet);
}

/// Waits for a server whose response to a four-letter word contains `part`.
fn find_server(fleet: &Fleet, word: &str, part: &str) -> usize {
    fleet.retry(&format!("look for {part:?}"), || {
        for server in &fleet.voters {
            if zookeeper::expect(fleet, *server, word, part).is_ok() {
                return Ok(*server);
            }
        }
        Err("no server says so".to_owned())
    })
}

/// Changes a znode that [`Fleet::found`] has created.
fn assert_tree_is_kept(fleet: &Fleet) {
    find_server(fleet, "srvr", "Mode: leader");
    let server = format!("127.0.0.1:{}", fleet.api_port(fleet.voters[0]));
    fleet.retry("zkCli.sh set", || {
        run_tool(Command::new("zkCli.sh"), &format!("-server {server} set /script-0 new"))
    });
}

/// Regression test: stopped servers kept their votes, so writes failed after the second server was
/// stopped.
#[test]
#[ignore = "needs consul"]
fn a_new_consul_server_takes_the_vote_of_a_stopped_one() {
    let mut fleet = Fleet::new("autopilot", &consul::DIALECT);
    fleet.bootstrap(3);
    fleet.destroy(1);
    for next in [2, 3] {
        let server = fleet.new_voter();
        fleet.start(server);
        let name = format!("n{server} ");
        fleet.retry("the new server is listed as a voter", || {
            let peers = consul::consul(&fleet, next, "operator raft list-peers")?;
            let votes = peers.lines().any(|it| it.starts_with(&name) && it.contains(" true "));
            if votes { Ok(()) } else { Err(peers) }
        });
        fleet.destroy(next);
        consul::call(&fleet, server, "kv put key value");
    }
    consul::call(&fleet, fleet.started_last, "kv get script-0");
}

/// Regression test: the new server became a fourth voter, so two of the three configured servers
/// were not a quorum.
#[test]
#[ignore = "needs zkCli.sh"]
fn a_server_that_replaces_another_in_all_files_takes_its_vote() {
    let mut fleet = Fleet::new("files", &zookeeper::DIALECT);
    fleet.bootstrap(3);
    fleet.destroy(3);
    zookeeper::add_by_files(&mut fleet);
    fleet.destroy(1);
    assert_tree_is_kept(&fleet);
}
